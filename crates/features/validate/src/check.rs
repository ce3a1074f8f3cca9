//! A whole run: reads or renders the input, finds the definitions that it needs, and judges each cluster by itself.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
    pin::Pin,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use apimachinery::{Value, meta::kind_of};

use crate::{
    boundary::Boundary,
    catalogue::Catalogue,
    document::{Deliveries, Delivery, Document},
    earlier,
    engine::{self, Cluster, Found, Inputs, Library, Options, Surroundings},
    error::CheckError,
    git,
    input::{InputError, Reader},
    outcome::{Identity, Origin, Outcome, Rule, Severity, Verdict},
    output::{Progress, counted},
    render::{self, Bundle, RemoteCharts, Renderer, Request},
    revise::Reviser,
    sandbox::Sandbox,
    settings::{ListedUnit, Settings},
    threads,
    variables::{self, Variables},
};

/// What a run reads.
#[derive(Default)]
pub struct Plan {
    /// What is judged.
    pub paths: Vec<PathBuf>,
    /// Whether those are trees whose units are rendered.
    pub renders: bool,
    /// What every cluster has.
    pub with: Vec<PathBuf>,
    /// The objects of snapshots.
    pub snapshot: Vec<Value>,
    /// What was applied before: paths, or else git revisions.
    pub against: Vec<String>,
    /// The values of Flux's variables, which take precedence over those of the tree.
    pub variables: Vec<(String, String)>,
    /// The Kubernetes version that charts are rendered for.
    pub version: String,
    /// Where the schemas of custom resources are.
    pub catalogue: Catalogue,
    /// The units and exceptions.
    pub settings: Settings,
    /// The minor version that was asked for, if the run stands in for kubeconform. The input may then be empty, and
    /// describe an object twice.
    pub kubeconform: Option<u32>,
    /// What the input may lead to outside its repository.
    pub allowed: Vec<PathBuf>,
    /// Whether renderers keep the user's environment and rights. The paths that they are given are still checked.
    pub trusts_renderers: bool,
    /// Whether `helm pull` downloads the remote charts that the catalogue's cache lacks.
    pub pulls_charts: bool,
    /// Whether every Flux Kustomization is taken to have a `postBuild`, as when a webhook adds one.
    pub assumes_post_build: bool,
    /// Whether what no cluster receives can have errors.
    pub has_strict_leftovers: bool,
    /// Whether plain directories are read without what git ignores. Rendered ones always are.
    pub skips_git_ignored: bool,
}

/// A control plane that is being started.
pub type Starting<'a> = Pin<Box<dyn Future<Output = Result<Cluster, CheckError>> + 'a>>;

impl From<InputError> for CheckError {
    fn from(error: InputError) -> Self {
        CheckError::new(error)
    }
}

