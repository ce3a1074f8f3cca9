//! Copies a chart for Helm, without what would lead Helm elsewhere: links out of the repository, and schemas of
//! values that refer to other files or URLs.

use std::{
    fs,
    io::{self, Read as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use apimachinery::json;
use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};

use super::{
    capabilities::{self, Apis},
    chart_probe,
    excuse::Probe,
    values_schema::{refers_elsewhere, without_remote_parts},
};
use crate::{boundary::Boundary, git};

/// The most files, and the most bytes with what archives unpack to, in the charts of one unit.
pub(super) const MAX_FILES: usize = 100_000;
pub(super) const MAX_BYTES: u64 = 256 << 20;
/// How deeply archives may be nested.
const MAX_NESTING: usize = 16;
/// A larger file is linked. It is probably a build's output, which `.helmignore` lists.
const MAX_COPIED: u64 = 1 << 20;

pub(super) const SCHEMA: &str = "values.schema.json";
const GZIP: &[u8] = &[0x1f, 0x8b];

pub(super) struct Copier<'a> {
    pub(super) boundary: &'a Boundary,
    /// The files that were left out or changed, each with a message.
    pub(super) unchecked: Vec<(PathBuf, String)>,
    /// The APIs that the templates ask for.
    pub(super) asked: Apis,
    pub(super) probe: Option<Probe<'a>>,
    /// Whether the chart comes from an artifact of Flux, which has no links.
    pub(super) drops_links: bool,
    files: usize,
    bytes: u64,
}

impl<'a> Copier<'a> {
    pub(super) fn new(boundary: &'a Boundary) -> Self {
        Copier {
            boundary,
            unchecked: Vec::new(),
            asked: Apis::new(),
            probe: None,
            drops_links: false,
            files: 0,
            bytes: 0,
        }
    }

    /// Copies a chart's directory to a path that does not exist.
    pub(super) fn copy(&mut self, chart: &Path, to: &Path) -> io::Result<()> {
        self.boundary.check(chart)?;
        let at = |path: &Path, error: io::Error| io::Error::other(format!("{}: {error}", path.display()));
        fs::create_dir(to)?;
        for entry in fs::read_dir(chart).map_err(|error| at(chart, error))? {
            let name = entry?.file_name();
            let (path, copy) = (chart.join(&name), to.join(&name));
            self.files += 1;
            self.charge(0)?;
            if git::is_metadata(&path) {
                continue;
            }
            if path.is_symlink() && !self.boundary.contains(&path) {
                self.unchecked
                    .push((path, "this link was left out, because it leads outside the repository".to_owned()));
            } else if path.is_symlink() && self.drops_links {
                self.unchecked.push((path, "this link was left out, as Flux leaves it out of the source".to_owned()));
            } else if path.is_dir() {
                self.copy(&path, &copy)?;
            } else {
                self.copy_file(&path, &copy).map_err(|error| at(&path, error))?;
            }
        }
        Ok(())
    }

    fn copy_file(&mut self, path: &Path, to: &Path) -> io::Result<()> {
        let (name, metadata) = (path.file_name().unwrap_or_default().to_string_lossy(), path.metadata()?);
        let is_dependency = name.ends_with(".tgz") && path.parent().is_some_and(|parent| parent.ends_with("charts"));
        let is_examined = is_dependency || name == SCHEMA && path.with_file_name("Chart.yaml").exists();
        if !metadata.is_file() || metadata.len() > MAX_COPIED && !is_examined {
            return symlink(path, to);
        }
        self.charge(metadata.len())?;
        let content = fs::read(path)?;
        self.note_asked(path, &content);
        let replacement =
            if is_examined { self.replacement(&name, &content, 0)? } else { self.for_probe(&name, &content) };
        let Some(replacement) = replacement else { return fs::write(to, content) };
        let message = "values were not checked where this schema refers to another file or a URL";
        self.unchecked.push((path.to_owned(), message.to_owned()));
        fs::write(to, replacement)
    }

    fn for_probe(&self, name: &str, content: &[u8]) -> Option<Vec<u8>> {
        chart_probe::edit(self.probe?, name, content)
    }

    /// Returns what Helm gets instead of a file, if that is or contains a schema that refers elsewhere, or for a probe.
    fn replacement(&mut self, name: &str, content: &[u8], nesting: usize) -> io::Result<Option<Vec<u8>>> {
        if name.ends_with(".tgz") && content.starts_with(GZIP) {
            return self.repacked(content, nesting + 1);
        }
        if name != SCHEMA || content.trim_ascii().is_empty() {
            return Ok(self.for_probe(name, content));
        }
        // As in Helm, which reads no UTF-16 here.
        let schema = json::decode(content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(content));
        let schema = schema.map_err(|error| io::Error::other(format!("the schema is not JSON: {error}")))?;
        if !refers_elsewhere(&schema) {
            return Ok(self.for_probe(name, content));
        }
        let local = json::encode_text(&without_remote_parts(schema)).into_bytes();
        Ok(Some(self.for_probe(name, &local).unwrap_or(local)))
    }

    fn repacked(&mut self, packed: &[u8], nesting: usize) -> io::Result<Option<Vec<u8>>> {
        if nesting > MAX_NESTING {
            return Err(io::Error::other(format!("archives are nested more than {MAX_NESTING} deep")));
        }
        let (mut archive, mut files, mut is_changed) =
            (tar::Archive::new(MultiGzDecoder::new(packed).take(MAX_BYTES)), Vec::new(), false);
        for entry in archive.entries()? {
            let (mut entry, mut content) = (entry?, Vec::new());
            self.files += 1;
            self.charge(entry.size().saturating_add(entry.path_bytes().len() as u64))?;
            let kind = entry.header().entry_type();
            if kind.is_dir() || kind.is_pax_global_extensions() {
                continue;
            }
            // Helm takes either separator.
            let path = String::from_utf8_lossy(&entry.path_bytes()).replace('\\', "/");
            let name = Path::new(&path).file_name().ok_or_else(|| io::Error::other("an entry has no name"))?;
            entry.read_to_end(&mut content)?;
            self.note_asked(Path::new(&path), &content);
            let replacement = self.replacement(&name.to_string_lossy(), &content, nesting)?;
            is_changed |= replacement.is_some();
            files.push((path, replacement.unwrap_or(content)));
        }
        if is_changed { pack(&files).map(Some) } else { Ok(None) }
    }

    fn note_asked(&mut self, path: &Path, content: &[u8]) {
        if path.iter().any(|part| part == "templates") {
            self.asked.extend(capabilities::asked_in(&String::from_utf8_lossy(content)));
        }
    }

    fn charge(&mut self, bytes: u64) -> io::Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.files > MAX_FILES || self.bytes > MAX_BYTES {
            return Err(io::Error::other(format!("the charts exceed {MAX_FILES} files or {} MiB", MAX_BYTES >> 20)));
        }
        Ok(())
    }
}

fn pack(files: &[(String, Vec<u8>)]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, path, content.as_slice())?;
    }
    archive.into_inner()?.finish()
}
