//! Resolves a method and a path into a request info (upstream's RequestInfo).

use super::{Query, RequestInfo, Route, Verb};
use crate::{
    Str,
    meta::{
        FieldSelector, GvrRef, LabelSelector, names,
        selector::{Requirement, Term},
    },
};

/// Builds the request info from the method, the decoded path and the query.
pub fn resolve(method: &str, path: &str, query: &Query) -> RequestInfo {
    let mut info =
        RequestInfo { path: path.into(), method: Str::from(method.to_ascii_lowercase()), ..RequestInfo::default() };
    let trimmed = path.trim_matches('/');
    let mut parts = Vec::with_capacity(8); // up to a subresource of a namespaced object
    parts.extend(trimmed.split(['/']));
    // A path with a doubled slash at its start is not an API path, though RBAC sees it as one.
    let (prefix, group_parts) = match parts.first() {
        Some(&"api") => ("api", 1),
        Some(&"apis") => ("apis", 2),
        _ => return info,
    };
    if parts.len() < group_parts + 2 {
        return info;
    }
    info.is_resource = true;
    info.prefix = prefix.into();
    if prefix == "apis" {
        info.group = parts[1].into();
    }
    info.version = parts[group_parts].into();
    parts.drain(..=group_parts);
    info.verb = match method {
        "POST" => Verb::Create,
        "GET" | "HEAD" => Verb::Get,
        "PUT" => Verb::Update,
        "PATCH" => Verb::Patch,
        "DELETE" => Verb::Delete,
        _ => {
            info.method = Str::default(); // other methods have no verb name on a resource
            Verb::Other
        }
    };
    let mut deprecated_watch = false;
    // As in upstream, this applies to any method, although the routes serve only GET.
    if parts.first() == Some(&"watch") && parts.len() > 1 {
        deprecated_watch = true;
        parts.remove(0);
    }
    info.route = if path.starts_with("//") || parts[0].is_empty() { Route::Malformed } else { Route::Cluster };
    if parts[0] == "namespaces" {
        if parts.len() > 1 {
            info.namespace = parts[1].into();
        }
        if parts.len() > 2 && !matches!(parts[2], "status" | "finalize") {
            parts.drain(..2);
            if info.route == Route::Cluster {
                info.route = Route::Namespaced;
            }
        }
    }
    info.resource = parts[0].into();
    if let Some(name) = parts.get(1) {
        info.name = (*name).into();
    }
    if let Some(subresource) = parts.get(2) {
        info.subresource = (*subresource).into();
    }
    if parts.len() > 3 {
        info.rest = parts[3..].join("/").into();
    }
    if info.resource.is_empty() || (info.name.is_empty() && parts.len() > 2) {
        info.route = Route::Malformed;
    }
    if deprecated_watch {
        info.verb = Verb::Watch;
    } else if info.name.is_empty() && info.verb == Verb::Get {
        info.verb = if query.flag("watch") { Verb::Watch } else { Verb::List };
    } else if info.name.is_empty() && info.verb == Verb::Delete {
        info.verb = Verb::DeleteCollection;
    }
    // Selectors are not reliable on paths that begin with `watch`.
    if !deprecated_watch && matches!(info.verb, Verb::List | Verb::Watch | Verb::DeleteCollection) {
        if let Some(selector) = query.get("fieldSelector") {
            // As in upstream, only GET requests take the name from the selector.
            if info.verb != Verb::DeleteCollection {
                info.name = pinned_name(selector).unwrap_or_default();
            }
            info.field_selector = field_terms(selector);
        }
        info.label_selector = query.get("labelSelector").map(label_requirements).unwrap_or_default();
    }
    info
}

/// Builds the request info for a hypothetical request, such as one in an authorization check.
pub fn resource_info(verb: &str, of: GvrRef<'_>) -> RequestInfo {
    RequestInfo {
        is_resource: true,
        verb: Verb::ALL.into_iter().find(|v| v.name() == verb).unwrap_or_default(),
        method: verb.into(),
        group: of.group.into(),
        version: of.version.into(),
        resource: of.resource.into(),
        ..RequestInfo::default()
    }
}

