//! Configuration of logging.

use apimachinery::meta::Quantity;
use generic_server::logging::{LogFormat, Logging};
use registry::features::{FeatureGate, GateState};

use super::{Findings, values};
use crate::flags::Parsed;

/// The largest buffer for log lines, in bytes. As upstream, a larger size is reduced to it.
const MAX_BUFFER: i64 = 2 << 30;

pub(super) fn settings(flags: &Parsed, features: &GateState, findings: &mut Findings) -> Logging {
    let Logging { format, verbosity, .. } = values::logging(flags, findings);
    // The parser has checked that the levels are numbers.
    let level = |(module, level): (String, String)| Some((module, level.parse().ok()?));
    let flush_every = flags.duration("log-flush-frequency");
    if flush_every.nanoseconds <= 0 {
        findings.error(format!("flushFrequency: Invalid value: \"{flush_every}\": Must be greater than zero"));
    }
    let streams = ["text", "json"].map(|name| streams(name, flags, features, findings));
    let (split, buffer) = streams[usize::from(format == LogFormat::Json)];
    Logging {
        verbosity,
        modules: flags.map("vmodule").into_iter().filter_map(level).flat_map(with_aliases).collect(),
        format,
        split,
        buffer,
        flush_every: flush_every.positive(),
    }
}

/// Lets a path below `kube_apiserver` select the binary's modules that are in other crates.
fn with_aliases((module, level): (String, i64)) -> Vec<(String, i64)> {
    let mut paths = match module.replace('-', "_").strip_prefix("kube_apiserver") {
        Some("") => ["assembly", "backup", "configuration", "continuous_backup", "pki"].map(String::from).to_vec(),
        Some(rest) if rest.starts_with("::backup") || rest.starts_with("::pki") => vec![rest[2..].to_owned()],
        Some(rest) => vec![format!("assembly{rest}"), format!("configuration{rest}")],
        None => Vec::new(),
    };
    paths.push(module);
    paths.into_iter().map(|path| (path, level)).collect()
}

/// Returns whether a format's lines are split by severity, and the buffer size for non-error lines.
fn streams(format: &str, flags: &Parsed, features: &GateState, findings: &mut Findings) -> (bool, usize) {
    const GATE: FeatureGate = FeatureGate::LoggingAlphaOptions;
    let split = flags.bool(&format!("log-{format}-split-stream"));
    let size = flags.text(&format!("log-{format}-info-buffer-size"));
    // The parser has checked that the value, if set, is a quantity.
    let bytes = Quantity::parse(&size).ok().map_or(0, |size| size.value());
    for (is_set, option) in [(split, "splitStream"), (bytes != 0, "infoBufferSize")] {
        if is_set && !features.enabled(GATE) {
            findings.error(format!("options.{format}.{option}: Forbidden: Feature {GATE} is disabled"));
        }
    }
    (split, usize::try_from(bytes.min(MAX_BUFFER)).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vmodule_reaches_the_binarys_crates() {
        for (given, selected) in [
            ("kube-apiserver", "pki"),
            ("kube_apiserver::backup::schedule", "backup::schedule"),
            ("kube_apiserver::chain", "assembly::chain"),
            ("kube_apiserver::run", "kube_apiserver::run"),
        ] {
            assert!(with_aliases((given.to_owned(), 4)).contains(&(selected.to_owned(), 4)), "{given}");
        }
    }
}
