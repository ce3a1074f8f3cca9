//! Runs the renderers, and reads what they print.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, HashMap, HashSet},
    io,
    path::{Path, PathBuf},
};

use apimachinery::{Value, codec::yaml, meta::Meta};

use super::{
    Request, helm, kustomize,
    tree::{Tree, parts},
    unit::{Method, Unit, text},
    values::Values,
};
use crate::{
    boundary::Boundary,
    document::{ApplyMode, Document},
    input::{InputError, Provenance, Reader},
    kustomization::{self, Role},
    outcome::{Finding, Origin, Outcome, Rule, Severity},
    threads,
};

/// The number of units whose output is held before it is read.
const BATCH: usize = 32;

/// Renders units, each recipe once.
pub(super) struct Builder<'a> {
    pub(super) reader: &'a mut Reader,
    pub(super) tree: Tree,
    request: &'a Request<'a>,
    helm: OnceCell<Option<ApplyMode>>,
    /// The documents of each recipe, with their source files.
    pub(super) built: HashMap<String, Vec<(Document, PathBuf)>>,
    /// What could not be rendered or read.
    pub(super) problems: Vec<Outcome>,
    /// The recipes that failed for lack of something, which is no error.
    pub(super) excused: HashSet<String>,
    /// The problems of each recipe. Several may share one.
    pub(super) blamed: HashMap<String, Vec<Origin>>,
    /// The problems of the unit that is being built.
    pending: Vec<Origin>,
    reported: HashMap<(PathBuf, String), Origin>,
    refused: HashSet<PathBuf>,
}

/// What has become of a job. Its scratch directory lasts as long, because origins lead through it.
struct Output {
    printed: Result<Vec<u8>, String>,
    base: PathBuf,
    omitted: Vec<(PathBuf, String)>,
    unchecked: Vec<(PathBuf, String)>,
    scratch: tempfile::TempDir,
}

pub(super) fn finding(severity: Severity, field: &str, message: String) -> Finding {
    Finding { severity, rule: Rule::Render, field: field.to_owned(), message, related: None, offset: None }
}

impl<'a> Builder<'a> {
    pub(super) fn new(reader: &'a mut Reader, tree: Tree, request: &'a Request<'a>) -> Self {
        let (built, problems, excused, blamed, pending, reported, refused) = Default::default();
        Builder {
            reader,
            tree,
            request,
            helm: OnceCell::new(),
            built,
            problems,
            excused,
            blamed,
            pending,
            reported,
            refused,
        }
    }

    /// Returns how the `helm` on `PATH` sends objects, or `None` if there is none.
    pub(super) fn helm(&self) -> Option<ApplyMode> {
        *self.helm.get_or_init(|| helm::mode(self.request.renderer))
    }

