//! Finds the units of a tree, has them rendered, and groups them into clusters.
//!
//! A cluster begins with a unit that nothing else names. The units of the Flux Kustomizations in it join it, and those
//! of Argo CD Applications begin their own. What is left over after that begins further clusters.

mod application_set;
mod argo;
mod build;
mod chart_copy;
mod flux;
mod helm;
mod kustomize;
mod renderer;
mod tree;
mod unit;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use apimachinery::{Value, meta::Meta};
use registry::fields::flag;

use self::{
    build::{Builder, finding},
    tree::{Tree, below, parts},
    unit::{Method, Release, Unit, relative, text},
};
pub(crate) use self::{flux::is_kustomization, renderer::Renderer};
use crate::{
    document::{Deliveries, Delivery, Document},
    input::{InputError, Reader, SkipReason},
    kustomization::{self, Role},
    outcome::{Outcome, Severity},
    settings::ListedUnit,
    variables::{self, Variables},
};

/// The longest chain of Kustomizations and Applications that name each other.
const MAX_CHAIN: usize = 32;

/// What is rendered, and for which cluster.
pub(crate) struct Request<'a> {
    /// Canonical.
    pub(crate) directory: &'a Path,
    /// The directory in the work tree, if `directory` is of another revision.
    pub(crate) origin: &'a Path,
    /// The units, if they are not to be found.
    pub(crate) units: &'a [ListedUnit],
    pub(crate) namespace: &'a str,
    pub(crate) version: &'a str,
    pub(crate) variables: &'a Variables,
    pub(crate) renderer: Renderer<'a>,
}

/// The documents that go to one cluster.
#[derive(Default)]
pub(crate) struct Bundle {
    /// The same in every revision.
    pub(crate) key: String,
    pub(crate) namespace: Option<String>,
    pub(crate) documents: Vec<Document>,
}

/// Returns the bundles of a directory, and the outcomes of what could not be rendered.
pub(crate) fn render(
    reader: &mut Reader,
    request: &Request<'_>,
    deliveries: &mut Deliveries,
) -> Result<(Vec<Bundle>, Vec<Outcome>), InputError> {
    let mut tree = Tree::new(request.directory, request.origin, request.renderer.boundary.clone());
    tree.list(reader, request.directory)?;
    let substitutes = tree.of_kind("Kustomization").any(is_kustomization);
    let (has_mutator, may_inherit) =
        (flux::has_mutator(&tree), flux::patches_post_build(&tree) || request.directory != tree.root);
    let (clusters, used, begun) = Default::default();
    let mut walk = Walk {
        builder: Builder::new(reader, tree, request),
        request,
        substitutes,
        has_mutator,
        may_inherit,
        clusters,
        used,
        begun,
    };
    if request.units.is_empty() {
        walk.discover()?;
    } else {
        let units = request.units.iter().filter(|unit| unit.path.starts_with(request.directory));
        walk.follow(units.map(|unit| listed(&walk.builder.tree, unit)).collect())?;
    }
    let bundles =
        std::mem::take(&mut walk.clusters).into_iter().map(|cluster| walk.finish(cluster, deliveries)).collect();
    Ok((bundles, walk.builder.problems))
}

fn listed(tree: &Tree, ListedUnit { path, namespace, values }: &ListedUnit) -> Unit {
    let unit = if helm::is_chart(path) {
        Unit::new(path, Method::Helm(Release { files: values.clone(), ..Release::default() }))
    } else if kustomization::file_in(path).is_some() {
        Unit::overlay(path, Value::Null)
    } else {
        Unit::new(path, Method::Files(below(&tree.manifests, path).cloned().collect()))
    };
    Unit { namespace: namespace.clone(), ..unit }
}

#[derive(Default)]
struct Cluster {
    key: String,
    units: Vec<(Unit, Vec<Document>)>,
    /// The Flux Kustomizations that have been followed, by namespace and name.
    followed: HashSet<String>,
    /// Its ConfigMaps and Secrets.
    settings: Vec<Value>,
    /// Whether it begins with files that lie among kustomizations, none of which uses them.
    is_unused: bool,
}

