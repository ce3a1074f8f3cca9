//! Finds the units of a tree, has them rendered, and groups them into clusters.
//!
//! The walk begins with entries: units that nothing else names. The units of their deployers, which are Flux
//! Kustomizations and Argo CD Applications, join the clusters of their destinations.

mod application_set;
mod argo;
mod argo_options;
mod build;
mod capabilities;
mod chart_copy;
mod chart_probe;
mod cluster;
mod cluster_apis;
mod destinations;
mod discover;
mod excuse;
mod flux;
mod flux_clusters;
mod glob;
mod helm;
mod helm_release;
mod kustomize;
mod links;
mod post_render;
mod release_values;
mod releases;
mod remote_charts;
mod renderer;
mod source_ignore;
mod standing;
mod tree;
mod unit;
mod values;
mod values_schema;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use apimachinery::{
    Value,
    fields::{flag, text},
    meta::Meta,
};

use self::{
    build::Builder,
    cluster::{Address, Cluster},
    cluster_apis::ClusterApis,
    destinations::Destinations,
    releases::Waiting,
    standing::{Entry, Standing, possible_paths},
    tree::{Tree, below, parts},
    unit::{Method, Release, Unit, Unrendered, relative},
};
pub(crate) use self::{build::finding, flux::is_kustomization, remote_charts::RemoteCharts, renderer::Renderer};
use crate::{
    document::{Deliveries, Delivery, Document},
    input::{InputError, Reader},
    kustomization::{self, Role},
    outcome::{Membership, Origin, Outcome},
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
    /// Whether what no cluster receives is judged as if one did.
    pub(crate) has_strict_leftovers: bool,
    pub(crate) renderer: Renderer<'a>,
    pub(crate) charts: &'a RemoteCharts,
    /// What every cluster has.
    pub(crate) context: &'a [Value],
    /// Whether something outside the tree gives every Kustomization a `postBuild`.
    pub(crate) assumes_post_build: bool,
}

/// The documents that go to one cluster.
#[derive(Default)]
pub(crate) struct Bundle {
    /// The same in every revision, unless its entry moves.
    pub(crate) key: String,
    /// What reports call it.
    pub(crate) name: String,
    /// If not, it is a leftover.
    pub(crate) is_deployed: bool,
    /// Where its deployers send it, if it has any.
    pub(crate) destination: Option<String>,
    pub(crate) namespace: Option<String>,
    pub(crate) documents: Vec<Document>,
    /// The number of its units.
    pub(crate) units: usize,
    /// What could not be rendered or read for it.
    pub(crate) problems: BTreeSet<Origin>,
}

impl Bundle {
    pub(crate) fn membership(&self) -> Membership {
        let origins = self.documents.iter().map(|document| document.origin).chain(self.problems.clone()).collect();
        Membership { name: self.name.clone(), is_deployed: self.is_deployed, units: self.units, origins }
    }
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
    let (has_mutator, may_inherit) = (
        request.assumes_post_build || flux::mutators(&tree).next().is_some(),
        flux::patches_field(&tree, "postBuild") || request.directory != tree.root,
    );
    let may_inherit_namespace = flux::patches_field(&tree, "targetNamespace") || request.directory != tree.root;
    let mut destinations = Destinations::default();
    destinations.note(tree.of_kind("Secret").chain(request.context));
    let (entries, clusters, addresses, used, begun) = Default::default();
    let mut walk = Walk {
        builder: Builder::new(reader, tree, request),
        request,
        substitutes,
        has_mutator,
        may_inherit,
        may_inherit_namespace,
        destinations,
        apis: ClusterApis::default(),
        entries,
        clusters,
        addresses,
        used,
        begun,
        waiting: Vec::new(),
        unresolved: Vec::new(),
    };
    if request.units.is_empty() {
        walk.discover()?;
    } else {
        let units = request.units.iter().filter(|unit| unit.path.starts_with(request.directory));
        walk.follow(units.map(|unit| listed(&walk.builder.tree, unit)).collect())?;
    }
    Ok(walk.conclude(deliveries))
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

struct Walk<'a> {
    builder: Builder<'a>,
    request: &'a Request<'a>,
    /// Whether the tree is Flux's, so that a unit may have variables although no Kustomization is known to name it.
    substitutes: bool,
    /// Whether admission may give any Kustomization a `postBuild`.
    has_mutator: bool,
    /// Whether a patch may give one to a Kustomization whose parent is not known.
    may_inherit: bool,
    /// The same for a `targetNamespace`.
    may_inherit_namespace: bool,
    destinations: Destinations,
    apis: ClusterApis,
    entries: Vec<Entry>,
    clusters: Vec<Cluster>,
    /// The index of each cluster.
    addresses: HashMap<Address, usize>,
    /// The files and directories that have been rendered.
    used: HashSet<PathBuf>,
    /// The owners and recipes of the entries.
    begun: HashSet<(String, String)>,
    waiting: Vec<Waiting>,
    /// The Kustomizations whose paths were not found, in sources that may not be this tree.
    unresolved: Vec<(Waiting, Value, Unrendered)>,
}

