//! The unit of a Flux HelmRelease, as source-controller and helm-controller make it.

use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    fields::{flag, items, text},
    json,
    meta::Meta,
    object,
};

use super::{
    Request, flux,
    helm::is_chart,
    post_render::PostRenderers,
    release_values::{ReleaseValues, mark_stand_ins},
    remote_charts::RemoteChart,
    tree::Tree,
    unit::{Method, Release, Unit, Unrendered},
};
use crate::{
    catalogue::sha256,
    document::{ApplyMode, Delivery, UNKNOWN},
    outcome::Finding,
};

/// The longest name that Helm takes for a release.
const NAME_LENGTH: usize = 53;

/// The kinds that a HelmRelease refers to.
pub(super) const REFERRED: [&str; 6] =
    ["ConfigMap", "GitRepository", "HelmChart", "HelmRepository", "OCIRepository", "Secret"];

/// A cluster's objects of those kinds, by kind, namespace and name.
pub(super) type Referred = HashMap<[String; 3], Value>;

pub(super) fn is_release(object: &Value) -> bool {
    text(object, &["kind"]) == "HelmRelease" && text(object, &["apiVersion"]).starts_with("helm.toolkit.fluxcd.io/")
}

/// A HelmRelease as its cluster receives it.
pub(super) struct HelmRelease<'a> {
    pub(super) object: Value,
    /// The variables for which it has stand-ins.
    pub(super) unknown: BTreeSet<String>,
    pub(super) file: &'a Path,
    pub(super) tree: &'a Tree,
    pub(super) referred: &'a Referred,
}

pub(super) enum Chart {
    /// A directory or an archive.
    Local(PathBuf),
    Remote(RemoteChart),
}

pub(super) fn not_rendered(why: impl std::fmt::Display) -> Finding {
    Unrendered::Unknown(why.to_string()).finding()
}

fn refused(why: impl std::fmt::Display) -> Finding {
    Unrendered::Mistake(why.to_string()).finding()
}

fn given<'a>(object: &'a Value, path: &[&str]) -> Option<&'a str> {
    object.str_at(path).filter(|text| !text.is_empty())
}

impl HelmRelease<'_> {
    /// Returns the unit, and the findings about the values that it lacks.
    pub(super) fn unit(&self, request: &Request<'_>) -> Result<(Unit, Vec<Finding>), Finding> {
        let (spec, meta) = (self.object.get("spec").unwrap_or(&Value::Null), Meta::of(&self.object));
        let values = ReleaseValues::of(spec, |kind, name| {
            self.referred.get(&[kind, meta.namespace(), name].map(str::to_owned))
        })?;
        let (chart, options) = self.chart()?;
        let directory = match &chart {
            Chart::Local(path) if path.is_dir() => path.clone(),
            Chart::Local(archive) => request.charts.of_archive(archive).map_err(refused)?,
            Chart::Remote(remote) => {
                request.charts.get(request.renderer, remote).map_err(|why| Unrendered::from(why).finding())?
            }
        };
        let base = if matches!(chart, Chart::Local(_)) { &self.tree.root } else { &directory };
        let release = Release {
            name: Some(release_name(&self.object)),
            inline: Some(json::encode_text(&values.merged)),
            flags: [values.flags, flags(spec)].concat(),
            defaults: default_values(options, base)?,
            post_renderers: PostRenderers::of(spec),
            declared_in: Some(self.file.to_owned()),
            unknown: &self.unknown | &values.unknown,
            lacks_values: !values.missing.is_empty(),
            ..Release::default()
        };
        // The controllers that serve the beta versions have Helm 3.
        let is_applied = spec.at(&["install", "serverSideApply"]) != Some(&Value::Bool(false))
            && text(spec, &["upgrade", "serverSideApply"]) != "disabled"
            && !text(&self.object, &["apiVersion"]).contains("beta");
        let unit = Unit {
            namespace: Some(given(spec, &["targetNamespace"]).unwrap_or(meta.namespace()).to_owned()),
            mode: Some(if is_applied { ApplyMode::ServerSide("helm-controller") } else { ApplyMode::Helm }),
            owner: self.object.clone(),
            ..Unit::new(&directory, Method::Helm(release))
        };
        Ok((unit, values.missing))
    }

    /// Returns the chart, and the spec of its HelmChart, if it has one.
    pub(super) fn chart(&self) -> Result<(Chart, &Value), Finding> {
        let Some(reference) = self.object.at(&["spec", "chartRef"]).filter(|reference| !reference.is_null()) else {
            let spec = self.object.at(&["spec", "chart", "spec"]).ok_or_else(|| not_rendered("it names no chart"))?;
            return Ok((self.chart_of(&self.object, spec)?, spec));
        };
        let source = self.source(&self.object, reference)?;
        let spec = source.get("spec").unwrap_or(&Value::Null);
        match text(reference, &["kind"]) {
            "HelmChart" => Ok((self.chart_of(source, spec)?, spec)),
            "OCIRepository" if given(spec, &["ref", "semverFilter"]).is_some() => {
                Err(not_rendered("helm cannot apply the semverFilter of its OCIRepository"))
            }
            "OCIRepository" => {
                let version = ["digest", "semver", "tag"].iter().find_map(|field| given(spec, &["ref", field]));
                // A tag may be followed by its digest, and has `_` where a version has `+`.
                let version = version.and_then(|version| version.rsplit('@').next()).unwrap_or("latest");
                let chart = RemoteChart::in_registry(text(spec, &["url"]), &version.replace('_', "+"));
                Ok((Chart::Remote(chart.with_options(source)), &Value::Null))
            }
            kind => Err(not_rendered(format!("its chart comes from the kind {kind:?}"))),
        }
    }

    fn chart_of(&self, owner: &Value, spec: &Value) -> Result<Chart, Finding> {
        let (name, reference) = (text(spec, &["chart"]), spec.get("sourceRef").unwrap_or(&Value::Null));
        let source = self.source(owner, reference);
        if text(reference, &["kind"]) == "HelmRepository" {
            let source = source?;
            // A version such as 1.2 is a number once it has been substituted.
            let version = spec.get("version").filter(|version| version.as_f64().is_some()).map(json::encode_text);
            let version = version.as_deref().unwrap_or(text(spec, &["version"]));
            let chart = RemoteChart::new(text(source, &["spec", "url"]), name, version);
            return Ok(Chart::Remote(chart.with_options(source)));
        }
        let (tree, source) = (self.tree, source.unwrap_or(&Value::Null));
        let mut revisions = source.at(&["spec", "ref"]).and_then(Value::as_object).into_iter().flatten();
        let is_elsewhere = given(source, &["spec", "url"]).is_some_and(|url| tree.is_foreign(url))
            || revisions.any(|(_, revision)| !tree.is_current(text(revision, &[])));
        if is_elsewhere && text(reference, &["name"]) != "flux-system" {
            return Err(not_rendered(format!("the chart {name:?} is in another repository or revision")));
        }
        let path = inside(&tree.root, name).filter(|path| tree.boundary.contains(path));
        path.filter(|path| is_chart(path) || path.is_file()).map(Chart::Local).ok_or_else(|| {
            let is_certain =
                flux::is_this_tree(tree, &object! { "spec" => spec.clone() }, std::slice::from_ref(source), name)
                    && tree.would_have(&tree.root.join(name.trim_start_matches('/')));
            Unrendered::new(is_certain, format!("the chart {name:?} is not in this repository")).finding()
        })
    }

    /// Finds a source in the cluster, or else in the tree if all of that name agree.
    fn source(&self, owner: &Value, reference: &Value) -> Result<&Value, Finding> {
        let (kind, name) = (text(reference, &["kind"]), text(reference, &["name"]));
        let namespace = given(reference, &["namespace"]).unwrap_or(Meta::of(owner).namespace());
        let written = self.tree.named(kind, name);
        let agreed =
            || written.first().filter(|first| written.iter().all(|other| other.get("spec") == first.get("spec")));
        let found = self.referred.get(&[kind, namespace, name].map(str::to_owned)).or_else(agreed);
        found.ok_or_else(|| not_rendered(format!("the {kind} {name:?} of its chart is not known")))
    }
}