/// Returns the outcome of each document. `start` is called for each cluster, in a runtime of its own.
///
/// # Errors
/// The input, a revision or a schema cannot be read, or a control plane has failed.
pub fn check<'a>(
    plan: &Plan,
    options: &Options,
    reader: &mut Reader,
    start: &(dyn Fn() -> Starting<'a> + Sync),
) -> Result<Vec<Outcome>, CheckError> {
    reader.allowed = Boundary::default().with(&plan.allowed).with(&plan.paths).with(&plan.settings.tree);
    reader.skips_git_ignored = plan.skips_git_ignored;
    if plan.renders && !plan.trusts_renderers && !Sandbox::is_enforced() {
        reader.note("this system has no Landlock, so only the checks of their input confine the renderers".to_owned());
    }
    let variables = plan.variables.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect();
    let mut gathering = Gathering {
        plan,
        options,
        reader,
        variables,
        deliveries: Deliveries::new(),
        problems: Vec::new(),
        charts: None,
        context: Vec::new(),
    };
    let count_with =
        |reader: &mut Reader| reader.count(&plan.with).map_err(|error| CheckError(format!("--with: {error}")));
    let read_earlier =
        |gathering: &mut Gathering<'_>| gathering.earlier().map_err(|error| CheckError(format!("--against: {error}")));
    let (bundles, with, earlier) = if plan.renders {
        let with = count_with(gathering.reader)?;
        let with = gathering.reader.load(with);
        gathering.context =
            plan.snapshot.iter().chain(with.documents.iter().map(|with| &with.value)).cloned().collect();
        (gathering.units()?, with, read_earlier(&mut gathering)?)
    } else {
        let current = if plan.kubeconform.is_some() {
            gathering.reader.read_existing(&plan.paths)?
        } else {
            gathering.reader.read_some(&plan.paths)?
        };
        let with = count_with(gathering.reader)?;
        let earlier = read_earlier(&mut gathering)?;
        // Only now is all input known to be within the limits.
        let current = gathering.reader.load(current);
        gathering.problems.extend(current.refused);
        (vec![gathering.plain(current.documents)], gathering.reader.load(with), earlier)
    };
    let earlier = earlier::by_key(earlier, &bundles);
    let Gathering { deliveries, problems, .. } = gathering;
    let library = library(plan, options, reader, &bundles, &with.documents)?;

    let (exceptions, knows_cluster) = (&plan.settings.exceptions, !plan.snapshot.is_empty());
    let reviser = Reviser { reader, deliveries: &deliveries, exceptions, knows_cluster, kubeconform: plan.kubeconform };
    let revise =
        |origin: Origin, object: &Identity, findings: &mut Vec<Found>| reviser.revise(origin, object, findings);
    let surroundings = Surroundings { library: &library, deliveries: &deliveries, revise: &revise };
    let (progress, finished, has_failed) = (Progress::new(), AtomicUsize::new(0), AtomicBool::new(false));
    let total = bundles.iter().map(|bundle| bundle.documents.len()).sum();
    let judged = threads::map(bundles, |Bundle { key, namespace, documents, .. }| {
        let (count, mut options) = (documents.len(), options.clone());
        options.namespace = namespace.unwrap_or(options.namespace);
        if options.stops_at_error && has_failed.load(Relaxed) {
            options.skipped.extend(
                documents.iter().map(|document| kind_of(&document.value).kind.to_string()).collect::<HashSet<_>>(),
            );
        }
        // What has no key was applied to every cluster.
        let keys = [Some(""), Some(&*key).filter(|key| !key.is_empty())];
        let against = keys.into_iter().filter_map(|key| earlier.get(key?)).flatten().cloned().collect();
        let inputs = Inputs { documents, against, with: with.documents.clone(), snapshot: plan.snapshot.clone() };
        let show = |done: usize, all: usize| progress.show(finished.load(Relaxed) + done * count / all, total);
        let outcomes = threads::block_on(async {
            engine::run(surroundings, start().await?, inputs, &options, show).await.map_err(CheckError::new)
        })?;
        finished.fetch_add(count, Relaxed);
        has_failed.fetch_or(outcomes.iter().any(|outcome| outcome.verdict == Verdict::Invalid), Relaxed);
        Ok::<_, CheckError>(outcomes)
    });
    let mut outcomes = Vec::new();
    for mut problem in problems.into_iter().chain(with.refused) {
        let mut findings = engine::plain(problem.findings);
        revise(problem.origin, &problem.identity, &mut findings);
        problem.findings = engine::reported(findings);
        problem
            .findings
            .iter_mut()
            .filter(|_| options.treats_warnings_as_errors)
            .for_each(|finding| finding.severity = Severity::Error);
        problem.verdict = if problem.findings.is_empty() { Verdict::Skipped } else { Verdict::of(&problem.findings) };
        // A leftover that cannot be rendered has only a warning, but nothing of it is valid.
        if problem.verdict == Verdict::Valid {
            problem.verdict = Verdict::NotFullyChecked;
        }
        outcomes.push(problem);
    }
    for of_cluster in judged {
        outcomes.extend(of_cluster?);
    }
    // Every cluster reports an invalid object of the context.
    outcomes.sort_by_key(|outcome| outcome.origin);
    outcomes.dedup_by_key(|outcome| outcome.origin);
    note_exceptions(&plan.settings, reader);
    Ok(outcomes)
}

fn note_exceptions(settings: &Settings, reader: &mut Reader) {
    let mut all = HashSet::new();
    for (index, exception) in settings.exceptions.iter().enumerate() {
        let removed = exception.take_removed();
        let effect = match removed.len() {
            0 => format!("matches nothing: {}", exception.reason),
            count => format!("removed {}", counted(count, "finding")),
        };
        reader.note(format!("{}: exceptions[{index}] {effect}", reader.shown(&settings.file)));
        all.extend(removed);
    }
    reader.excepted = all.len();
}

