//! Runs the renderers, and reads what they print.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, HashMap, HashSet},
    io,
    path::{Path, PathBuf},
};

use apimachinery::{Value, codec::yaml, fields::text, meta::Meta};

use super::{
    Request,
    capabilities::{self, Apis, defined_apis},
    discover,
    excuse::{self, Probe},
    helm,
    helm_release::is_release,
    kustomize,
    tree::{Tree, parts},
    unit::{Job, Method, Needs, Unit},
};
use crate::{
    boundary::Boundary,
    document::{ApplyMode, Document},
    input::{InputError, Provenance, Reader},
    kustomization::{self, Role},
    outcome::{Finding, Origin, Outcome, Rule, Severity},
    program::Failure,
    threads,
};

/// The number of units whose output is held before it is read.
const BATCH: usize = 32;
/// The most output of charts that waits for the CRDs of other units. The reader takes no more.
const MAX_HELD: usize = 128 << 20;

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
    /// What the output of each recipe depends on.
    pub(super) needs: HashMap<String, Needs>,
    /// Why the recipes of HelmReleases have failed.
    pub(super) failures: HashMap<String, Finding>,
    /// The problems of each recipe. Several may share one.
    pub(super) blamed: HashMap<String, Vec<Origin>>,
    /// The problems of the unit that is being built.
    pending: Vec<Origin>,
    reported: HashMap<(PathBuf, String), Origin>,
    refused: HashSet<PathBuf>,
    /// What any cluster is known to serve.
    apis: Apis,
}

/// What has become of a job. Its scratch directory lasts as long, because origins lead through it.
pub(super) struct Output {
    pub(super) printed: Result<Vec<u8>, Failure>,
    /// What it has failed without, if that is no mistake.
    pub(super) excuse: Option<&'static str>,
    pub(super) needs: Needs,
    pub(super) base: PathBuf,
    pub(super) omitted: Vec<(PathBuf, String)>,
    pub(super) unchecked: Vec<(PathBuf, String)>,
    /// The APIs that a chart has asked for in vain.
    pub(super) asked: Apis,
    pub(super) scratch: tempfile::TempDir,
}

pub(crate) fn finding(severity: Severity, field: &str, message: String) -> Finding {
    Finding { severity, rule: Rule::Render, field: field.to_owned(), message, related: None, offset: None }
}

