//! How a server was started. Each start writes its command line to `flags.json` in the data directory, where the
//! subcommands find what theirs leaves out: see [`complete`].

mod paths;
mod shell;
pub(crate) mod shown;
#[cfg(test)]
pub(crate) mod tests;

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    path::{Component, Path, PathBuf},
};

use ::flags::Parsed;
use serde::{Deserialize, Serialize};

pub use self::{
    paths::CERTIFICATE_FILES,
    shell::{command_line, shell_word},
};
use crate::{
    data_dir,
    flags::{self, FLAGS},
};

/// The record's name in the data directory.
pub const RECORD: &str = "flags.json";
/// The flag that names the configuration of encryption at rest.
pub const ENCRYPTION: &str = "encryption-provider-config";

/// The flags that say nothing about a directory that exists.
const UNRECORDED: [&str; 4] = ["data-dir", "from-snapshot", "help", "idle-exit"];
/// The flags that select etcd, and those that cannot be combined with them. A `*` matches any text.
const FOR_ETCD: &str = "etcd-servers*";
const FOR_EMBEDDED: [&str; 2] = ["history", "backup-*"];
/// A command line that changes the first flag discards the recorded values of the others, which depend on it or
/// exclude it.
const DISCARDS: [(&str, &[&str]); 12] = [
    ("admission-control", &["*-admission-plugins"]),
    ("*-admission-plugins", &["admission-control"]),
    ("authentication-config", &["oidc-*", "anonymous-auth"]),
    ("oidc-issuer-url", &["authentication-config"]),
    ("authorization-config", &["authorization-*"]),
    ("authorization-mode", &["authorization-*"]),
    ("backup-dir", &["backup-interval", "backup-retention", "backup-dir-recipient"]),
    ("cluster-signing-cert-file", &["cluster-signing-*-file"]),
    ("cluster-signing-*-cert-file", &["cluster-signing-cert-file", "cluster-signing-key-file"]),
    (ENCRYPTION, &["encryption-*"]),
    ("service-account-signing-endpoint", &["service-account-*key-file"]),
    ("service-account-*key-file", &["service-account-signing-endpoint"]),
];

/// A server's command line.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The flags as they were given, in order, each as `--name=value`.
    pub(crate) arguments: Vec<String>,
    /// What relative paths start from. Like `data_dir`, it is empty in what earlier releases recorded.
    pub working_dir: String,
    data_dir: String,
    /// The [`reload::hash`] of the encryption configuration that the server used last, if that is known.
    pub encryption_hash: Option<String>,
    /// The [`reload::hash`] of each file that the start read for a flag, by its absolute path. Earlier releases and
    /// restores record none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub file_hashes: BTreeMap<String, String>,
}

/// The content of `flags.json`. Earlier releases read and write only the first two fields.
#[derive(Deserialize, Serialize)]
struct Stored {
    flags: BTreeMap<String, String>,
    files: BTreeMap<String, Vec<PathBuf>>,
    #[serde(flatten)]
    record: Option<Record>,
    /// The hash of the arguments and directories. Earlier releases wrote none.
    checksum: Option<String>,
}