/// Collects the CRDs of all bundles, and the schemas of the kinds that have none.
fn library(
    plan: &Plan,
    options: &Options,
    reader: &mut Reader,
    bundles: &[Bundle],
    with: &[Document],
) -> Result<Library, CheckError> {
    let documents = || bundles.iter().flat_map(|bundle| &bundle.documents).map(|document| &document.value);
    let mut library = Library::default();
    library.add(with.iter().map(|document| &document.value).chain(&plan.snapshot).chain(documents()));
    let mut kinds: std::collections::BTreeSet<_> = documents().map(kind_of).collect();
    for skipped in
        options.skipped.chunks(1).filter(|skipped| !kinds.iter().any(|kind| engine::is_listed(skipped, kind)))
    {
        reader.note(format!("--skip {} matches nothing", skipped[0]));
    }
    kinds.retain(|kind| {
        library.lacks(kind) && !engine::is_listed(&options.skipped, kind) && !engine::is_listed(&options.rejected, kind)
    });
    // Piped input comes from the repository of the working directory.
    let piped = plan.paths.iter().filter(|path| path.as_os_str() == "-").filter_map(|_| git::root(Path::new(".")));
    library.schemas = plan.catalogue.load(&reader.allowed.around(&plan.paths).with(piped), kinds)?;
    library.check_spellings(
        bundles
            .iter()
            .flat_map(|bundle| bundle.documents.iter().map(|document| (kind_of(&document.value), bundle.is_deployed))),
    );
    if plan.renders {
        let all = bundles.iter().flat_map(|bundle| &bundle.documents);
        library.compare(all.map(|document| (&document.value, reader.name(document.origin))));
    }
    if !library.schemas.is_empty() {
        let limits = "A schema does not tell a kind's scope, and may lack its CEL rules or be of another release";
        reader.note(format!(
            "kinds checked by JSON schemas: {}. {limits}; a CRD given with --with is exact",
            library.schemas.len()
        ));
    }
    Ok(library)
}

/// The reading of the documents, now and before.
struct Gathering<'a> {
    plan: &'a Plan,
    options: &'a Options,
    reader: &'a mut Reader,
    variables: Variables,
    deliveries: Deliveries,
    /// What could not be read or rendered.
    problems: Vec<Outcome>,
    /// Present once a tree has been rendered.
    charts: Option<RemoteCharts>,
    /// What every cluster has, for the charts.
    context: Vec<Value>,
}