struct Walk<'a> {
    builder: Builder<'a>,
    request: &'a Request<'a>,
    /// Whether the tree is Flux's, so that a unit may have variables although no Kustomization is known to name it.
    substitutes: bool,
    /// Whether admission may give any Kustomization a `postBuild`.
    has_mutator: bool,
    /// Whether a patch may give one to a Kustomization whose parent is not known.
    may_inherit: bool,
    clusters: Vec<Cluster>,
    /// The files and directories that have been rendered.
    used: HashSet<PathBuf>,
    /// The keys and recipes of the units that have begun a cluster.
    begun: HashSet<(String, String)>,
}

impl Walk<'_> {
    fn discover(&mut self) -> Result<(), InputError> {
        let (tree, boundary) = (&self.builder.tree, self.request.renderer.boundary);
        let files = tree.kustomizations.iter().filter_map(|directory| kustomization::file_in(directory));
        let named: HashMap<_, _> = files
            .flat_map(|file| kustomization::local_paths(boundary, &file))
            .map(|(role, path)| (path, role))
            .collect();
        let of_file = |file: &PathBuf| {
            tree.sources[file]
                .documents
                .iter()
                .map(|document| (file.clone(), document.value.clone()))
                .collect::<Vec<_>>()
        };
        let (mut deployed, mut roots) = (HashSet::new(), flux::instances(tree));
        roots.retain(|unit| unit.directory.starts_with(self.request.directory));
        for (file, object) in tree.manifests.iter().flat_map(of_file).collect::<Vec<_>>() {
            for unit in self.units_of(&object, &file)?.into_iter().flatten() {
                let parts = parts(boundary, &unit);
                // The first Kustomization of a cluster applies itself. One without a path may get it from a patch.
                if !is_kustomization(&object) || object.at(&["spec", "path"]).is_some() {
                    roots.extend(parts.contains_key(&file).then_some(unit));
                    deployed.extend(parts.into_keys());
                }
            }
        }
        self.follow(roots)?;
        // A chart may hold Applications, which no file shows.
        let charts = below(&self.builder.tree.charts, self.request.directory);
        let units = charts
            .flat_map(|chart| helm::units(boundary, chart).into_iter().skip(usize::from(deployed.contains(chart))))
            .collect();
        self.follow(units)?;
        for taken in [deployed, HashSet::new()] {
            let is_free = |path: &PathBuf| !taken.contains(path) && !named.contains_key(path);
            self.follow(self.overlays(&is_free))?;
            self.follow(self.loose(&is_free))?;
        }
        // What is left of the resources is in unused components, or in units that need a remote source.
        let fragments = self.loose(&|path| named.get(path) == Some(&Role::Resource));
        self.follow(fragments.into_iter().map(|unit| Unit { is_fragment: true, ..unit }).collect())?;
        for file in
            below(&self.builder.tree.manifests, self.request.directory).filter(|file| !self.used.contains(*file))
        {
            self.builder.reader.skip(file, SkipReason::Unused);
        }
        Ok(())
    }

    /// Returns the kustomizations that can be built by themselves, and have not been.
    fn overlays(&self, is_free: &dyn Fn(&PathBuf) -> bool) -> Vec<Unit> {
        let all = below(&self.builder.tree.kustomizations, self.request.directory);
        let units =
            all.filter(|path| is_free(path) && !self.used.contains(*path)).map(|path| Unit::overlay(path, Value::Null));
        units
            .filter(|unit| {
                !kustomization::read(&self.builder.tree.boundary, &unit.file())
                    .is_ok_and(|content| text(&content, &["kind"]) == "Component")
            })
            .collect()
    }

    /// Returns the manifests that are left, by directory.
    fn loose(&self, is_free: &dyn Fn(&PathBuf) -> bool) -> Vec<Unit> {
        let Builder { tree, reader, .. } = &self.builder;
        // A repository also has templates, and the files of other tools in their own dialects.
        let is_meant = |refused: &Outcome| {
            let text = reader.text(refused.origin);
            text.is_empty() || !text.contains("{{") && (text.contains("apiVersion") || text.contains("kind:"))
        };
        let mut directories: BTreeMap<&Path, Vec<PathBuf>> = BTreeMap::new();
        for file in
            below(&tree.manifests, self.request.directory).filter(|file| is_free(file) && !self.used.contains(*file))
        {
            if tree.sources[file].refused.iter().all(is_meant) {
                directories.entry(file.parent().unwrap_or(file)).or_default().push(file.clone());
            }
        }
        directories.into_iter().map(|(directory, files)| Unit::new(directory, Method::Files(files))).collect()
    }

    /// Returns the units that an object names, or why they cannot be rendered.
    fn units_of(&mut self, object: &Value, file: &Path) -> Result<Vec<Result<Unit, String>>, InputError> {
        let Builder { tree, reader, .. } = &mut self.builder;
        let mut directories: Vec<_> =
            argo::sources(object).into_iter().map(|source| (Some(source), argo::directory(tree, source))).collect();
        directories.extend(is_kustomization(object).then(|| (None, flux::directory(tree, object, file))));
        let mut units = Vec::new();
        for (source, directory) in directories {
            if let Ok(directory) = &directory {
                tree.list(reader, directory)?;
            }
            units.push(directory.and_then(|directory| match source {
                Some(source) => argo::unit(tree, object, source, &directory),
                None => Ok(flux::unit(tree, object, &directory)),
            }));
        }
        for generated in application_set::applications(&self.builder.tree, object) {
            match generated {
                Ok(application) => units.extend(self.units_of(&application, file)?),
                Err(why) => units.push(Err(why)),
            }
        }
        Ok(units)
    }

    /// Begins a cluster with each unit, and renders all that they lead to.
    fn follow(&mut self, units: Vec<Unit>) -> Result<(), InputError> {
        let mut due: Vec<_> = units.into_iter().filter_map(|unit| self.begin(unit)).collect();
        for depth in 1..=MAX_CHAIN {
            self.builder.build(due.iter().map(|(_, unit)| unit))?;
            for (cluster, unit) in &due {
                let objects = self.builder.built[&unit.recipe()].iter().map(|(document, _)| &document.value);
                self.clusters[*cluster].settings.extend(
                    objects.filter(|object| matches!(text(object, &["kind"]), "ConfigMap" | "Secret")).cloned(),
                );
            }
            for (cluster, unit) in std::mem::take(&mut due) {
                due.extend(self.join(cluster, unit, depth < MAX_CHAIN)?);
            }
        }
        Ok(())
    }

    fn begin(&mut self, unit: Unit) -> Option<(usize, Unit)> {
        let tree = &self.builder.tree;
        let is_loose = matches!(unit.method, Method::Files(_)) && unit.owner.is_null();
        let is_unused = is_loose && unit.directory.ancestors().any(|parent| tree.kustomizations.contains(parent));
        let variant = if unit.owner.is_null() && matches!(unit.method, Method::Helm(_)) {
            relative(&unit.directory, &unit.file())
        } else {
            owner_name(&unit.owner)
        };
        let key =
            format!("{} {variant} {is_unused} {:?}", relative(self.request.directory, &unit.directory), unit.namespace);
        self.begun.insert((key.clone(), unit.recipe())).then(|| {
            self.clusters.push(Cluster {
                key,
                is_unused,
                followed: [owner_name(&unit.owner)].into(),
                ..Cluster::default()
            });
            (self.clusters.len() - 1, unit)
        })
    }

    /// Adds a rendered unit to its cluster, and returns the units that it names.
    fn join(&mut self, cluster: usize, unit: Unit, may_go_on: bool) -> Result<Vec<(usize, Unit)>, InputError> {
        let is_excused = self.builder.excused.contains(&unit.recipe());
        let is_left = |(path, role): &(PathBuf, Role)| is_excused && *role == Role::Resource && path.is_file();
        self.used.extend(
            parts(&self.builder.tree.boundary, &unit).into_iter().filter(|part| !is_left(part)).map(|(path, _)| path),
        );
        // A Kustomization that applies itself ends up as it is rendered, and may then render something else.
        let own = self.builder.built[&unit.recipe()]
            .iter()
            .map(|(document, _)| &document.value)
            .find(|object| is_kustomization(object) && owner_name(object) == owner_name(&unit.owner));
        if let Some(own) = own.filter(|own| may_go_on && **own != unit.owner) {
            return Ok(vec![(cluster, flux::unit(&self.builder.tree, own, &unit.directory))]);
        }
        let (name, variables) = (self.name(&unit), self.variables(&self.clusters[cluster], &unit));
        let (mut documents, mut next) = (Vec::new(), Vec::new());
        for (mut document, file) in self.builder.built[&unit.recipe()].clone() {
            document.origin = self.builder.reader.in_unit(document.origin, &name)?;
            let mut object = document.value.clone();
            let is_flux = is_kustomization(&object);
            if let Some(variables) = variables.as_ref().filter(|_| is_flux) {
                variables::substitute(&mut object, variables);
            }
            let named = if unit.is_fragment { Vec::new() } else { self.units_of(&object, &file)? };
            for named in named {
                match named.and_then(|named| {
                    may_go_on.then_some(named).ok_or_else(|| format!("it ends a chain of {MAX_CHAIN}"))
                }) {
                    Err(why) => {
                        document.findings.push(finding(Severity::Unchecked, "spec", format!("not rendered: {why}")))
                    }
                    Ok(named) if !is_flux || object.at(&["spec", "kubeConfig"]).is_some() => {
                        next.extend(self.begin(named))
                    }
                    Ok(named) => {
                        let named = Unit { is_orphan: unit.owner.is_null(), ..named };
                        next.extend(
                            self.clusters[cluster].followed.insert(owner_name(&object)).then_some((cluster, named)),
                        )
                    }
                }
            }
            documents.push(document);
        }
        self.clusters[cluster].units.push((unit, documents));
        Ok(next)
    }

    fn name(&self, unit: &Unit) -> Arc<str> {
        let directory = self.builder.reader.shown(&unit.directory);
        match &unit.method {
            _ if !unit.owner.is_null() => format!("{directory} of the {}", owner_name(&unit.owner)).into(),
            Method::Helm(release) if !release.files.is_empty() => {
                format!("{directory} with {}", relative(&unit.directory, &unit.file())).into()
            }
            _ => directory.into(),
        }
    }

    /// Returns the variables of a unit, if it is substituted.
    fn variables(&self, cluster: &Cluster, unit: &Unit) -> Option<Variables> {
        let is_given = !self.request.variables.is_empty();
        let is_assumed = if unit.owner.is_null() {
            is_given || self.substitutes && !matches!(unit.method, Method::Helm(_))
        } else {
            is_kustomization(&unit.owner) && (is_given || self.has_mutator || unit.is_orphan && self.may_inherit)
        };
        let mut variables =
            flux::variables(&self.builder.tree, &unit.owner, &cluster.settings).or(is_assumed.then(Variables::new))?;
        variables.extend(self.request.variables.clone());
        Some(variables)
    }

    fn finish(&self, mut cluster: Cluster, deliveries: &mut Deliveries) -> Bundle {
        let namespace = cluster.units.first().and_then(|(unit, _)| unit.namespace.clone());
        let mut bundle = Bundle { key: cluster.key.clone(), namespace, documents: Vec::new() };
        for (unit, documents) in std::mem::take(&mut cluster.units) {
            let (variables, is_forced) = (self.variables(&cluster, &unit), flag(&unit.owner, &["spec", "force"]));
            let mode = if unit.owner.is_null() && matches!(unit.method, Method::Helm(_)) {
                self.builder.helm()
            } else {
                unit.mode
            };
            for mut document in documents {
                let unknown = variables.as_ref().map(|variables| variables::substitute(&mut document.value, variables));
                flux::add_common_metadata(&unit.owner, &mut document.value);
                deliveries.insert(
                    document.origin,
                    Delivery {
                        mode,
                        is_forced,
                        is_unused: cluster.is_unused && unit.owner.is_null(),
                        is_fragment: unit.is_fragment,
                        lacks_values: false,
                        unknown: unknown.unwrap_or_default(),
                    },
                );
                bundle.documents.push(document);
            }
        }
        bundle
    }
}

fn owner_name(owner: &Value) -> String {
    let meta = Meta::of(owner);
    let slash = if meta.namespace().is_empty() { "" } else { "/" };
    format!("{} {}{slash}{}", text(owner, &["kind"]), meta.namespace(), meta.name())
}
