//! The documents of units, and the source files that they come from.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    Counted, Entry, Input, InputError, MAX_DOCUMENTS, Reader, SkipReason,
    file::SourceFile,
    parse::Object,
    walk::{self, Candidate, Kind},
};
use crate::{
    boundary::Boundary,
    outcome::{Finding, Origin, Outcome, Verdict},
};

/// What a rendered document is made from.
#[derive(Clone)]
pub(crate) struct Provenance {
    /// The manifest, the template, or else the kustomization.
    pub(crate) file: PathBuf,
    /// The document in that file.
    pub(crate) source: Option<Origin>,
    /// The patches that may have changed it.
    pub(crate) patches: Vec<Origin>,
}

impl Reader {
    /// Makes reports write `name` for a directory and its slash. Later calls come first.
    pub(crate) fn alias(&mut self, directory: PathBuf, name: String) {
        self.aliases.insert(0, (directory, name));
    }

    /// Returns what reports call a path.
    pub(crate) fn shown(&self, path: &Path) -> String {
        let aliased = self
            .aliases
            .iter()
            .find_map(|(start, name)| Some(format!("{name}{}", path.strip_prefix(start).ok()?.display())));
        aliased.map_or_else(|| path.display().to_string(), |name| if name.is_empty() { ".".to_owned() } else { name })
    }

    pub(crate) fn is_ignored(&self, path: &Path) -> bool {
        let name = self.shown(path);
        let aliases = self.aliases.iter().filter(|(start, _)| path.starts_with(start));
        let revision = aliases.map(|(_, alias)| alias.len()).next().unwrap_or(0);
        self.ignored.iter().any(|pattern| pattern.is_match(&name[revision..]))
    }

    /// Returns the files below a directory that may be manifests or kustomizations, with canonical directories.
    pub(crate) fn list(&mut self, boundary: &Boundary, directory: &Path) -> Result<Vec<PathBuf>, InputError> {
        let paths = [directory.to_owned()];
        let mut candidates = walk::candidates(boundary, &paths, &[])?;
        walk::skip_untracked(&paths, &mut candidates);
        let mut files = Vec::new();
        for Candidate { path, kind } in candidates {
            match kind {
                _ if self.is_ignored(&path) => self.skip(&path, SkipReason::Ignored),
                Kind::Skipped(reason)
                    if !matches!(reason, SkipReason::NotManifest | SkipReason::UnreadableLink)
                        || !path.ends_with("Kustomization") =>
                {
                    self.skip(&path, reason)
                }
                _ => files.push(path.canonicalize().ok().filter(|found| boundary.contains(found)).unwrap_or(path)),
            }
        }
        Ok(files)
    }

    pub(crate) fn skip(&mut self, path: &Path, reason: SkipReason) {
        self.skipped.push((self.shown(path), reason));
    }

    /// Reads a file as one that was found in a directory.
    pub(crate) fn read_source(&mut self, boundary: &Boundary, path: &Path) -> Result<Input, InputError> {
        let kind = if boundary.contains(path) { Kind::Found } else { Kind::Outside };
        self.read_candidates(vec![Candidate { path: path.to_owned(), kind }]).map(|counted| self.load(counted))
    }

    /// Reads the output of a renderer.
    pub(crate) fn read_rendered(&mut self, directory: &Path, bytes: Vec<u8>) -> Result<Input, InputError> {
        let mut input = Input::default();
        self.add(&Candidate { path: directory.to_owned(), kind: Kind::Named }, bytes, &mut input)?;
        Ok(self.load(Counted(input)))
    }

    pub(crate) fn set_provenance(&mut self, origin: Origin, provenance: Provenance) {
        self.entries[origin.0].provenance = Some(Arc::new((self.shown(&provenance.file), provenance)));
    }

    /// Returns a new origin for a document as a part of a unit.
    pub(crate) fn in_unit(&mut self, origin: Origin, unit: &Arc<str>) -> Result<Origin, InputError> {
        if self.entries.len() >= MAX_DOCUMENTS {
            return Err(InputError::TooMany(unit.to_string()));
        }
        self.entries.push(Entry { unit: Some(unit.clone()), ..self.entries[origin.0].clone() });
        Ok(Origin(self.entries.len() - 1))
    }

    /// Returns the name of a document's unit. Its address tells the unit from others of that name.
    pub(crate) fn unit(&self, origin: Origin) -> Option<&Arc<str>> {
        self.entries[origin.0].unit.as_ref()
    }

    pub(crate) fn is_rendered(&self, origin: Origin) -> bool {
        self.entries[origin.0].provenance.is_some()
    }

    /// Returns a document's text.
    pub(crate) fn text(&self, origin: Origin) -> &str {
        let entry = &self.entries[origin.0];
        &self.files[entry.file].text[entry.range.clone()]
    }

    /// Returns the outcome for a finding about a whole file.
    pub(crate) fn about_file(&mut self, path: &Path, finding: Finding) -> Outcome {
        let (mut input, findings) = (Input::default(), vec![finding]);
        self.keep(
            SourceFile::new(self.shown(path), b""),
            vec![Object::unparsed(0..0, None, String::new())],
            &mut input,
        );
        Outcome { verdict: Verdict::of(&findings), findings, ..input.refused.remove(0) }
    }

    /// Returns the file of the template that a piped document comes from. Helm begins its name with the chart's.
    pub(crate) fn piped_template(&self, origin: Origin) -> Option<String> {
        let template = self.template(origin).filter(|_| self.path(origin).is_none())?;
        let inside = template.split_once('/').map_or(template, |(_, inside)| inside);
        let named = ["", "charts/", "helm/", "deploy/"].map(|parent| format!("{parent}{template}"));
        let unnamed = ["", "chart/", "helm/"].map(|chart| format!("{chart}{inside}"));
        named.into_iter().chain(unnamed).find(|path| Path::new(path).is_file()).or_else(|| Some(template.to_owned()))
    }
}
