//! Configuration of logging.

use apimachinery::meta::Quantity;
use flags::Parsed;
use generic_server::logging::{LogFormat, Logging};
use registry::features::{FeatureGate, GateState};

use super::{Findings, values};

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
        modules: flags.map("vmodule").into_iter().filter_map(level).collect(),
        format,
        split,
        buffer,
        flush_every: flush_every.positive(),
    }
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
