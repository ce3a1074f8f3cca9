//! A container's environment variables.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use apimachinery::{
    Value,
    fields::{items, text},
};

use crate::{
    api::Api,
    service_links,
    workload::{Container, data},
};

pub(crate) type Variables = BTreeMap<String, String>;

/// A ConfigMap's `binaryData` gives no variables.
const MEMBERS: &[&str] = &["data"];

/// Returns the container's variables: those of Services, and over them those that it defines.
pub(crate) async fn variables(api: &Api, container: &Container) -> Result<Variables> {
    let mut all = service_links::variables(api, &container.pod).await;
    for source in items(&container.spec, &["envFrom"]) {
        for (member, resource) in [("configMapRef", "configmaps"), ("secretRef", "secrets")] {
            let Some(reference) = source.get(member) else { continue };
            for (key, value) in data(api, resource, reference, MEMBERS).await? {
                all.insert(format!("{}{key}", text(source, &["prefix"])), String::from_utf8_lossy(&value).into_owned());
            }
        }
    }
    for variable in items(&container.spec, &["env"]) {
        let name = text(variable, &["name"]);
        let value = match variable.get("valueFrom") {
            Some(source) => value_from(api, container, source).await.with_context(|| format!("the variable {name}"))?,
            None => Some(expand(text(variable, &["value"]), &all)),
        };
        all.extend(value.map(|value| (name.to_owned(), value)));
    }
    Ok(all)
}

/// Turns the container's variables into those that the program gets.
pub(crate) fn for_program(mut defined: Variables, container: &Container) -> Variables {
    let pod = &container.pod;
    let host = pod.str_at(&["spec", "hostname"]).unwrap_or(text(pod, &["metadata", "name"]));
    defined.entry("HOSTNAME".to_owned()).or_insert_with(|| host.to_owned());
    // These describe the image's files, and the program needs the developer's.
    defined.retain(|name, _| name != "PATH" && name != "HOME");
    defined
}

async fn value_from(api: &Api, container: &Container, source: &Value) -> Result<Option<String>> {
    for (member, resource) in [("configMapKeyRef", "configmaps"), ("secretKeyRef", "secrets")] {
        if let Some(reference) = source.get(member) {
            let value = data(api, resource, reference, MEMBERS).await?.remove(text(reference, &["key"]));
            return Ok(value.map(|value| String::from_utf8_lossy(&value).into_owned()));
        }
    }
    container.downward(api, source).await.map(Some)
}

/// Replaces `$(NAME)` as a kubelet does: `$$` is a dollar sign, and an unknown name stays as it is.
pub(crate) fn expand(mut rest: &str, variables: &Variables) -> String {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        if let Some((name, later)) = after.strip_prefix('(').and_then(|inner| inner.split_once(')')) {
            expanded.push_str(&variables.get(name).cloned().unwrap_or_else(|| format!("$({name})")));
            rest = later;
        } else {
            expanded.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    expanded + rest
}

/// Replaces `$(NAME)` in an argument, if the name is known. The argument may be a shell script, so all else stays as it
/// is: `$$`, the name after it, and the `$(` of a command, within which names are replaced too.
pub(crate) fn expand_argument(mut rest: &str, variables: &Variables) -> String {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        let reference = after.strip_prefix('(').and_then(|inner| inner.split_once(')'));
        let known = reference.and_then(|(name, later)| Some((variables.get(name)?.as_str(), later)));
        let (text, later) = known.or(after.strip_prefix('$').map(|later| ("$$", later))).unwrap_or(("$", after));
        expanded.push_str(text);
        rest = later;
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_change_only_in_known_names() {
        let variables = [("A", "one"), ("B", "$(A)"), ("EMPTY", "")].map(|(name, value)| (name.into(), value.into()));
        let variables = Variables::from(variables);
        for (argument, expect) in [
            ("--a=$(A)/$(A)$(EMPTY)", "--a=one/one"),
            ("$(B)", "$(A)"),
            ("$$$(A)", "$$one"),
            ("echo $(cat $(A)/x)", "echo $(cat one/x)"),
        ] {
            assert_eq!(expand_argument(argument, &variables), expect);
        }
        for argument in ["kill $$", "$$(A)", "$(C) $(a) $() $A ${A} $((1+2))", "$(A", "é$"] {
            assert_eq!(expand_argument(argument, &variables), argument);
        }
    }
}