/// Returns a command's flags over those that its data directory records. A flag on the command line replaces all
/// recorded values of that flag. Operands and errors stay as they are.
pub fn complete(given: &Parsed) -> Parsed {
    let data_dir = data_dir::of(given);
    let recorded = Record::load(&data_dir).unwrap_or_else(|error| {
        let (path, why) = (data_dir.join(RECORD), generic_server::config_files::plain_io_error(&error));
        let line = format!("Warning: cannot read {}: {why}; pass all of the server's flags", path.display());
        let _ = writeln!(io::stderr(), "{}", generic_server::logging::escaped(&line));
        None
    });
    let recorded = recorded.unwrap_or_default().moved(&data_dir, |_, _| None);
    let mut discarded: Vec<&str> = given.arguments().map(|(flag, _)| flag).collect();
    for (flag, _) in given.arguments() {
        let is_changed = || !values(given.arguments(), flag).eq(values(recorded.arguments(), flag));
        let rules = DISCARDS.iter().filter(|(pattern, _)| matches(pattern, flag) && is_changed());
        discarded.extend(rules.flat_map(|(_, others)| others.iter().copied()));
    }
    let has_etcd = !given.list("etcd-servers").is_empty();
    if has_etcd {
        discarded.extend(FOR_EMBEDDED);
    }
    if is_embedded(&data_dir) || given.is_given("etcd-servers") && !has_etcd {
        discarded.push(FOR_ETCD);
    }
    let kept = recorded.arguments().filter(|(flag, _)| !discarded.iter().any(|pattern| matches(pattern, flag)));
    let all = given.with_arguments(kept.chain(given.arguments()));
    if data_dir::of(&all) == data_dir {
        return all;
    }
    // The default depends on other flags.
    let data_dir = data_dir.to_string_lossy();
    all.with_arguments(all.arguments().chain([("data-dir", &*data_dir)]))
}

/// Returns only the server flags that match a pattern, so that a command does not fail on those that it has no use
/// for.
pub fn only(flags: &Parsed, patterns: &[&str]) -> Parsed {
    let is_own = |name: &str| FLAGS.iter().all(|flag| flag.name != name);
    let is_kept = |name: &str| is_own(name) || patterns.iter().any(|pattern| matches(pattern, name));
    flags.with_arguments(flags.arguments().filter(|(name, _)| is_kept(name)))
}

/// Returns whether the cluster of a data directory is in its embedded store.
pub fn is_embedded(data_dir: &Path) -> bool {
    storage::embedded::holds_store(&data_dir.join("store")) && !data_dir.join("MIGRATED").exists()
}

fn matches(pattern: &str, flag: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => flag.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == flag,
    }
}