impl Gathering<'_> {
    /// Renders the operands.
    fn units(&mut self) -> Result<Vec<Bundle>, CheckError> {
        let paths = &self.plan.paths;
        self.reader.alias(canonical(Path::new("."))?, String::new());
        let mut all = Vec::new();
        for path in paths {
            if !canonical(path)?.is_dir() {
                return Err(CheckError(format!("--render takes directories, but {} is a file", path.display())));
            }
            let (bundles, problems) = self.rendered(path, path, &self.plan.settings.units)?;
            if bundles.is_empty() && problems.is_empty() {
                return Err(InputError::Empty(path.display().to_string()).into());
            }
            self.reader.clusters.extend(bundles.iter().map(Bundle::membership));
            all.extend(bundles.into_iter().filter(|bundle| !bundle.documents.is_empty()));
            self.problems.extend(problems);
        }
        Ok(all)
    }

    /// Makes one bundle of documents. They have variables if a flag gives some, or a Kustomization among them does.
    fn plain(&mut self, mut documents: Vec<Document>) -> Bundle {
        let substitutes = |Document { value, .. }: &Document| {
            render::is_kustomization(value) && value.at(&["spec", "postBuild"]).is_some()
        };
        if !self.variables.is_empty() || self.plan.kubeconform.is_some() || documents.iter().any(substitutes) {
            for document in documents.iter_mut().filter(|document| self.reader.has_variables(document.origin)) {
                let unknown = variables::substitute(&mut document.value, &self.variables);
                self.deliveries.insert(document.origin, Delivery { unknown, ..Delivery::default() });
            }
        }
        Bundle { documents, ..Bundle::default() }
    }

    /// Renders a directory that stands for the operand `origin`.
    fn rendered(
        &mut self,
        directory: &Path,
        origin: &Path,
        units: &[ListedUnit],
    ) -> Result<(Vec<Bundle>, Vec<Outcome>), CheckError> {
        let (namespace, version, variables) = (&self.options.namespace, &self.plan.version, &self.variables);
        let boundary = self.reader.allowed.around(&[directory]).with(units.iter().flat_map(|unit| &unit.values));
        let charts =
            self.charts.take().map_or_else(|| RemoteCharts::new(&self.plan.catalogue, self.plan.pulls_charts), Ok);
        let charts = &*self
            .charts
            .insert(charts.map_err(|why| CheckError(format!("cannot create a temporary directory: {why}")))?);
        self.reader.alias(charts.directory().to_owned(), "chart:".to_owned());
        let boundary = boundary.with([charts.directory()]);
        let renderer = Renderer { boundary: &boundary, is_confined: !self.plan.trusts_renderers };
        let request = Request {
            directory: &canonical(directory)?,
            origin,
            units,
            namespace,
            version,
            variables,
            has_strict_leftovers: self.plan.has_strict_leftovers,
            renderer,
            charts,
            context: &self.context,
            assumes_post_build: self.plan.assumes_post_build,
        };
        let (mut bundles, problems) = render::render(self.reader, &request, &mut self.deliveries)?;
        bundles.iter_mut().for_each(|bundle| bundle.key = format!("{} {}", origin.display(), bundle.key));
        Ok((bundles, problems))
    }

    /// Returns what was applied before.
    fn earlier(&mut self) -> Result<Vec<Bundle>, CheckError> {
        let (plan, mut bundles, mut files) = (self.plan, Vec::new(), Vec::new());
        for against in &plan.against {
            let path = Path::new(against);
            match &plan.paths[..] {
                _ if against != "-" && !path.exists() => bundles.extend(self.revision(against)?),
                _ if git::is_ambiguous(against) => {
                    return Err(CheckError(format!(
                        "{against} is both a path and a git revision; write ./{against}, or the commit's ID"
                    )));
                }
                [only] if plan.renders && path.is_dir() => {
                    let mut rendered = self.counterpart(only, &canonical(only)?, &canonical(path)?)?;
                    earlier::keep_first(&mut rendered);
                    bundles.extend(rendered);
                }
                _ if plan.renders && path.is_dir() => {
                    return Err(CheckError::new("a directory can be compared with only one that is rendered"));
                }
                _ => files.push(path.to_owned()),
            }
        }
        let input = self.reader.read_manifests(&files).map(|counted| self.reader.load(counted))?;
        self.problems.extend(input.refused);
        bundles.push(self.plain(input.documents));
        Ok(bundles)
    }

    /// Reads the operands as they were in a git revision.
    fn revision(&mut self, revision: &str) -> Result<Vec<Bundle>, CheckError> {
        let neither =
            |why: &str| CheckError(format!("cannot read {revision}: it is neither a path nor a git revision ({why})"));
        let root = self
            .plan
            .paths
            .first()
            .and_then(|path| git::root(path))
            .ok_or_else(|| neither("the input is not in a repository"))?;
        let scratch = tempfile::tempdir().map_err(CheckError::new)?;
        let (tree, missing) =
            git::check_out(&root, revision, &canonical(scratch.path())?).map_err(|why| neither(&why))?;
        for submodule in missing {
            let is_read = |path: &PathBuf| path.canonicalize().is_ok_and(|path| submodule.starts_with(path));
            if self.plan.renders || self.plan.paths.iter().any(is_read) {
                let message = format!(
                    "not compared with {revision}: this submodule lacks its commit of that revision; fetch its history"
                );
                self.problems
                    .push(self.reader.about_file(&submodule, render::finding(Severity::Unchecked, "", message)));
            }
        }
        self.reader.alias(tree.clone(), format!("{revision}:"));
        let mut bundles = Vec::new();
        for path in &self.plan.paths {
            bundles.extend(self.counterpart(path, &root, &tree)?);
        }
        earlier::keep_first(&mut bundles);
        Ok(bundles)
    }

    /// Reads what corresponds to an operand below `root` in the earlier tree `other`.
    fn counterpart(&mut self, operand: &Path, root: &Path, other: &Path) -> Result<Vec<Bundle>, CheckError> {
        let boundary = self.reader.allowed.around(&[other]);
        let moved = |path: &PathBuf| {
            other.join(path.strip_prefix(root).ok()?).canonicalize().ok().filter(|moved| boundary.contains(moved))
        };
        let listed = &self.plan.settings.units;
        let units = listed.iter().filter_map(|unit| {
            Some(ListedUnit {
                path: moved(&unit.path)?,
                values: unit.values.iter().filter_map(moved).collect(),
                ..unit.clone()
            })
        });
        let Some(path) = moved(&canonical(operand)?) else { return Ok(Vec::new()) };
        let skipped = self.reader.skipped().len();
        let (bundles, problems) = if self.plan.renders {
            self.rendered(&path, operand, &units.collect::<Vec<_>>())?
        } else {
            let input = self.reader.read_manifests(&[path]).map(|counted| self.reader.load(counted))?;
            (vec![self.plain(input.documents)], input.refused)
        };
        self.reader.forget_skipped(skipped);
        // A change that repairs the earlier tree must pass.
        let invalid =
            problems.iter().filter(|problem| problem.verdict == Verdict::Invalid).map(|problem| problem.origin);
        let unrendered = bundles.iter().flat_map(|bundle| &bundle.documents).filter(|document| {
            document.findings.iter().any(|finding| finding.rule == Rule::Render && finding.severity == Severity::Error)
        });
        for origin in invalid.chain(unrendered.map(|document| document.origin)) {
            self.reader.note(format!("{} is invalid, so nothing was compared with it", self.reader.name(origin)));
        }
        Ok(bundles)
    }
}

fn canonical(path: &Path) -> Result<PathBuf, InputError> {
    path.canonicalize().map_err(|error| InputError::Path(path.display().to_string(), error))
}
