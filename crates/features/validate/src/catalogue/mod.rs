//! Finds the JSON schemas of custom resources, at locations that are written as kubeconform's.

mod convert;
mod download;
mod references;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::{Value, codec::yaml, config::redact_urls, meta::GroupVersionKind};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

pub(crate) use self::{
    convert::{OPTIONAL_KEYWORDS, definition},
    download::{keep, sha256},
};
use self::{download::Downloader, references::References};
use crate::{
    boundary::{Boundary, LEADS_OUTSIDE},
    error::CheckError,
    kustomization::read_text,
    threads,
};

/// The layouts below a location that names no file: kubeconform's, and that of the public catalogue of CRDs.
const LAYOUTS: [&str; 2] = [
    "{{.NormalizedKubernetesVersion}}-standalone{{.StrictSuffix}}/{{.ResourceKind}}{{.KindSuffix}}.json",
    "{{.Group}}/{{.ResourceKind}}_{{.ResourceAPIVersion}}.json",
];

const CONCURRENT_DOWNLOADS: usize = 4;

pub(crate) type Schemas = BTreeMap<GroupVersionKind, Value>;

/// Where schemas are looked for.
#[derive(Clone, Debug, Default)]
pub struct Catalogue {
    /// Templates of paths and URLs, in order. `default` stands for the built-in kinds, which need no schema.
    pub locations: Vec<String>,
    /// The directory that keeps downloads.
    pub cache: Option<PathBuf>,
    /// Whether nothing is added to that directory.
    pub is_cache_read_only: bool,
    /// The Kubernetes version as the user wrote it, or nothing.
    pub version: String,
    /// Whether `StrictSuffix` is `-strict`.
    pub is_strict: bool,
    /// Whether any server's certificate is accepted.
    pub is_insecure: bool,
    /// The time for one request.
    pub timeout: Duration,
}

impl Catalogue {
    /// Checks the locations.
    ///
    /// # Errors
    /// A template is invalid, or a location without variables does not exist.
    pub fn verify(&self) -> Result<(), CheckError> {
        for location in self.locations.iter().filter(|location| *location != "default") {
            let place = self.expand(location, &GroupVersionKind::default())?;
            if place == *location && !is_url(location) && !Path::new(location).exists() {
                return Err(CheckError(format!("{location:?} does not exist")));
            }
        }
        Ok(())
    }

    /// Returns the path that a location has before its first variable, or `None` if it is not on this machine.
    pub fn local_part(location: &str) -> Option<&Path> {
        if location == "default" || is_url(location) {
            return None;
        }
        Some(match location.split_once("{{") {
            Some((start, _)) => file_path(start.trim_end_matches(|character| character != '/')),
            None => file_path(location),
        })
    }

    /// Returns the schemas that there are for these kinds. A catalogue within the boundary cannot lead out of it.
    pub(crate) fn load(
        &self,
        boundary: &Boundary,
        mut kinds: BTreeSet<GroupVersionKind>,
    ) -> Result<Schemas, CheckError> {
        // A document must not lead to other files or hosts.
        let is_word =
            |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        kinds.retain(|kind| kind.group.split('.').all(is_word) && is_word(&kind.version) && is_word(&kind.kind));
        if kinds.is_empty() || self.locations.is_empty() {
            return Ok(Schemas::new());
        }
        threads::block_on(async {
            let (downloader, mut schemas) = (Downloader::new(self, boundary), Schemas::new());
            let searches = stream::iter(&kinds).map(|kind| self.find(&downloader, kind));
            let found: Vec<_> = searches.buffered(CONCURRENT_DOWNLOADS).try_collect().await?;
            let mut references = References::default();
            for (kind, found) in kinds.iter().zip(found) {
                if let Some((place, schema)) = found {
                    schemas.insert(kind.clone(), references.bundle(&downloader, &place, schema).await?);
                }
            }
            Ok(schemas)
        })
    }

