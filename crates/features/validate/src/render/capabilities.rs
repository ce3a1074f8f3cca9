//! The APIs in a chart's `Capabilities`, each as `group/version` or `group/version/Kind`.

use std::collections::BTreeSet;

use apimachinery::{
    Value,
    codec::yaml,
    fields::{items, text},
};
use registry::features::Versions;

pub(super) type Apis = BTreeSet<String>;

/// Returns the stable APIs of a version such as `1.36.0`. Without a cluster, Helm knows no kinds, and not the aggregator.
pub(super) fn built_in(version: &str) -> Apis {
    let minor = version.split('.').nth(1).and_then(|minor| minor.parse().ok());
    let rows = kube_core::resources_of(minor.map(Versions::emulating).unwrap_or_default().binary());
    let stable = rows.iter().filter(|row| !row.version.contains("alpha") && !row.version.contains("beta"));
    let others = [
        "apiregistration.k8s.io/v1",
        "apiregistration.k8s.io/v1/APIService",
        "apiextensions.k8s.io/v1/CustomResourceDefinition",
    ];
    stable.map(|row| format!("{}/{}", row.api_version(), row.kind)).chain(others.map(str::to_owned)).collect()
}

/// Returns the APIs that the CRDs and APIServices among some objects add.
pub(super) fn defined_apis<'a>(objects: impl Iterator<Item = &'a Value>) -> Apis {
    let mut apis = Apis::new();
    for object in objects {
        let group = text(object, &["spec", "group"]);
        match text(object, &["kind"]) {
            "APIService" => apis.extend([format!("{group}/{}", text(object, &["spec", "version"]))]),
            "CustomResourceDefinition" => {
                for version in items(object, &["spec", "versions"]) {
                    if version.get("served") == Some(&Value::Bool(true)) {
                        let api = format!("{group}/{}", text(version, &["name"]));
                        apis.extend([format!("{api}/{}", text(object, &["spec", "names", "kind"])), api]);
                    }
                }
            }
            _ => {}
        }
    }
    apis.retain(|api| may_be_custom(api));
    apis
}

/// Returns those that Helm's output adds.
pub(super) fn defined_in(printed: &str) -> Apis {
    let documents = printed
        .split("\n---\n")
        .filter(|text| text.contains("CustomResourceDefinition") || text.contains("APIService"));
    let decoded = documents.filter_map(|text| yaml::decode_first(text.as_bytes()).ok());
    decoded.flat_map(|decoded| defined_apis([&decoded.value].into_iter())).collect()
}

/// Returns the APIs that a template names where it asks for capabilities.
pub(super) fn asked_in(template: &str) -> impl Iterator<Item = String> {
    let lines = template.lines().filter(|line| line.contains("APIVersions") || line.contains("apiVersions"));
    lines.flat_map(|line| line.split(['"', '`'])).filter(|word| may_be_custom(word)).map(str::to_owned)
}

pub(super) fn group(api: &str) -> &str {
    api.split_once('/').map_or("", |(group, _)| group)
}

fn may_be_custom(api: &str) -> bool {
    group(api).contains('.')
        && api.len() < 512
        && api.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-./".contains(&byte))
}
