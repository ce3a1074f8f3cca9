//! Adds the flags of the settings file to those of the command line.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Result, anyhow, ensure};
use apimachinery::config::redact_urls;
use flags::Parsed;
use validate::{Catalogue, Plan, Settings, SettingsSource};

use super::settings;

/// The flags by which a file can make a document pass without a finding.
const SILENCING: [&str; 8] = [
    "admission-control",
    "assume-post-build",
    "disable-admission-plugins",
    "ignore-filename-pattern",
    "ignore-missing-schemas",
    "skip",
    "skip-git-ignored",
    "strict",
];

pub(super) struct Merged {
    pub(super) flags: Parsed,
    pub(super) plan: Plan,
    /// What the report says about the file.
    pub(super) notes: Vec<String>,
}

/// Reads the settings file, and takes those of its flags that the command line does not give.
pub(super) fn merge(given: &Parsed) -> Result<Merged> {
    let source = SettingsSource {
        allowed: settings::allowed(given)?,
        named: given.is_given("config").then(|| given.text("config").into()),
        revision: given.is_given("config-revision").then(|| given.text("config-revision")),
    };
    let first = given.operands.first().filter(|path| *path != "-").map_or(Path::new("."), Path::new);
    let file = if source.named.as_deref() == Some(Path::new("")) { Settings::default() } else { source.load(first)? };

    let parsed = flags_of(&file, given)?;
    let mut own: Vec<_> =
        parsed.arguments().filter(|(flag, _)| !given.is_given(flag) || *flag == "substitute").collect();
    let (is_found, mut notes) = (source.named.is_none(), Vec::new());
    if is_found {
        file.check_reach(&own, &source)?;
        notes = describe(&own);
        own.retain(|&(flag, value)| {
            let (stays, effect) = match flag {
                "cache" if file.reaches(Path::new(value), &source.allowed) => (true, "is only read"),
                "cache" => (false, "is ignored"),
                // It would expose the user's password, or fill their cache with anybody's answers.
                "insecure-skip-tls-verify" if given.is_given("schema-location") || given.is_given("cache") => {
                    (false, "is ignored")
                }
                _ => return true,
            };
            notes.push(format!("its --{flag} {effect}, because --config does not name the file"));
            stays
        });
    }
    let flags = given.with_arguments(own.into_iter().chain(given.arguments()));
    let name = file.file.file_name().unwrap_or_default().display();
    let notes = notes.iter().map(|note| format!("{name}: {note}")).collect();
    let mut plan = settings::plan(&flags)?;
    plan.catalogue.is_cache_read_only = is_found && !given.is_given("cache");
    plan.settings = file;
    Ok(Merged { flags, plan, notes })
}

/// Parses a file's flags, whose paths are relative to it.
fn flags_of(settings: &Settings, given: &Parsed) -> Result<Parsed> {
    let (file, mut words) = (settings.file.display(), Vec::new());
    for (flag, value) in settings.flags() {
        ensure!(!flag.contains('='), "{file}: {flag:?} is not the name of a flag");
        ensure!(
            !["config", "config-revision", "context", "export", "help", "print"].contains(&flag),
            "{file}: --{flag} is only for the command line"
        );
        let path = settings.file.with_file_name(&value);
        let is_path = match flag {
            "with" | "cache" | "admission-control-config-file" | "allow-read" => true,
            "schema-location" => value != "default" && !value.contains("://"),
            "against" => path.exists(),
            // The same repository also has its single files and pipes checked.
            "render" if given.operands.iter().any(|path| !Path::new(path).is_dir()) => continue,
            _ => false,
        };
        words.push(format!("--{flag}={}", if is_path { path.display().to_string() } else { value }).into());
    }
    settings::parse(words.into_iter()).valid().map_err(|error| anyhow!("{file}: {error}"))
}

/// Returns what a reviewer should know of the flags that a repository gives itself.
fn describe(flags: &[(&str, &str)]) -> Vec<String> {
    let mut notes = BTreeSet::new();
    for &(flag, value) in flags {
        if flag == "schema-location" && value != "default" && Catalogue::local_part(value).is_none() {
            notes.insert(format!("it takes schemas from {}", redact_urls(value)));
        } else if SILENCING.contains(&flag) {
            notes.insert(format!("it sets --{flag}={value}"));
        }
    }
    notes.into_iter().collect()
}
