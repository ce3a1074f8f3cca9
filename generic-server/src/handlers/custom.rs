//! Routing for custom resources. Upstream resolves these routes per request and rejects requests differently than for
//! built-in resources.

use apimachinery::{
    go_text::quote,
    meta::{gvk::GroupResource, names, status::Status},
    request::{Verb, Verbs},
};
use registry::resource::SubresourceKind;

use super::patch::PatchType;
use crate::{
    request::Request,
    response::{Response, unknown_path},
    table::TableEntry,
};

/// Rejects unserved requests: like an unknown path if there is no such route, otherwise with an error.
pub(super) fn check_route(request: &Request, entry: &TableEntry) -> Result<Option<Response>, Status> {
    let (info, row) = (&request.info, &entry.row);
    let in_namespace = !info.namespace.is_empty();
    let anywhere = matches!(info.verb, Verb::List | Verb::Watch);
    if (in_namespace && !row.namespaced) || (row.namespaced && !in_namespace && !anywhere) {
        return Ok(Some(unknown_path(request)));
    }
    let resource = GroupResource::new(row.group.clone(), row.plural.clone());
    // A proxy takes every method, with any body.
    let is_proxy = row.subresource(&info.subresource).is_some_and(|sub| sub.kind == SubresourceKind::Proxy);
    let verbs = if info.subresource.is_empty() {
        if row.is_stored() { Verbs::STANDARD } else { row.verbs }
    } else {
        row.subresource(&info.subresource).ok_or_else(|| Status::not_found(&resource, &info.name))?.verbs
    };
    if !is_proxy && !verbs.contains(info.verb) {
        // Methods that map to no verb get an empty name.
        let verb = if info.verb == Verb::Other { String::new() } else { info.verb.to_string() };
        return Err(Status::method_not_supported(&resource, &verb));
    }
    if info.verb == Verb::Patch && !is_proxy {
        PatchType::read(request, row)?;
    }
    if matches!(info.verb, Verb::Update | Verb::Patch | Verb::Delete) && info.name.is_empty() {
        return Err(Status::bad_request("name must be provided"));
    }
    if let Some(problem) = names::path_segment_name(&info.name).first() {
        return Err(Status::bad_request(format!("Name parameter invalid: {}: {problem}", quote(&info.name))));
    }
    if row.strategy.versions().is_some() {
        check_namespace_segment(&info.namespace)?;
    }
    Ok(None)
}

/// Keeps a namespace such as `..` from a program's own functions, which may make a path of it.
pub(crate) fn check_namespace_segment(namespace: &str) -> Result<(), Status> {
    match names::path_segment_name(namespace).first() {
        Some(problem) => {
            Err(Status::bad_request(format!("Namespace parameter invalid: {}: {problem}", quote(namespace))))
        }
        None => Ok(()),
    }
}