impl Walk<'_> {
    /// Returns the units that an object names, or why they cannot be rendered.
    fn units_of(
        &mut self,
        object: &Value,
        file: &Path,
        cluster: Option<usize>,
    ) -> Result<Vec<Result<Unit, Unrendered>>, InputError> {
        let applied = cluster.map_or(&[][..], |cluster| &self.clusters[cluster].sources);
        let Builder { tree, reader, .. } = &mut self.builder;
        let mut directories: Vec<_> = argo::sources(object)
            .into_iter()
            .map(|source| (Some(source), argo::directory(self.request, tree, object, source)))
            .collect();
        if is_kustomization(object) {
            directories.push((None, flux::directory(tree, object, applied, file)));
        }
        let (mut units, remote) = (Vec::new(), self.request.charts.directory());
        for (source, directory) in directories {
            if let Ok(directory) = &directory
                && !directory.starts_with(remote)
            {
                tree.list(reader, directory)?;
            }
            units.push(match (source, directory) {
                (_, Err(why)) => Err(why),
                (Some(source), Ok(directory)) => argo::unit((tree, reader), object, source, &directory)?,
                (None, Ok(directory)) => Ok(flux::unit((tree, reader), object, applied, &directory)?),
            });
        }
        for unit in units.iter_mut().flatten().filter(|unit| unit.directory.starts_with(remote)) {
            if let Method::Helm(release) = &mut unit.method {
                release.declared_in = Some(file.to_owned());
            }
        }
        for generated in application_set::applications(&self.builder.tree, object) {
            match generated {
                Ok(application) => units.extend(self.units_of(&application, file, cluster)?),
                Err(why) => units.push(Err(why)),
            }
        }
        Ok(units)
    }

    /// Makes an entry of each unit, and renders all that they lead to.
    fn follow(&mut self, units: Vec<Unit>) -> Result<(), InputError> {
        let mut due: Vec<_> = units.into_iter().filter_map(|unit| self.begin(unit)).collect();
        for depth in 1..=MAX_CHAIN {
            self.build(
                due.iter_mut().map(|(cluster, unit)| (self.clusters[*cluster].address.clone(), unit)).collect(),
            )?;
            for (cluster, unit) in &due {
                let objects = self.builder.built[&unit.recipe()].iter().map(|(document, _)| &document.value);
                self.destinations.note(objects.clone());
                self.clusters[*cluster].settings.extend(
                    objects.filter(|object| matches!(text(object, &["kind"]), "ConfigMap" | "Secret")).cloned(),
                );
            }
            due.iter().for_each(|(cluster, unit)| self.note_sources(*cluster, unit));
            for (cluster, unit) in std::mem::take(&mut due) {
                due.extend(self.join(cluster, unit, depth < MAX_CHAIN)?);
            }
            if due.is_empty() {
                due = self.render_releases(depth)?;
            }
        }
        self.report_unresolved();
        Ok(())
    }

    fn begin(&mut self, unit: Unit) -> Option<(usize, Unit)> {
        if !self.begun.insert((owner_name(&unit.owner), unit.recipe())) {
            return None;
        }
        let above = self.builder.tree.kustomization_above(&unit.directory);
        let is_disabled = unit.is_loose() && !unit.is_fragment && above.is_some_and(|above| self.used.contains(above));
        self.entries.push(Entry::new(unit.clone(), is_disabled));
        self.send(Address { entry: self.entries.len() - 1, ..Address::default() }, unit)
    }

    /// Returns where a unit goes whose deployer is at an address.
    fn address(&mut self, mut address: Address, unit: &Unit) -> Address {
        if let Some(destination) = self.destinations.of(&unit.owner).or_else(|| flux::destination(&unit.owner)) {
            address.destination = destination;
        }
        address
    }

    /// Finds the cluster of a unit whose deployer is at an address. Returns `None` if that has the unit already.
    fn send(&mut self, address: Address, unit: Unit) -> Option<(usize, Unit)> {
        let address = self.address(address, &unit);
        let index = *self.addresses.entry(address.clone()).or_insert(self.clusters.len());
        if index == self.clusters.len() {
            self.clusters.push(Cluster { address, ..Cluster::default() });
        }
        // An Application may have several sources.
        let source = if is_kustomization(&unit.owner) { String::new() } else { unit.recipe() };
        self.clusters[index].followed.insert(owner_name(&unit.owner) + &source).then_some((index, unit))
    }

    /// Adds a rendered unit to its cluster, and returns the units that it names.
    fn join(&mut self, cluster: usize, unit: Unit, may_go_on: bool) -> Result<Vec<(usize, Unit)>, InputError> {
        self.note_parts(cluster, &unit);
        let Builder { tree, reader, built, .. } = &mut self.builder;
        // A Kustomization that applies itself ends up as it is rendered, and may then render something else.
        let own = built[&unit.recipe()]
            .iter()
            .map(|(document, _)| &document.value)
            .find(|object| is_kustomization(object) && owner_name(object) == owner_name(&unit.owner));
        if let Some(own) = own.filter(|_| may_go_on) {
            let renewed = flux::unit((tree, reader), own, &self.clusters[cluster].sources, &unit.directory)?;
            if *own != unit.owner || renewed.recipe() != unit.recipe() {
                return Ok(vec![(cluster, renewed)]);
            }
        }
        let (name, variables) = (self.name(&unit), self.variables(&self.clusters[cluster], &unit));
        let (mut documents, mut next) = (Vec::new(), Vec::new());
        for (mut document, file) in self.builder.built[&unit.recipe()].clone() {
            document.origin = self.builder.reader.in_unit(document.origin, &name)?;
            let (mut object, mut address) = (document.value.clone(), self.clusters[cluster].address.clone());
            if let Some(variables) = variables.as_ref().filter(|_| is_deployer(&object)) {
                variables::substitute(&mut object, variables);
            }
            if unit.is_loose() && !is_kustomization(&object) {
                address.root = format!("{} in {}", owner_name(&object), relative(&unit.directory, &file));
            }
            let mut named = if !is_deployer(&object) || unit.is_fragment || unit.skips(&object) {
                Vec::new()
            } else if may_go_on {
                self.units_of(&object, &file, Some(cluster))?
            } else {
                vec![Err(Unrendered::Unknown(format!("it ends a chain of {MAX_CHAIN}")))]
            };
            self.entries[address.entry].note(&self.builder.tree, &object, &named);
            if !named.is_empty() && values::prints_unset(&self.builder.tree, &unit, &file) {
                named = named.into_iter().map(Unrendered::without_values).collect();
            }
            let place = Waiting { cluster, unit: self.clusters[cluster].units.len(), document: documents.len(), file };
            for named in named {
                match named {
                    Ok(named) => {
                        let named = Unit { is_orphan: unit.owner.is_null(), ..named };
                        let Some((to, named)) = self.send(address.clone(), named) else { continue };
                        if let Some(value) = argo::managed_namespace(&named.owner) {
                            let origin = self.builder.reader.in_unit(document.origin, &name)?;
                            self.clusters[to].namespaces.push(Document { value, origin, findings: Vec::new() });
                        }
                        next.push((to, named));
                    }
                    Err(why @ Unrendered::Unknown(_)) if is_kustomization(&object) && unit.release().is_none() => {
                        self.unresolved.push((place.clone(), object.clone(), why))
                    }
                    Err(why) => document.findings.push(why.finding()),
                }
            }
            if helm_release::is_release(&object) && !unit.skips(&object) {
                self.waiting.push(place);
            }
            documents.push(document);
        }
        self.clusters[cluster].units.push((unit, documents));
        Ok(next)
    }

    /// Notes the files that a rendered unit uses, and those that it would lead to if it has failed.
    fn note_parts(&mut self, cluster: usize, unit: &Unit) {
        let (tree, entry) = (&self.builder.tree, &mut self.entries[self.clusters[cluster].address.entry]);
        let is_excused = self.builder.excused.contains(&unit.recipe());
        let has_failed = self.builder.built[&unit.recipe()].is_empty();
        for (path, role) in parts(&tree.boundary, unit) {
            if has_failed && let Some(input) = tree.sources.get(&path) {
                for Document { value, .. } in &input.documents {
                    entry.note(tree, value, &[]);
                    entry.possible.extend(possible_paths(tree, value));
                }
            }
            if !unit.owner.is_null() {
                entry.received.insert(path.clone());
            }
            if is_excused && role == Role::Resource && path.is_file() {
                entry.possible.extend(path.parent().map(|directory| relative(&tree.root, directory)));
            } else {
                self.used.insert(path);
            }
        }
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
            is_kustomization(&unit.owner)
                && (is_given || self.has_mutator && !cluster.lacks_mutator || unit.is_orphan && self.may_inherit)
        };
        let mut variables =
            flux::variables(&self.builder.tree, &unit.owner, &cluster.settings).or(is_assumed.then(Variables::new))?;
        variables.extend(self.request.variables.clone());
        Some(variables)
    }

    /// Returns the bundles, and the problems of their units.
    fn conclude(mut self, deliveries: &mut Deliveries) -> (Vec<Bundle>, Vec<Outcome>) {
        self.locate_mutators();
        let (standings, mut clusters) = (self.standings(), std::mem::take(&mut self.clusters));
        clusters.retain(|cluster| standings[cluster.address.entry] != Standing::Superseded);
        let mut is_deployed: HashMap<_, bool> = HashMap::new();
        for cluster in &mut clusters {
            cluster.is_deployed = standings[cluster.address.entry] == Standing::Deployed;
            for origin in cluster.units.iter().filter_map(|(unit, _)| self.builder.blamed.get(&unit.recipe())).flatten()
            {
                *is_deployed.entry(*origin).or_default() |= cluster.is_deployed;
            }
        }
        self.builder.problems.retain(|problem| is_deployed.contains_key(&problem.origin));
        for (origin, is_deployed) in is_deployed {
            deliveries.insert(origin, Delivery { is_leftover: !is_deployed, ..Delivery::default() });
        }
        let clusters = cluster::merged(clusters, &self.entries);
        (clusters.into_iter().map(|cluster| self.finish(cluster, deliveries)).collect(), self.builder.problems)
    }

    /// Returns a cluster's bundle without its documents.
    fn bundle(&self, cluster: &Cluster) -> Bundle {
        let (Address { entry, root, destination }, is_deployed) = (&cluster.address, cluster.is_deployed);
        let unit = &self.entries[*entry].unit;
        let (mut name, variant) = match unit.method {
            _ if !unit.owner.is_null() => (self.builder.reader.shown(&unit.directory), owner_name(&unit.owner)),
            Method::Helm(_) => (self.name(unit).to_string(), relative(&unit.directory, &unit.file())),
            _ => (self.name(unit).to_string(), self.is_unused(unit).to_string()),
        };
        for (word, part) in [(" by the ", root), (" to ", destination)] {
            if !part.is_empty() {
                name.extend([word, part]);
            }
        }
        let directory = relative(self.request.directory, &unit.directory);
        let has_deployer = is_deployed && cluster.units.iter().any(|(unit, _)| is_deployer(&unit.owner));
        let problems = cluster.units.iter().filter_map(|(unit, _)| self.builder.blamed.get(&unit.recipe()));
        Bundle {
            key: format!("{directory} {variant} {root} {destination} {has_deployer} {:?}", unit.namespace),
            name,
            is_deployed,
            destination: has_deployer.then(|| destination.clone()),
            namespace: unit.namespace.clone(),
            documents: Vec::new(),
            units: cluster.units.len(),
            problems: problems.flatten().copied().collect(),
        }
    }

    /// Returns whether a unit's files lie among kustomizations, none of which uses them.
    fn is_unused(&self, unit: &Unit) -> bool {
        unit.is_loose() && self.builder.tree.kustomization_above(&unit.directory).is_some()
    }

    fn finish(&self, mut cluster: Cluster, deliveries: &mut Deliveries) -> Bundle {
        let (mut bundle, mut units) = (self.bundle(&cluster), std::mem::take(&mut cluster.units));
        for (unit, documents) in &mut units {
            let (variables, is_forced) = (self.variables(&cluster, unit), flag(&unit.owner, &["spec", "force"]));
            let mode = if unit.owner.is_null() && matches!(unit.method, Method::Helm(_)) {
                self.builder.helm()
            } else {
                unit.mode
            };
            let is_of_flux = is_kustomization(&unit.owner);
            let lacks_values = unit.release().is_some_and(|release| release.lacks_values)
                || self.builder.needs.get(&unit.recipe()).is_some_and(|needs| needs.lacks_defaults);
            for document in documents {
                if is_of_flux {
                    document.findings.extend(flux::check_name(&document.value));
                }
                let unknown = variables.as_ref().map(|variables| variables::substitute(&mut document.value, variables));
                flux::add_common_metadata(&unit.owner, &mut document.value);
                unit.place(&mut document.value);
                let mut delivery = Delivery {
                    mode,
                    is_forced,
                    is_unused: self.is_unused(unit),
                    is_fragment: unit.is_fragment,
                    is_leftover: !cluster.is_deployed || unit.skips(&document.value),
                    lacks_values,
                    needs_namespace: is_of_flux && !(unit.is_orphan && self.may_inherit_namespace),
                    unknown: unknown.unwrap_or_default(),
                };
                helm_release::deliver(unit, &mut document.value, &mut delivery);
                deliveries.insert(document.origin, delivery);
            }
        }
        for sources in units.chunk_by_mut(|(one, _), (other, _)| one.owner == other.owner) {
            if argo::is_application(&sources[0].0.owner) {
                argo::drop_repeated(sources);
            }
        }
        bundle.documents.extend(units.into_iter().flat_map(|(_, documents)| documents));
        // A manifest of a namespace takes the place of an Application's metadata for it.
        let namespaces = bundle.documents.iter().filter(|document| text(&document.value, &["kind"]) == "Namespace");
        let mut described: HashSet<_> =
            namespaces.map(|document| Meta::of(&document.value).name().to_owned()).collect();
        for document in cluster.namespaces {
            if described.insert(Meta::of(&document.value).name().to_owned()) {
                deliveries
                    .insert(document.origin, Delivery { is_leftover: !cluster.is_deployed, ..Delivery::default() });
                bundle.documents.push(document);
            }
        }
        bundle
    }
}

fn is_deployer(object: &Value) -> bool {
    is_kustomization(object) || argo::is_application(object) || application_set::is_set(object)
}

fn owner_name(owner: &Value) -> String {
    let meta = Meta::of(owner);
    let slash = if meta.namespace().is_empty() { "" } else { "/" };
    format!("{} {}{slash}{}", text(owner, &["kind"]), meta.namespace(), meta.name())
}
