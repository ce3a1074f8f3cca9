//! Generates the help text from the flag table, section by section.

use flags::{Flag, ValueKind, width, wrap};
use registry::features::help_lines;

use super::FLAGS;

/// Returns the lines that list a flag's values after its description.
pub fn value_lines(flag: &Flag) -> Vec<String> {
    if flag.kind == ValueKind::FeatureGates { help_lines() } else { Vec::new() }
}

/// Returns the server's flags under their headings, in help order.
pub fn sections() -> impl Iterator<Item = (&'static str, &'static [Flag])> {
    FLAGS.chunk_by(|a, b| a.section == b.section).map(|flags| (flags[0].section, flags))
}

/// Returns the part of `--help` that describes the server's flags.
pub fn help() -> String {
    let section = |(title, flags): (&str, &[Flag])| {
        format!("\n{title} flags:\n\n{}", flags.iter().map(entry).collect::<String>())
    };
    sections().map(section).collect()
}

/// Returns one flag's lines in `--help`.
pub fn entry(flag: &Flag) -> String {
    let values = value_lines(flag).into_iter().map(|line| wrap("            ", &line, width()));
    flag.help_entry() + &values.collect::<String>()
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
