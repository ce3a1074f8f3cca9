//! Formats values as upstream prints its internal types, with their Go names.

use apimachinery::{
    Map, Value,
    meta::{BadValue, go_text},
};

/// Type definitions, one per line: the name, then the members in order. A member is its Go name, `=` and its API name
/// if that cannot be derived, and its kind: nothing (string), `#` (number), `!` (boolean), `~` (quantity), `*` (a
/// pointer to one of these), `@` (serialized as in the API), or a type name, with `*` for a pointer and `[]` for a
/// list. `&` precedes a type that has JSON names and omits what is unset.
const TYPES: &str = include_str!("internal.txt");
/// The definitions that later releases changed, newest first.
const REVISIONS: [(u32, &str); 2] = [(38, include_str!("internal-1.38.txt")), (37, include_str!("internal-1.37.txt"))];

/// Formats a value of the given type for an error.
pub(crate) fn shown(kind: &str, value: &Value) -> BadValue {
    let mut out = String::new();
    write(kind, value, &mut Compact, &mut out);
    BadValue::verbatim(out)
}

/// Pretty-prints a value of the given type, with one member per line and one space per level.
pub(crate) fn pretty(kind: &str, value: &Value) -> String {
    let mut out = String::new();
    write(kind, value, &mut Indented(0), &mut out);
    out
}

/// Pretty-prints a pod spec.
pub(super) fn pretty_spec(spec: &Value) -> String {
    pretty("PodSpec", &upstreams_spec(spec))
}

/// Formats a pod spec for an error.
pub(crate) fn shown_spec(spec: &Value) -> BadValue {
    shown("PodSpec", &upstreams_spec(spec))
}

/// Converts a pod spec to upstream's internal layout, which keeps some top-level fields in the security context.
fn upstreams_spec(spec: &Value) -> Value {
    let mut spec = spec.clone();
    for member in ["hostNetwork", "hostPID", "hostIPC", "shareProcessNamespace", "hostUsers"] {
        if let Some(value) = spec.get(member).cloned() {
            spec.set(&["securityContext", member], value);
        }
    }
    spec
}

/// Formats a template of the given spec type as upstream does: set metadata fields appear next to the spec, under their
/// API names.
pub(crate) fn shown_template(kind: &str, template: &Value) -> BadValue {
    let mut out = String::from("{");
    if write_metadata(template, &mut Compact, &mut out) {
        out.push(',');
    }
    let spec = template.get("spec").unwrap_or(&Value::Null);
    let spec = if kind == "PodSpec" { shown(kind, &upstreams_spec(spec)) } else { shown(kind, spec) };
    BadValue::verbatim(format!("{out}\"Spec\":{spec}}}"))
}

/// Pretty-prints an object with these spec and status types. Set metadata fields appear next to them.
pub(crate) fn pretty_object(spec: &str, status: &str, object: &Value) -> String {
    let (mut out, mut layout) = (String::new(), Indented(0));
    layout.open('{', &mut out);
    let mut first = !write_metadata(object, &mut layout, &mut out);
    for (name, key, kind) in [("Spec", "spec", spec), ("Status", "status", status)] {
        layout.item(std::mem::take(&mut first), &mut out);
        out.push_str(&go_text::quote(name));
        out.push_str(layout.after_key());
        write(kind, object.get(key).unwrap_or(&Value::Null), &mut layout, &mut out);
    }
    layout.close('}', &mut out);
    out
}

/// The output layout of members and items.
trait Layout {
    fn open(&mut self, bracket: char, out: &mut String);
    fn item(&mut self, first: bool, out: &mut String);
    fn close(&mut self, bracket: char, out: &mut String);
    fn after_key(&self) -> &'static str;
    fn plain(&self, value: &Value, out: &mut String);
}

struct Compact;

impl Layout for Compact {
    fn open(&mut self, bracket: char, out: &mut String) {
        out.push(bracket);
    }

    fn item(&mut self, first: bool, out: &mut String) {
        if !first {
            out.push(',');
        }
    }

    fn close(&mut self, bracket: char, out: &mut String) {
        out.push(bracket);
    }

    fn after_key(&self) -> &'static str {
        ":"
    }

    fn plain(&self, value: &Value, out: &mut String) {
        out.push_str(&apimachinery::json::encode_text(value));
    }
}

struct Indented(usize);

impl Indented {
    fn line(&self, out: &mut String) {
        out.push('\n');
        out.extend(std::iter::repeat_n(' ', self.0));
    }
}

impl Layout for Indented {
    fn open(&mut self, bracket: char, out: &mut String) {
        out.push(bracket);
        self.0 += 1;
    }

    fn item(&mut self, first: bool, out: &mut String) {
        if !first {
            out.push(',');
        }
        self.line(out);
    }

    fn close(&mut self, bracket: char, out: &mut String) {
        self.0 -= 1;
        self.line(out);
        out.push(bracket);
    }