impl<'a> Builder<'a> {
    pub(super) fn new(reader: &'a mut Reader, tree: Tree, request: &'a Request<'a>) -> Self {
        let (built, problems, excused, blamed, pending, reported, refused) = Default::default();
        let mut apis = capabilities::built_in(request.version);
        apis.extend(defined_apis(tree.of_kind("CustomResourceDefinition").chain(request.context)));
        Builder {
            reader,
            tree,
            request,
            helm: OnceCell::new(),
            built,
            problems,
            excused,
            needs: HashMap::new(),
            failures: HashMap::new(),
            blamed,
            pending,
            reported,
            refused,
            apis,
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
                Method::Helm(_) if self.helm().is_none() => self.fail(unit, Severity::Unchecked, missing("helm")),
                Method::Helm(release) if !release.post_renderers.is_empty() && kustomize::program().is_none() => {
                    self.fail(unit, Severity::Unchecked, missing("kustomize or kubectl"))
                }
                Method::Kustomize { .. } if kustomize::program().is_none() => {
                    self.report(&unit.file(), Severity::Unchecked, missing("kustomize or kubectl"))
                }
                _ => due.push(unit),
            }
            self.apis.extend(defined_apis(documents.iter().map(|(document, _)| &document.value)));
            for (file, severity, message) in &unit.flaws {
                self.report(file, *severity, message.clone());
            }
            self.blame(unit);
            self.built.insert(unit.recipe(), documents);
        }
        // A chart may ask for an API that another unit defines, so its output is held until all are known.
        let (request, mut held, mut held_bytes) = (self.request, Vec::new(), 0);
        for batch in due.chunks(BATCH) {
            let apis = &self.apis;
            for (unit, output) in batch.iter().zip(threads::map(batch.to_vec(), |unit| run(unit, request, apis))) {
                match output {
                    Ok(output) if !output.asked.is_empty() && held_bytes < MAX_HELD => {
                        let printed = output.printed.as_deref().unwrap_or_default();
                        self.apis.extend(capabilities::defined_in(&String::from_utf8_lossy(printed)));
                        held_bytes += printed.len();
                        // Only the directory's name is still needed.
                        drop(std::fs::remove_dir_all(output.scratch.path().join("chart")));
                        held.push((*unit, output));
                    }
                    output => self.conclude(unit, output)?,
                }
            }
        }
        while !held.is_empty() {
            let (batch, apis) = (held.drain(..held.len().min(BATCH)).collect(), &self.apis);
            let renewed = threads::map(batch, |(unit, output): (&Unit, Output)| {
                (unit, if output.asked.is_disjoint(apis) { Ok(output) } else { run(unit, request, apis) })
            });
            renewed.into_iter().try_for_each(|(unit, output)| self.conclude(unit, output))?;
        }
        Ok(())
    }

    fn conclude(&mut self, unit: &Unit, output: io::Result<Output>) -> Result<(), InputError> {
        match output {
            Ok(output) => self.take(unit, output)?,
            Err(why) => self.report_failure(unit, &parts(&self.tree.boundary, unit), &why.to_string(), None)?,
        }
        self.apis.extend(defined_apis(self.built[&unit.recipe()].iter().map(|(document, _)| &document.value)));
        self.blame(unit);
        Ok(())
    }

    fn blame(&mut self, unit: &Unit) {
        self.blamed.entry(unit.recipe()).or_default().append(&mut self.pending);
    }

    fn take(
        &mut self,
        unit: &Unit,
        Output { printed, base, omitted, unchecked, excuse, needs, scratch: _scratch, .. }: Output,
    ) -> Result<(), InputError> {
        self.needs.insert(unit.recipe(), needs);
        for (file, what) in &omitted {
            self.report(file, Severity::Unchecked, format!("{what} was left out"));
        }
        for (file, message) in unchecked {
            self.report(&file, Severity::Unchecked, message);
        }
        // A document can claim any template or origin.
        let boundary = self.request.renderer.boundary;
        let remote = self.request.charts.directory();
        let is_source = |file: &PathBuf| boundary.contains(file) && file.is_file() && !file.starts_with(remote);
        let parts = parts(boundary, unit);
        let input = match printed {
            Ok(printed) => self.reader.read_rendered(&unit.directory, printed)?,
            Err(failure) => return self.report_failure(unit, &parts, &failure.said, excuse),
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
        excuse: Option<&str>,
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
        let (severity, start) = match excuse {
            Some(lacking) => {
                self.excused.insert(unit.recipe());
                (Severity::Unchecked, format!("cannot be rendered without {lacking}"))
            }
            None => (Severity::Error, "cannot be rendered".to_owned()),
        };
        // Paths lead from the scratch directory to the tree.
        let (cause, root) = (cause(&unit.method, said), format!("{}/", self.tree.root.display()));
        let cause: String =
            cause.split(&root).map(|part| part.trim_end_matches("..").trim_end_matches("../")).collect();
        self.fail(unit, severity, format!("{start}: {cause}"));
        Ok(())
    }

    /// A HelmRelease gets the finding itself, so that it does not count as valid.
    fn fail(&mut self, unit: &Unit, severity: Severity, message: String) {
        if is_release(&unit.owner) {
            self.failures.insert(unit.recipe(), finding(severity, "spec", message));
        } else {
            self.report(&unit.file(), severity, message);
        }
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

fn run(unit: &Unit, request: &Request<'_>, apis: &Apis) -> io::Result<Output> {
    let apis = &unit.release().map(|release| apis - &release.absent_apis).unwrap_or_default();
    let output = attempt(request, unit, apis, None)?;
    if !output.printed.as_ref().is_err_and(|failure| failure.is_refusal) {
        return Ok(output);
    }
    match unit.release() {
        Some(release) => excuse::of_chart(request, unit, release, apis, output),
        None => excuse::of_kustomization(request, unit, output),
    }
}

/// Runs a unit's renderer once, in a scratch directory of its own.
pub(super) fn attempt(request: &Request<'_>, unit: &Unit, apis: &Apis, probe: Option<Probe<'_>>) -> io::Result<Output> {
    let scratch = tempfile::tempdir()?;
    let place = scratch.path().canonicalize()?;
    let Job { command, base, omitted, unchecked, needs } = match &unit.method {
        Method::Helm(release) => helm::job(request, unit, release, apis, probe, &place)?,
        Method::Kustomize { resources, edits } => {
            kustomize::job(request, &unit.directory, resources, edits, probe, &place)?
        }
        Method::Files(_) => return Err(io::Error::other("plain files need no renderer")),
    };
    let mut printed = request.renderer.output(command, &place);
    if let Some(release) = unit.release()
        && probe != Some(Probe::Execution)
    {
        let refusal = |why: io::Error| Failure { said: why.to_string(), is_refusal: true };
        printed = printed
            .and_then(|printed| release.post_renderers.apply(request.renderer, printed, &place).map_err(refusal));
    }
    let printed = printed.map_err(|failure| Failure { said: without_scratch(&failure.said, &place), ..failure });
    let asked = &needs.apis - apis;
    Ok(Output { printed, excuse: None, needs, base, omitted, unchecked, asked, scratch })
}

fn without_scratch(said: &str, scratch: &Path) -> String {
    said.replace(&*scratch.to_string_lossy(), "")
}

/// Returns whether a directory's kustomization is the input of a scaffolding tool.
fn is_template(boundary: &Boundary, directory: &Path) -> bool {
    kustomization::file_in(directory).is_some_and(|file| {
        boundary.contains(&file)
            && kustomization::read(boundary, &file).is_err()
            && kustomization::read_text(&file).is_ok_and(|text| discover::is_template(&text) || text.contains("{%"))
    })
}

/// Returns a renderer's error without its warnings, the way to the failed file, and any Secret that it quotes.
pub(super) fn cause(method: &Method, said: &str) -> String {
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
    // Both print what they cannot read as Go's maps or as JSON. kustomize also quotes patches and literals.
    let marks: &[&str] = match method {
        Method::Helm(_) => &["map[", "{\"", "data:", "Data:"],
        _ => &["map[", "{\"", "data", "Data", "value", "literal", "="],
    };
    let may_quote = error.to_lowercase().contains("secret") && marks.iter().any(|mark| error.contains(mark));
    if may_quote { error.split(['{', '[', '\n']).next().unwrap_or_default() } else { error }.to_owned()
}

/// Removes kustomize's annotation from an object, and returns the file that it names.
pub(super) fn take_origin(object: &mut Value) -> Option<String> {
    let origin = object.remove_at(&["metadata", "annotations", "config.kubernetes.io/origin"])?;
    if object.at(&["metadata", "annotations"]) == Some(&Value::object()) {
        object.remove_at(&["metadata", "annotations"]);
    }
    yaml::decode_first(origin.as_str()?.as_bytes()).ok()?.value.str_at(&["path"]).map(str::to_owned)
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
