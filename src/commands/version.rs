//! The `version` subcommand.

use std::env::consts::{ARCH, OS};

use anyhow::{Result, bail};
use apimachinery::compatibility::NEWEST;
use assembly::build_info;
use configuration::VERSION;
use flags::{Flag, Parsed, ValueKind};
use registry::features::Versions;
use serde::Serialize;

use super::{Command, print};

pub(super) const COMMAND: Command = Command {
    name: "version",
    summary: "Print this program's release, commit and data formats",
    description: "Several releases share the Kubernetes version that --version prints, and this command tells them \
        apart. What the build did not record is null in JSON. Before you go back to an earlier release, read the \
        changelog even if the formats are the same.",
    operands: &[],
    flags: &[Flag::new("output", ValueKind::String, "text", "The format of the report: text or json. Also -o.")],
    run,
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    release: Option<&'static str>,
    commit: Option<&'static str>,
    tree_state: Option<&'static str>,
    kubernetes_version: &'static str,
    platform: String,
    formats: Vec<Format>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Format {
    name: &'static str,
    writes: u64,
    reads_up_to: u64,
}

fn run(flags: &Parsed) -> Result<()> {
    if let Some((flag, _)) = flags.arguments().find(|(flag, _)| *flag != "output") {
        bail!("--{flag} does not apply to version, which describes only this program");
    }
    let report = Report::of_this_build();
    match flags.text("output").as_str() {
        "text" => print(&report.to_text()),
        "json" => print(&format!("{}\n", serde_json::to_string_pretty(&report)?)),
        other => bail!("--output: {other:?} is not text or json"),
    }
}

impl Report {
    fn of_this_build() -> Self {
        let build = build_info::build(VERSION, Versions::emulating(NEWEST));
        let known = |text: &'static str| (!text.is_empty()).then_some(text);
        // Every release writes its newest format, and reads all earlier ones.
        let format = |name: &'static str, newest: u64| Format { name, writes: newest, reads_up_to: newest };
        Report {
            release: known(build_info::RELEASE),
            commit: known(build.commit),
            tree_state: known(build.tree_state),
            kubernetes_version: VERSION,
            platform: format!("{OS}/{ARCH}"),
            formats: vec![
                format("store", storage::embedded::STORE_FORMAT.into()),
                format("snapshot", storage::embedded::SNAPSHOT_FORM.into()),
                format("backup", backup::FORMAT),
                #[cfg(feature = "continuous-backup")]
                format("continuous-backup", continuous_backup::FORMAT.into()),
            ],
        }
    }

    fn to_text(&self) -> String {
        let release = match (self.release, self.commit) {
            (Some(release), _) => release,
            (None, Some(_)) => "none (not built from a clean checkout of a release's tag)",
            (None, None) => "unknown",
        };
        let mut lines = vec![
            format!("Release:     {release}"),
            format!("Commit:      {}", self.commit.unwrap_or("unknown (built without git)")),
            format!("Tree state:  {}", self.tree_state.unwrap_or("unknown")),
            format!("Kubernetes:  {}", self.kubernetes_version),
            format!("Platform:    {}", self.platform),
            "Formats:".to_owned(),
        ];
        for Format { name, writes, reads_up_to } in &self.formats {
            lines.push(format!("  {name:<19}writes {writes}, reads up to {reads_up_to}"));
        }
        lines.join("\n") + "\n"
    }
}