    /// Returns a kind's schema, and its place.
    async fn find(
        &self,
        downloader: &Downloader<'_>,
        kind: &GroupVersionKind,
    ) -> Result<Option<(String, Value)>, CheckError> {
        let templates =
            |location: &String| match location.to_lowercase().ends_with("json") || location.contains(".ResourceKind") {
                true => vec![location.clone()],
                false => LAYOUTS.map(|layout| format!("{}/{layout}", location.trim_end_matches('/'))).to_vec(),
            };
        for location in self.locations.iter().filter(|location| *location != "default") {
            let mut places = templates(location)
                .iter()
                .map(|template| self.expand(template, kind))
                .collect::<Result<Vec<_>, _>>()?;
            places.sort_by_key(|place| !downloader.has_cached(place));
            for place in places {
                if let Some(schema) = fetch(downloader, Self::local_part(location), &place).await? {
                    return Ok(Some((place, schema)));
                }
            }
        }
        Ok(None)
    }

    fn expand(&self, template: &str, kind: &GroupVersionKind) -> Result<String, CheckError> {
        let mut parts = template.split("{{");
        let mut place = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_once("}}").ok_or_else(|| CheckError::new("a {{ is not closed"))?;
            place += &match name.trim_matches([' ', '-']) {
                ".Group" => kind.group.to_string(),
                ".ResourceKind" => kind.kind.to_lowercase(),
                ".ResourceAPIVersion" => kind.version.to_string(),
                ".KindSuffix" => format!("-{}-{}", kind.group.split('.').next().unwrap_or_default(), kind.version),
                ".StrictSuffix" => if self.is_strict { "-strict" } else { "" }.to_owned(),
                ".NormalizedKubernetesVersion" if matches!(&*self.version, "" | "master") => "master".to_owned(),
                ".NormalizedKubernetesVersion" => format!("v{}", self.version.trim_start_matches('v')),
                other => {
                    let known = ".Group, .ResourceKind, .ResourceAPIVersion, .KindSuffix, .StrictSuffix";
                    return Err(CheckError(format!("{other:?} is not {known} or .NormalizedKubernetesVersion")));
                }
            };
            place += rest;
        }
        // It was permitted as a path, and the references of a URL are downloaded.
        if is_url(&place) && !is_url(template) {
            return Err(CheckError(format!("{template:?} is a path, but its variables make it a URL")));
        }
        Ok(place)
    }
}

/// Gets a schema. `from` is the path that has led to it, or `None` for a URL.
async fn fetch(downloader: &Downloader<'_>, from: Option<&Path>, place: &str) -> Result<Option<Value>, CheckError> {
    let found = match from {
        None => downloader.get(place).await,
        Some(from) if downloader.boundary.is_crossed(from, file_path(place)) => Err(format!("it {LEADS_OUTSIDE}")),
        Some(_) => read(file_path(place)),
    };
    found.map_err(|why| CheckError(redact_urls(&format!("cannot use the schema {place} ({why})"))))
}

fn file_path(place: &str) -> &Path {
    Path::new(place.trim_start_matches("file://"))
}

pub(crate) fn is_url(place: &str) -> bool {
    place.starts_with("http://") || place.starts_with("https://")
}

fn read(path: &Path) -> Result<Option<Value>, String> {
    path.try_exists().map_err(|error| error.to_string())?.then(|| parse(read_text(path)?.as_bytes())).transpose()
}

fn parse(text: &[u8]) -> Result<Value, String> {
    let schema = match text.trim_ascii_start().first() {
        Some(b'{' | b'/' | b'<') => {
            apimachinery::json::decode(text).map_err(|error| format!("invalid JSON: {error}"))?
        }
        _ => yaml::decode_first(text).map_err(|error| error.to_string())?.value,
    };
    let has_keyword = [
        "type",
        "properties",
        "$ref",
        "$schema",
        "$defs",
        "definitions",
        "components",
        "enum",
        "allOf",
        "anyOf",
        "oneOf",
        "required",
        "description",
        "x-kubernetes-preserve-unknown-fields",
    ]
    .iter()
    .any(|key| schema.get(key).is_some());
    if has_keyword || schema == Value::object() { Ok(schema) } else { Err("it is not a JSON schema".to_owned()) }
}
