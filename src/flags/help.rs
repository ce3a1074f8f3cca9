//! Generates the help text from the flag table, section by section.

use registry::features::help_lines;

use super::{
    FLAGS, ValueKind,
    table::{Effect, Flag, Section},
    width, wrap,
};

impl Section {
    /// Returns the section heading.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Ours => "Standalone",
            Self::Generic => "Generic",
            Self::Etcd => "Etcd",
            Self::SecureServing => "Secure serving",
            Self::Auditing => "Auditing",
            Self::Features => "Features",
            Self::Authentication => "Authentication",
            Self::Authorization => "Authorization",
            Self::ApiEnablement => "API enablement",
            Self::EgressSelector => "Egress selector",
            Self::Admission => "Admission",
            Self::Metrics => "Metrics",
            Self::Logs => "Logs",
            Self::Traces => "Traces",
            Self::Misc => "Misc",
            Self::Deprecated => "Deprecated",
            Self::Global => "Global",
        }
    }
}

impl Flag {
    /// Returns how the flag is written, such as `--secure-port int` or `-h, --help`.
    pub(crate) fn usage(&self) -> String {
        let name = match self.name {
            "help" => "-h, --help".to_owned(),
            "v" => "-v, --v".to_owned(),
            name => format!("--{name}"),
        };
        match self.kind.label() {
            "" => name,
            // The version flag's label carries its own `=`-syntax.
            "version[=true]" => format!("{name}[=true]"),
            label => format!("{name} {label}"),
        }
    }

    /// Returns the help text, with the default and a note if the flag has no effect.
    pub(crate) fn description(&self) -> String {
        let default = match self.default {
            "" | "[]" => String::new(),
            default => format!(" (default {default})"),
        };
        let effect = match self.effect {
            Effect::Used => "",
            Effect::NotHere => " [no effect in this server]",
        };
        format!("{}{default}{effect}", self.help)
    }

    /// Returns the lines that list the flag's values after its description.
    pub(crate) fn value_lines(&self) -> Vec<String> {
        if self.kind == ValueKind::FeatureGates { help_lines() } else { Vec::new() }
    }
}

/// Returns the server's flags under their headings, in help order.
pub(crate) fn sections() -> impl Iterator<Item = (&'static str, &'static [Flag])> {
    FLAGS.chunk_by(|a, b| a.section == b.section).map(|flags| (flags[0].section.title(), flags))
}

/// Returns the part of `--help` that describes the server's flags.
pub(crate) fn help() -> String {
    let section = |(title, flags): (&str, &[Flag])| {
        format!("\n{title} flags:\n\n{}", flags.iter().map(entry).collect::<String>())
    };
    sections().map(section).collect()
}

/// Returns one flag's lines in `--help`.
pub(crate) fn entry(flag: &Flag) -> String {
    let (usage, width) = (flag.usage(), width());
    let indent = if usage.starts_with("--") { "      " } else { "  " };
    let values: String = flag.value_lines().iter().map(|line| wrap("            ", line, width)).collect();
    format!("{indent}{usage}\n{}{values}", wrap("          ", &flag.description(), width))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_names_every_flag_once_under_its_section() {
        let text = help();
        for flag in FLAGS {
            let lines = text.lines().filter(|line| !line.starts_with("       ") && line.trim() == flag.usage());
            assert_eq!(lines.count(), 1, "--{}", flag.name);
        }
        assert!(text.contains("\nSecure serving flags:\n\n      --bind-address ip\n"));
        assert!(text.contains("(default 6443)"));
    }

    #[test]
    fn the_help_names_every_gate_that_may_be_set() {
        let text = help();
        for line in [
            "kube:APIResponseCompression=true|false (BETA - default=true)",
            "kube:AllAlpha=true|false (ALPHA - default=false)",
            "kube:ShardedListAndWatch=true|false (ALPHA - default=false)",
        ] {
            assert_eq!(text.matches(&format!(" {line}\n")).count(), 1, "{line}");
        }
        assert!(!text.contains("SidecarContainers"), "what is stable");
    }
}