    fn after_key(&self) -> &'static str {
        ": "
    }

    fn plain(&self, value: &Value, out: &mut String) {
        let mut layout = Indented(self.0);
        match value {
            Value::Array(items) if !items.is_empty() => {
                layout.open('[', out);
                for (i, item) in items.iter().enumerate() {
                    layout.item(i == 0, out);
                    layout.plain(item, out);
                }
                layout.close(']', out);
            }
            Value::Object(map) if !map.is_empty() => {
                layout.open('{', out);
                for (i, (key, item)) in map.iter().enumerate() {
                    layout.item(i == 0, out);
                    out.push_str(&apimachinery::json::encode_text(&Value::from(key)));
                    out.push_str(": ");
                    layout.plain(item, out);
                }
                layout.close('}', out);
            }
            plain => out.push_str(&apimachinery::json::encode_text(plain)),
        }
    }
}

fn write(kind: &str, value: &Value, layout: &mut impl Layout, out: &mut String) {
    if let Some(item) = kind.strip_prefix("[]") {
        return match value.as_array() {
            None => out.push_str("null"),
            Some([]) => out.push_str("[]"),
            Some(items) => {
                layout.open('[', out);
                for (i, value) in items.iter().enumerate() {
                    layout.item(i == 0, out);
                    write(item, value, layout, out);
                }
                layout.close(']', out);
            }
        };
    }
    let (pointer, kind) = kind.strip_prefix('*').map_or((false, kind), |kind| (true, kind));
    if value.is_null() && pointer {
        return out.push_str("null");
    }
    match kind {
        "" if value.is_null() => out.push_str("\"\""),
        "#" if value.is_null() => out.push('0'),
        "!" if value.is_null() => out.push_str("false"),
        "~" if value.is_null() => out.push_str("\"0\""),
        "" | "#" | "!" | "~" | "@" => layout.plain(value, out),
        _ if value.as_object().is_some_and(Map::is_empty) && kind.starts_with('&') => out.push_str("{}"),
        _ if kind.starts_with('&') => {
            layout.open('{', out);
            write_present(&kind[1..], value, layout, out);
            layout.close('}', out);
        }
        name => {
            layout.open('{', out);
            let mut first = !(matches!(name, "PersistentVolumeClaim" | "PersistentVolumeClaimTemplate")
                && write_metadata(value, layout, out));
            for member in members(name).split(' ') {
                let (go, api, kind) = parse(member);
                layout.item(std::mem::take(&mut first), out);
                out.push_str(&go_text::quote(go));
                out.push_str(layout.after_key());
                let held = value.get(&api).unwrap_or(&Value::Null);
                write(kind, held, layout, out);
            }
            layout.close('}', out);
        }
    }
}

/// Writes the metadata fields that are set, which upstream embeds in the object. Returns whether there were any.
fn write_metadata(object: &Value, layout: &mut impl Layout, out: &mut String) -> bool {
    let mut metadata = object.get("metadata").cloned().unwrap_or_default();
    apimachinery::schema::omit_empty(apimachinery::schema::builtin::object_meta(), &mut metadata);
    write_present("ObjectMeta", &metadata, layout, out)
}

/// Writes the members that are present, in the order of their type. Returns whether there were any.
fn write_present(name: &str, value: &Value, layout: &mut impl Layout, out: &mut String) -> bool {
    let mut any = false;
    for member in members(name).split(' ') {
        let (name, kind) = member.split_once(':').unwrap_or((member, "@"));
        let Some(held) = value.get(name) else { continue };
        layout.item(!std::mem::replace(&mut any, true), out);
        out.push_str(&go_text::quote(name));
        out.push_str(layout.after_key());
        write(kind, held, layout, out);
    }
    any
}

/// Returns a type's members.
fn members(name: &str) -> &'static str {
    let revised = REVISIONS.iter().filter(|(minor, _)| *minor <= apimachinery::compatibility::release());
    let line = revised
        .flat_map(|(_, types)| types.lines())
        .chain(TYPES.lines())
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    line.expect("a test goes through all types that are named")
}

/// Parses a member into its Go name, API name and kind.
fn parse(member: &str) -> (&str, String, &str) {
    let (names, kind) = member.split_once(':').unwrap_or((member, ""));
    match names.split_once('=') {
        Some((go, api)) => (go, api.to_owned(), kind),
        None => (names, lowered(names), kind),
    }
}

