//! Converts between the query and path of a proxied request and the options object that admission sees.

use apimachinery::{Value, meta::go_url::escape_path, object, request::Query};
use generic_server::request::Request;

use super::target::with_query;

/// Builds an options object of the given kind from the request.
pub(super) fn document(kind: &str, request: &Request) -> Value {
    of(kind, &request.query, &request.info.path, &request.info.rest)
}

/// Returns the query that asks for these options of a stream.
pub(super) fn query(options: &Value) -> Query {
    let text = |value: &Value| match value {
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        value => value.as_str().unwrap_or_default().to_owned(),
    };
    let fields = options.as_object().into_iter().flatten();
    let pairs = fields.flat_map(|(key, value)| {
        value.as_array().unwrap_or(std::slice::from_ref(value)).iter().map(move |item| (key.as_str(), text(item)))
    });
    Query::parse(with_query("", pairs).trim_start_matches('?'))
}

/// Returns the escaped path that these options of a proxy ask for.
pub(super) fn path(options: &Value) -> String {
    let path = options.str_at(&["path"]).unwrap_or_default();
    let lead = if path.is_empty() || path.starts_with('/') { "" } else { "/" };
    format!("{lead}{}", escape_path(path.as_bytes()))
}

fn of(kind: &str, query: &Query, path: &str, rest: &str) -> Value {
    let mut document = object! { "kind" => kind, "apiVersion" => "v1" };
    let streams: &[&str] =
        if matches!(kind, "PodExecOptions" | "PodAttachOptions") { &["stdin", "stdout", "stderr", "tty"] } else { &[] };
    for flag in streams.iter().filter(|flag| query.flag(flag)) {
        document.set(&[flag], true);
    }
    if !streams.is_empty()
        && let Some(container) = query.get("container").filter(|name| !name.is_empty())
    {
        document.set(&["container"], container);
    }
    let mut list = |key: &str, items: Vec<Value>| {
        if !items.is_empty() {
            document.set(&[key], items);
        }
    };
    match kind {
        "PodExecOptions" => list("command", query.all("command").map(Value::from).collect()),
        "PodPortForwardOptions" => {
            let ports =
                query.all("ports").flat_map(|ports| ports.split(',')).filter_map(|port| port.parse::<i64>().ok());
            list("ports", ports.map(Value::from).collect());
        }
        "PodProxyOptions" | "ServiceProxyOptions" | "NodeProxyOptions" => {
            let slash = if path.ends_with('/') && !rest.ends_with('/') { "/" } else { "" };
            let lead = if rest.is_empty() || rest.starts_with('/') { "" } else { "/" };
            let below = format!("{lead}{rest}{slash}");
            if !below.is_empty() {
                document.set(&["path"], below);
            }
        }
        _ => {}
    }
    document
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    #[test]
    fn options_are_what_the_request_says() {
        let check = |kind: &str, query: &str, path: &str, rest: &str, expect: Value| {
            let mut found = of(kind, &Query::parse(query), path, rest);
            assert_eq!(of(kind, &super::query(&found), path, &super::path(&found)), found);
            found.remove_at(&["kind"]);
            found.remove_at(&["apiVersion"]);
            assert_eq!(found, expect, "{kind}");
        };
        check(
            "PodExecOptions",
            "command=ls&command=-l&container=c&stdout=true&stdin=false",
            "",
            "",
            object! { "stdout" => true, "container" => "c", "command" => array!["ls", "-l"] },
        );
        check("PodAttachOptions", "stdin=1&tty=true&command=x", "", "", object! { "stdin" => true, "tty" => true });
        check("PodPortForwardOptions", "ports=80&ports=81", "", "", object! { "ports" => array![80, 81] });
        let path = "/api/v1/namespaces/default/pods/q/proxy/a/b";
        check("PodProxyOptions", "x=1", path, "a/b", object! { "path" => "/a/b" });
        check("NodeProxyOptions", "", "/api/v1/nodes/n/proxy/", "", object! { "path" => "/" });
        check("NodeProxyOptions", "", "/api/v1/nodes/n/proxy", "", object! {});
    }
}