/// Returns the canonical form of a path that exists below a directory.
fn inside(base: &Path, path: &str) -> Option<PathBuf> {
    base.join(path.trim_start_matches('/')).canonicalize().ok().filter(|path| path.starts_with(base))
}

/// Returns the files that take the place of the chart's own values.
fn default_values(options: &Value, base: &Path) -> Result<Vec<PathBuf>, Finding> {
    let listed = items(options, &["valuesFiles"]).iter().filter_map(Value::as_str);
    let written: Vec<_> = given(options, &["valuesFile"]).into_iter().chain(listed).collect();
    let mut files = Vec::new();
    if matches!(written[..], ["values.yaml" | "./values.yaml"]) {
        return Ok(files);
    }
    let mut is_known = true;
    for path in written {
        match inside(base, path) {
            Some(file) => files.push(file),
            None if path.contains(UNKNOWN) => is_known = false,
            None if flag(options, &["ignoreMissingValuesFiles"]) => {}
            None => return Err(refused(format!("its source has no file of values {path:?}"))),
        }
    }
    if is_known { Ok(files) } else { Err(not_rendered("a path of its values is not known")) }
}

fn release_name(object: &Value) -> String {
    let name = match (given(object, &["spec", "releaseName"]), given(object, &["spec", "targetNamespace"])) {
        (Some(name), _) => name.to_owned(),
        (None, Some(target)) => format!("{target}-{}", Meta::of(object).name()),
        (None, None) => Meta::of(object).name().to_owned(),
    };
    if name.len() <= NAME_LENGTH { name } else { format!("{name:.40}-{:.12}", sha256(&name)) }
}

fn flags(spec: &Value) -> Vec<String> {
    let is_disabled = |field| flag(spec, &["install", field]);
    let flags = [
        ("--skip-tests", !flag(spec, &["test", "enable"])),
        ("--no-hooks", is_disabled("disableHooks")),
        ("--skip-schema-validation", is_disabled("disableSchemaValidation")),
        ("--include-crds=false", is_disabled("skipCRDs") || text(spec, &["install", "crds"]) == "Skip"),
    ];
    flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned()).collect()
}

/// Gives an object of a HelmRelease the labels that it is sent with, and notes what is not known of it.
pub(super) fn deliver(unit: &Unit, object: &mut Value, delivery: &mut Delivery) {
    let Some(release) = unit.release() else { return };
    if !is_release(&unit.owner) || object.get("metadata").and_then(Value::as_object).is_none() {
        return;
    }
    if object.at(&["metadata", "labels"]).is_none_or(|labels| labels.is_null() || labels.as_object().is_some()) {
        let owner = Meta::of(&unit.owner);
        object.set(&["metadata", "labels", "helm.toolkit.fluxcd.io/name"], owner.name());
        object.set(&["metadata", "labels", "helm.toolkit.fluxcd.io/namespace"], owner.namespace());
        if Meta::of(object).annotation("helm.sh/hook").is_none() {
            object.set(&["metadata", "labels", "app.kubernetes.io/managed-by"], "Helm");
        }
    }
    if !release.unknown.is_empty() && (mark_stand_ins(object) || release.lacks_values) {
        delivery.unknown.clone_from(&release.unknown);
    }
}
