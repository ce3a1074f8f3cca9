//! Decodes other servers' discovery documents. A value of the wrong type is an error, because it would keep clients
//! from decoding the discovery of all groups.

use std::sync::LazyLock;

use apimachinery::{
    Value,
    config::{built_in, field, list, named, object, pointer, root, string, text, texts},
    fields::items,
    schema::{Field, Schema},
};
use outbound::Reply;

/// Decodes the groups of an APIGroupDiscoveryList. Returns `None` for any other document.
pub(crate) fn groups(body: &[u8]) -> Result<Option<Vec<Value>>, String> {
    static SHAPE: LazyLock<Schema> = LazyLock::new(aggregated);
    let Some(reply) = Reply::parse(body).ok().filter(|reply| reply.kind() == "APIGroupDiscoveryList") else {
        return Ok(None);
    };
    let document = reply.decode(&SHAPE).map_err(|error| error.0)?;
    Ok(Some(items(&document, &["items"]).to_vec()))
}

/// Decodes the resources of an APIResourceList.
pub(crate) fn resources(body: &[u8]) -> Result<Vec<Value>, String> {
    let reply = Reply::parse(body).map_err(|error| error.0)?;
    if !matches!(reply.kind(), "" | "APIResourceList") {
        return Err(format!("the document's kind is {:?}, not APIResourceList", reply.kind()));
    }
    let list = reply.decode(&built_in("io.k8s.apimachinery.pkg.apis.meta.v1.APIResourceList"));
    Ok(items(&list.map_err(|error| error.0)?, &["resources"]).to_vec())
}

fn aggregated() -> Schema {
    let always = |field: Field| Field { keep: true, ..field };
    let kind = object("v1.GroupVersionKind", ["group", "version", "kind"].map(text).map(always));
    // Older clients dereference the kind without a check, so an absent one becomes empty.
    let response_kind = always(field("responseKind", kind.clone()));
    let verbs = always(texts("verbs"));
    let subresource = [always(text("subresource")), response_kind.clone(), list("acceptedTypes", kind), verbs.clone()];
    let resource = [
        always(text("resource")),
        response_kind,
        always(field("scope", named("v2.ResourceScope", string()))),
        always(text("singularResource")),
        verbs,
        texts("shortNames"),
        texts("categories"),
        list("subresources", object("v2.APISubresourceDiscovery", subresource)),
    ];
    let version = [
        text("version"),
        list("resources", object("v2.APIResourceDiscovery", resource)),
        field("freshness", named("v2.DiscoveryFreshness", string())),
    ];
    let group = [
        pointer("metadata", built_in("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")),
        list("versions", object("v2.APIVersionDiscovery", version)),
    ];
    root("v2.APIGroupDiscoveryList", [list("items", object("v2.APIGroupDiscovery", group))])
}