/// Returns the name that a field selector pins, if any, so that authorization by resource name applies to the
/// collection.
fn pinned_name(selector: &str) -> Option<Str> {
    let selector = FieldSelector::parse(selector).ok()?;
    let name = selector.requires_exact_match("metadata.name")?;
    (!name.is_empty() && names::path_segment_name(name).is_empty()).then(|| name.into())
}

/// Returns the terms of a field selector, or none if it does not parse, so authorizers never see a request as more
/// restricted than it is.
pub fn field_terms(selector: &str) -> Vec<Term> {
    FieldSelector::parse(selector).map(|selector| selector.terms().to_vec()).unwrap_or_default()
}

/// Returns the requirements of a label selector, or none if it does not parse.
pub fn label_requirements(selector: &str) -> Vec<Requirement> {
    LabelSelector::parse(selector).map(|selector| selector.requirements().to_vec()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(request: &str, expect: &str) {
        let (method, target) = request.split_once(' ').expect("a request line");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let info = resolve(method, path, &Query::parse(query));
        let got = if info.is_resource {
            format!(
                "{} g={} v={} ns={} r={} s={} n={} {:?}",
                info.verb_name(),
                info.group,
                info.version,
                info.namespace,
                info.resource,
                info.subresource,
                info.name,
                info.route
            )
        } else {
            format!("{} path", info.verb_name())
        };
        assert_eq!(got, expect, "{request}");
    }

    #[test]
    fn paths_resolve_as_upstreams_do() {
        check("GET /healthz", "get path");
        check("POST /api/v1", "post path");
        check("GET /apis/apps/v1", "get path");
        check("GET /api/v1/pods", "list g= v=v1 ns= r=pods s= n= Cluster");
        check("GET /api/v1/pods?watch=1", "watch g= v=v1 ns= r=pods s= n= Cluster");
        check("GET /api/v1/pods?watch=false", "list g= v=v1 ns= r=pods s= n= Cluster");
        check("GET /api/v1/watch/namespaces/a/pods", "watch g= v=v1 ns=a r=pods s= n= Namespaced");
        check("POST /api/v1/watch/namespaces/a/pods", "watch g= v=v1 ns=a r=pods s= n= Namespaced");
        check("GET /api/v1/namespaces/a", "get g= v=v1 ns=a r=namespaces s= n=a Cluster");
        check("PUT /api/v1/namespaces/a/finalize", "update g= v=v1 ns=a r=namespaces s=finalize n=a Cluster");
        check(
            "DELETE /apis/apps/v1/namespaces/a/deployments",
            "deletecollection g=apps v=v1 ns=a r=deployments s= n= Namespaced",
        );
        check(
            "PATCH /apis/apps/v1/namespaces/a/deployments/d/scale",
            "patch g=apps v=v1 ns=a r=deployments s=scale n=d Namespaced",
        );
        check("GET /api/v1/namespaces//pods/p", "get g= v=v1 ns= r=pods s= n=p Namespaced");
        check("GET /api/v1//namespaces/a/pods/p", "get g= v=v1 ns= r= s=a n=namespaces Malformed");
        check(
            "GET /api/v1/namespaces/a/pods?fieldSelector=metadata.name%3Dp,x=y",
            "list g= v=v1 ns=a r=pods s= n=p Namespaced",
        );
        check("GET /api/v1/watch/pods?fieldSelector=metadata.name%3Dp", "watch g= v=v1 ns= r=pods s= n= Cluster");
        check(
            "DELETE /api/v1/namespaces/a/pods?fieldSelector=metadata.name%3Dp",
            "deletecollection g= v=v1 ns=a r=pods s= n= Namespaced",
        );
        check("OPTIONS /api/v1/pods", " g= v=v1 ns= r=pods s= n= Cluster");
        check("GET /api/v1/namespaces/a/services/s/proxy/x/y", "get g= v=v1 ns=a r=services s=proxy n=s Namespaced");
    }

    #[test]
    fn a_query_keeps_what_decodes() {
        let q = Query::parse("a=1&b=%zz&c=x;y=2&a=2&d&e=x+y%21");
        assert_eq!(q.all("a").collect::<Vec<_>>(), ["1", "2"]);
        assert!(!q.has("b") && !q.has("c") && q.has("d"));
        assert_eq!(q.get("e"), Some("x y!"));
    }
}