/// Derives the API name by lowercasing the leading capitals, except the last if it starts a word.
fn lowered(go: &str) -> String {
    let capitals = go.chars().take_while(char::is_ascii_uppercase).count();
    let small = if capitals > 1 && capitals < go.len() { capitals - 1 } else { capitals };
    let mut out = go.to_owned();
    out[..small].make_ascii_lowercase();
    out
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn empty_metadata_prints_as_in_go() {
        let text = br#"{"metadata":{"deletionTimestamp":"0001-01-01T00:00:00Z","finalizers":[]}}"#;
        let mut out = String::new();
        write_metadata(&apimachinery::codec::json::decode(text).expect("JSON"), &mut Compact, &mut out);
        assert_eq!(out, r#""deletionTimestamp":null"#);
    }

    #[test]
    fn a_template_has_its_metadata_beside_its_spec() {
        let template =
            br#"{"metadata":{"labels":{"a":"b"},"name":"x"},"spec":{"hostNetwork":true,"restartPolicy":"Never"}}"#;
        let template = json::decode(template).expect("valid JSON");
        let BadValue::Verbatim(text) = shown_template("PodSpec", &template) else { panic!("verbatim") };
        assert!(
            text.starts_with(r#"{"name":"x","labels":{"a":"b"},"Spec":{"Volumes":null,"InitContainers":null,"#),
            "{text}"
        );
        assert!(
            text.contains(r#""RestartPolicy":"Never","#) && text.ends_with(r#""SchedulingGroup":null}}"#),
            "{text}"
        );
        assert!(text.contains(r#""SecurityContext":{"HostNetwork":true,"HostPID":false,"#), "{text}");
    }

    #[test]
    fn an_object_has_its_metadata_beside_spec_and_status() {
        let claim = br#"{"metadata":{"labels":{"a":"b"},"name":"c"},"spec":{"accessModes":["ReadWriteOnce"]},"status":{"phase":"Bound"}}"#;
        let claim = json::decode(claim).expect("valid JSON");
        let text = pretty_object("PersistentVolumeClaimSpec", "PersistentVolumeClaimStatus", &claim);
        let start = "{\n \"name\": \"c\",\n \"labels\": {\n  \"a\": \"b\"\n },\n \"Spec\": {\n  \"AccessModes\": [\n   \"ReadWriteOnce\"\n  ],";
        let status = " \"Status\": {\n  \"Phase\": \"Bound\",\n  \"AccessModes\": null,\n  \"Capacity\": null,";
        assert!(text.starts_with(start) && text.contains(status) && text.ends_with("\n }\n}"), "{text}");
    }

    #[test]
    fn names_follow_from_names() {
        let check = |go: &str, api: &str| assert_eq!(lowered(go), api);
        check("Name", "name");
        check("OS", "os");
        check("DNSPolicy", "dnsPolicy");
        check("VolumeID", "volumeID");
        check("SELinuxOptions", "seLinuxOptions");
        check("AWSElasticBlockStore", "awsElasticBlockStore");
    }

    #[test]
    fn every_type_that_is_named_has_a_line() {
        let tables = [TYPES].into_iter().chain(REVISIONS.iter().rev().map(|(_, types)| *types));
        let mut known = std::collections::HashMap::new();
        for table in tables {
            known.extend(table.lines().map(|line| line.split_once(": ").expect("a name and members")));
            for member in known.values().flat_map(|all| all.split(' ')) {
                let kind = parse(member).2.trim_start_matches("[]").trim_start_matches(['*', '&']);
                assert!(matches!(kind, "" | "#" | "!" | "~" | "@") || known.contains_key(kind), "{kind}");
            }
        }
    }

    #[test]
    fn a_selector_is_in_the_order_of_its_type() {
        let value = json::decode(
            br#"{"path":"p","labelSelector":{"matchExpressions":[{"key":"a","operator":"Exists"}],"matchLabels":{"b":"c"}}}"#,
        )
        .expect("valid JSON");
        let BadValue::Verbatim(text) = shown("ClusterTrustBundleProjection", &value) else { panic!("verbatim") };
        assert_eq!(
            &*text,
            r#"{"Name":null,"SignerName":null,"LabelSelector":{"matchLabels":{"b":"c"},"matchExpressions":[{"key":"a","operator":"Exists"}]},"Optional":null,"Path":"p"}"#
        );
        let volume = json::decode(br#"{"iscsi":{"iqn":"q","portals":["p"],"secretRef":{}}}"#).expect("valid JSON");
        let BadValue::Verbatim(text) = shown("PersistentVolumeSource", &volume) else { panic!("verbatim") };
        assert!(text.contains(r#""ISCSI":{"TargetPortal":"","IQN":"q","Lun":0,"ISCSIInterface":"","FSType":"","ReadOnly":false,"Portals":["p"],"DiscoveryCHAPAuth":false,"SessionCHAPAuth":false,"SecretRef":{"Name":"","Namespace":""},"InitiatorName":null}"#), "{text}");
    }

    #[test]
    fn a_value_has_all_members_of_its_type() {
        let value = json::decode(br#"{"type":"RuntimeDefault","localhostProfile":"x"}"#).expect("valid JSON");
        let BadValue::Verbatim(text) = shown("SeccompProfile", &value) else { panic!("verbatim") };
        assert_eq!(&*text, r#"{"Type":"RuntimeDefault","LocalhostProfile":"x"}"#);
        let value = json::decode(br#"[{"matchFields":[{"key":"a","operator":"In"}]}]"#).expect("valid JSON");
        assert_eq!(
            pretty("[]NodeSelectorTerm", &value),
            "[\n {\n  \"MatchExpressions\": null,\n  \"MatchFields\": [\n   {\n    \"Key\": \"a\",\n    \
             \"Operator\": \"In\",\n    \"Values\": null\n   }\n  ]\n }\n]"
        );
    }
}