fn values<'a>(arguments: impl Iterator<Item = (&'a str, &'a str)>, flag: &str) -> impl Iterator<Item = &'a str> {
    arguments.filter(move |(name, _)| *name == flag).map(|(_, value)| value)
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

impl Record {
    /// Records a command line of this process.
    pub fn of(flags: &Parsed) -> Self {
        let is_recorded = |name: &str| !UNRECORDED.contains(&name) && FLAGS.iter().any(|flag| flag.name == name);
        let recorded = flags.arguments().filter(|(name, _)| is_recorded(name));
        Self::here(recorded.map(|(name, value)| format!("--{name}={value}")).collect(), &data_dir::of(flags))
    }

    /// Converts what earlier releases recorded: the flags as `/flagz` shows them, and the absolute paths of their files.
    pub fn of_shown(flags: &BTreeMap<String, String>, files: &BTreeMap<String, Vec<PathBuf>>) -> Self {
        let mut arguments = Vec::new();
        for (flag, text) in flags.iter().filter(|(flag, _)| !UNRECORDED.contains(&flag.as_str())) {
            let values = shown::values(flag, text, files.get(flag).map_or(&[], Vec::as_slice));
            arguments.extend(values.iter().map(|value| format!("--{flag}={value}")));
        }
        Record { arguments, ..Record::default() }
    }

    pub(crate) fn here(arguments: Vec<String>, data_dir: &Path) -> Self {
        let text = |path: &Path| absolute(path).to_string_lossy().into_owned();
        Record { arguments, working_dir: text(Path::new(".")), data_dir: text(data_dir), ..Record::default() }
    }

    /// Reads the record of a data directory, or else its store's copy. The first releases wrote none.
    pub fn load(data_dir: &Path) -> io::Result<Option<Self>> {
        let own = Self::read(data_dir);
        let needs_copy = !matches!(own, Ok(Some(_))) && is_embedded(data_dir);
        needs_copy
            .then(|| Self::read(&data_dir.join("store")))
            .filter(|copy| matches!(copy, Ok(Some(_))))
            .unwrap_or(own)
    }

    /// Like [`Record::load`], without regard to the copy.
    pub fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        use io::ErrorKind::{NotADirectory, NotFound};
        let content = match fs::read(data_dir.join(RECORD)) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(None),
            read => read?,
        };
        let Stored { flags, files, record, checksum } = serde_json::from_slice(&content)?;
        if checksum.is_some() && checksum != record.as_ref().map(Self::checksum) {
            return Err(io::Error::other("its checksum does not match"));
        }
        Ok(Some(record.unwrap_or_else(|| Self::of_shown(&flags, &files))))
    }

    fn checksum(&self) -> String {
        reload::hash(format!("{}\0{}\0{}", self.arguments.join("\0"), self.working_dir, self.data_dir).as_bytes())
    }

    /// Writes the record and the store's copy, unless they are unchanged. They are not synced, because that would
    /// delay every start.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        let copied = if is_embedded(data_dir) { self.write(&data_dir.join("store")) } else { Ok(()) };
        self.write(data_dir).and(copied)
    }

    fn write(&self, data_dir: &Path) -> io::Result<()> {
        let (record, checksum) = (Some(self.clone()), Some(self.checksum()));
        let mut stored = Stored { flags: self.shown(), files: BTreeMap::new(), record, checksum };
        self.files().into_iter().for_each(|(flag, path)| stored.files.entry(flag.to_owned()).or_default().push(path));
        let (path, content) = (data_dir.join(RECORD), serde_json::to_vec_pretty(&stored)?);
        if fs::read(&path).is_ok_and(|old| old == content) {
            return Ok(());
        }
        // Replicas on etcd may share the directory.
        let mut new = tempfile::Builder::new().prefix(RECORD).tempfile_in(data_dir)?;
        new.write_all(&content)?;
        new.persist(path).map(drop).map_err(|error| error.error)
    }

    /// Notes the content of the encryption configuration in use, which is empty if there is none.
    pub fn with_encryption(self, content: &[u8]) -> Self {
        Record { encryption_hash: Some(reload::hash(content)), ..self }
    }

    /// Returns the names and values, in order.
    pub fn arguments(&self) -> impl Iterator<Item = (&str, &str)> {
        self.arguments.iter().filter_map(|argument| argument.strip_prefix("--")?.split_once('='))
    }

    /// Parses the flags. Those that this release does not know are skipped.
    pub fn parsed(&self) -> Parsed {
        flags::parse_all([], &[], 0).with_arguments(self.arguments())
    }

    /// Returns the flags that differ from their defaults, as `/flagz` shows them.
    pub fn shown(&self) -> BTreeMap<String, String> {
        shown::of(&self.parsed())
    }

    /// Returns the absolute paths of the files that the flags name.
    pub fn files(&self) -> Vec<(&'static str, PathBuf)> {
        paths::files(&self.parsed()).into_iter().map(|(flag, path)| (flag, self.resolve(&path))).collect()
    }

    /// Returns the absolute path that the server opened for this one.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        if self.working_dir.is_empty() { path.to_owned() } else { absolute(&Path::new(&self.working_dir).join(path)) }
    }

    /// Returns the same command line for any working directory, with the data directory at another path. `restored`
    /// gets each flag with an absolute path that it names, and returns the path that replaces it, if any.
    pub fn moved(&self, data_dir: &Path, restored: impl Fn(&str, &Path) -> Option<PathBuf>) -> Self {
        let data_dir = absolute(data_dir);
        let place = |flag: &str, path: &Path| {
            let path = self.resolve(path);
            let inside = path.strip_prefix(&self.data_dir).ok().filter(|_| !self.data_dir.is_empty());
            let inside = inside.filter(|rest| !rest.components().any(|part| part == Component::ParentDir));
            let followed = inside.map(|rest| data_dir.iter().chain(rest).collect());
            restored(flag, &path).or(followed).unwrap_or(path)
        };
        let argument = |(flag, value)| format!("--{flag}={}", paths::replace(flag, value, |path| place(flag, path)));
        let arguments = self.arguments().map(argument).collect();
        Record { arguments, data_dir: data_dir.to_string_lossy().into_owned(), ..self.clone() }
    }
}