    pub(super) fn build<'u>(&mut self, units: impl Iterator<Item = &'u Unit>) -> Result<(), InputError> {
        let mut due = Vec::new();
        for unit in units {
            if self.built.contains_key(&unit.recipe()) {
                continue;
            }
            let mut documents = Vec::new();
            let missing = |program| format!("not rendered, because PATH has no {program}");
            match &unit.method {
                Method::Files(files) => {
                    for file in files {
                        documents.extend(
                            self.tree
                                .read(self.reader, file)?
                                .documents
                                .iter()
                                .map(|document| (document.clone(), file.clone())),
                        );
                        self.report_refused(file)?;
                    }
                }
                Method::Helm(_) if self.helm().is_none() => {
                    self.report(&unit.file(), Severity::Unchecked, missing("helm"))
                }
                Method::Kustomize { .. } if kustomize::program().is_none() => {
                    self.report(&unit.file(), Severity::Unchecked, missing("kustomize or kubectl"))
                }
                _ => due.push(unit),
            }
            for (file, severity, message) in &unit.flaws {
                self.report(file, *severity, message.clone());
            }
            self.blame(unit);
            self.built.insert(unit.recipe(), documents);
        }
        let request = self.request;
        for batch in due.chunks(BATCH) {
            for (unit, output) in batch.iter().zip(threads::map(batch.to_vec(), |unit| run(unit, request))) {
                match output {
                    Ok(output) => self.take(unit, output)?,
                    Err(why) => {
                        self.report_failure(unit, &parts(&self.tree.boundary, unit), &why.to_string(), false)?
                    }
                }
                self.blame(unit);
            }
        }
        Ok(())
    }

    fn blame(&mut self, unit: &Unit) {
        self.blamed.entry(unit.recipe()).or_default().append(&mut self.pending);
    }

    fn take(
        &mut self,
        unit: &Unit,
        Output { printed, base, omitted, unchecked, scratch }: Output,
    ) -> Result<(), InputError> {
        for (file, what) in &omitted {
            self.report(file, Severity::Unchecked, format!("{what} was left out"));
        }
        for (file, message) in unchecked {
            self.report(&file, Severity::Unchecked, message);
        }
        // A document can claim any template or origin.
        let boundary = self.request.renderer.boundary;
        let is_source = |file: &PathBuf| boundary.contains(file) && file.is_file();
        let parts = parts(boundary, unit);
        let input = match printed {
            Ok(printed) => self.reader.read_rendered(&unit.directory, printed)?,
            Err(said) => {
                return self.report_failure(
                    unit,
                    &parts,
                    &said.replace(&*scratch.path().to_string_lossy(), ""),
                    !omitted.is_empty(),
                );
            }
        };
        let mut patches = Vec::new();
        for (file, _) in parts.iter().filter(|(_, role)| **role == Role::Patch) {
            patches.extend(self.tree.read(self.reader, file)?.documents.iter().cloned());
        }
        let template =
            |reader: &Reader, origin| Some(base.join(reader.template(origin)?.split_once('/')?.1)).filter(is_source);
        let mut documents = Vec::new();
        for mut document in input.documents {
            let manifest =
                take_origin(&mut document.value).and_then(|path| base.join(path).canonicalize().ok()).filter(is_source);
            let source = match &manifest {
                Some(file) => likeliest(&self.tree.read(self.reader, file)?.documents, &document.value)
                    .first()
                    .map(|source| source.origin),
                None => None,
            };
            let file = manifest.or_else(|| template(self.reader, document.origin)).unwrap_or_else(|| unit.file());
            let patches = likeliest(&patches, &document.value).iter().map(|patch| patch.origin).collect();
            self.reader.set_provenance(document.origin, Provenance { file: file.clone(), source, patches });
            documents.extend((!self.reader.is_ignored(&file)).then_some((document, file)));
        }
        for refused in input.refused {
            let file = template(self.reader, refused.origin).unwrap_or_else(|| unit.file());
            self.reader.set_provenance(refused.origin, Provenance { file, source: None, patches: Vec::new() });
            self.pending.push(refused.origin);
            self.problems.push(refused);
        }
        self.built.insert(unit.recipe(), documents);
        Ok(())
    }

    fn report_failure(
        &mut self,
        unit: &Unit,
        parts: &BTreeMap<PathBuf, Role>,
        said: &str,
        is_partial: bool,
    ) -> Result<(), InputError> {
        if unit.owner.is_null()
            && matches!(unit.method, Method::Kustomize { .. })
            && parts.keys().any(|path| is_template(&self.tree.boundary, path))
        {
            self.report(&unit.file(), Severity::Unchecked, "not rendered, because it is a template".to_owned());
            return Ok(());
        }
        for (file, _) in parts.iter().filter(|(path, role)| **role == Role::Resource && path.is_file()) {
            self.report_refused(file)?;
        }
        let has = |words: &[&str]| words.iter().any(|words| said.contains(words));
        let (is_excused, start) = match &unit.method {
            Method::Kustomize { .. } if !kustomize::lacks_target(said) => (false, "cannot be rendered"),
            _ if is_partial && !has(&["no such file", "MalformedYAML", "parse error"]) => {
                (true, "cannot be rendered without what was left out")
            }
            Method::Helm(release)
                if release.files.is_empty()
                    && unit.owner.is_null()
                    && has(&["execution error", "specifications of the schema"]) =>
            {
                (true, "cannot be rendered without values")
            }
            // The values of an environment may be one layer of several.
            _ if self.request.units.is_empty()
                && Values::of(unit) == Some(Values::Environment)
                && has(&["execution error", "missing propert", " is required", "nil pointer"]) =>
            {
                (true, "cannot be rendered without further values")
            }
            _ => (false, "cannot be rendered"),
        };
        let severity = if is_excused { Severity::Unchecked } else { Severity::Error };
        self.excused.extend(is_excused.then(|| unit.recipe()));
        // Paths lead from the scratch directory to the tree.
        let (cause, root) = (cause(said), format!("{}/", self.tree.root.display()));
        let cause: String =
            cause.split(&root).map(|part| part.trim_end_matches("..").trim_end_matches("../")).collect();
        self.report(&unit.file(), severity, format!("{start}: {cause}"));
        Ok(())
    }

    /// Reports the syntax errors of a file, once.
    fn report_refused(&mut self, file: &Path) -> Result<(), InputError> {
        let refused = &self.tree.read(self.reader, file)?.refused;
        self.pending.extend(refused.iter().map(|outcome| outcome.origin));
        if self.refused.insert(file.to_owned()) {
            self.problems.extend(refused.iter().cloned());
        }
        Ok(())
    }

    fn report(&mut self, file: &Path, severity: Severity, message: String) {
        let origin = self.reported.entry((file.to_owned(), format!("{severity:?} {message}"))).or_insert_with(|| {
            let problem = self.reader.about_file(file, finding(severity, "", message));
            let origin = problem.origin;
            self.problems.push(problem);
            origin
        });
        self.pending.push(*origin);
    }
}

fn run(unit: &Unit, request: &Request<'_>) -> io::Result<Output> {
    let boundary = request.renderer.boundary;
    let scratch = tempfile::tempdir()?;
    let place = scratch.path().canonicalize()?;
    let namespace = unit.namespace.as_deref().unwrap_or(request.namespace);
    let job = match &unit.method {
        Method::Helm(release) => helm::job(boundary, unit, release, namespace, request.version, &place)?,
        Method::Kustomize { resources, edits } => kustomize::job(boundary, &unit.directory, resources, edits, &place)?,
        Method::Files(_) => return Err(io::Error::other("plain files need no renderer")),
    };
    let printed = request.renderer.output(job.command, &place);
    Ok(Output { printed, base: job.base, omitted: job.omitted, unchecked: job.unchecked, scratch })
}

/// Returns whether a directory's kustomization is the input of a scaffolding tool.
fn is_template(boundary: &Boundary, directory: &Path) -> bool {
    kustomization::file_in(directory).is_some_and(|file| {
        boundary.contains(&file)
            && kustomization::read(boundary, &file).is_err()
            && kustomization::read_text(&file).is_ok_and(|text| text.contains("{{") || text.contains("{%"))
    })
}

/// Returns a renderer's error without its warnings, the way to the failed file, and any Secret that it quotes.
fn cause(said: &str) -> String {
    let error = said.lines().skip_while(|line| !line.to_lowercase().starts_with("error"));
    let error =
        error.filter(|line| !line.is_empty() && !line.starts_with("Use --debug")).collect::<Vec<_>>().join("\n");
    let error = error.split_once(": ").map_or(said, |(_, rest)| rest);
    let error = error.rsplit_once("recursed accumulation of path ").map_or(error, |(_, last)| last);
    // kustomize tries a resource as a file and then as a directory, and Helm lists every template on the way.
    let error = error
        .rsplit_once("accumulation err='")
        .and_then(|(_, rest)| rest.split_once("': must build at directory"))
        .map_or(error, |(first, _)| first);
    let error = error
        .split_once("': ")
        .filter(|(start, _)| start.trim_matches(char::is_numeric) == "'/")
        .map_or(error, |(_, rest)| rest);
    let error = error.rsplit_once("error calling include:").map_or(error, |(_, last)| last.trim());
    let quoted = error.find(['{', '[', '\n']).filter(|_| error.to_lowercase().contains("secret"));
    error[..quoted.unwrap_or(error.len())].to_owned()
}

/// Removes kustomize's annotation from an object, and returns the file that it names.
fn take_origin(object: &mut Value) -> Option<String> {
    let origin = object.remove_at(&["metadata", "annotations", "config.kubernetes.io/origin"])?;
    if object.at(&["metadata", "annotations"]) == Some(&Value::object()) {
        object.remove_at(&["metadata", "annotations"]);
    }
    yaml::decode_fully(origin.as_str()?.as_bytes()).ok()?.value.str_at(&["path"]).map(str::to_owned)
}

/// Returns the documents of an object's kind whose names are closest to its own, which may have gained a prefix.
fn likeliest<'a>(documents: &'a [Document], object: &Value) -> Vec<&'a Document> {
    let likeness = |document: &Document| {
        let (written, built) = (Meta::of(&document.value), Meta::of(object));
        (
            built.name().contains(written.name()).then_some(written.name().len()),
            written.namespace() == built.namespace(),
        )
    };
    let of_kind = || documents.iter().filter(|document| text(&document.value, &["kind"]) == text(object, &["kind"]));
    let best = of_kind().map(likeness).max();
    of_kind().filter(|document| Some(likeness(document)) == best).collect()
}
