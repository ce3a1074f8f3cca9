//! Descriptions of the built-in types for `kubectl explain`, collected at build time.

use apimachinery::compatibility::{OLDEST_EXACT, release};

/// Records of the form `release:definition US member US text RS`, sorted bytewise.
static DOCS: &str = include_str!(concat!(env!("OUT_DIR"), "/docs.txt"));

const RECORD: char = '\u{1e}';
const UNIT: char = '\u{1f}';
const WATCH_EVENT: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent";

/// Parts of the names of definitions that k8s-openapi lacks, each with the part that names the counterpart that it has.
const COUNTERPARTS: [(&str, &str); 5] = [
    (".scheduling.v1.WorkloadTopologyConstraint", ".scheduling.v1alpha3.TopologyConstraint"),
    (".scheduling.v1.Workload", ".scheduling.v1alpha3.Workload"),
    (".scheduling.v1beta1.CompositePodGroup", ".scheduling.v1alpha3.CompositePodGroup"),
    (".CounterRequirement", ".Counter"),
    // These versions exist only in emulated releases.
    (".v1beta1.", ".v1."),
];

/// Descriptions of the fields that need no gate and are newer than k8s-openapi: the type, the member and the text.
const OWN: [(&str, &str, &str); 1] = [(
    "DeviceTaintSelector",
    "all",
    "Selects every device in the cluster. If it is set, it must be true, and driver, pool and device must be unset.",
)];

/// Returns all descriptions as one string.
pub fn all() -> &'static str {
    DOCS
}

/// Returns the description of a definition (`io.k8s.api.core.v1.PodSpec`).
pub fn of_type(definition: &str) -> Option<&'static str> {
    let text = find(definition, "").or_else(|| find(&counterpart(definition)?, ""))?;
    if definition == WATCH_EVENT { text.split_once("\n\n").map(|(text, _)| text) } else { Some(text) }
}

/// Returns the description of a field, by its JSON name. Fields common to all kinds share one description.
pub fn of_member(definition: &str, member: &str) -> Option<&'static str> {
    find(definition, member).or_else(|| match member {
        // The extracted docs attach to the type what upstream attaches to its member.
        "object" if definition == WATCH_EVENT => find(definition, "")?.split_once("\n\n").map(|(_, text)| text),
        "apiVersion" | "kind" => find("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions", member),
        "metadata" if definition.ends_with("List") => find("io.k8s.apimachinery.pkg.apis.meta.v1.Status", member),
        _ => own(definition, member).or_else(|| find(&counterpart(definition)?, member)),
    })
}

fn own(definition: &str, member: &str) -> Option<&'static str> {
    let (_, name) = definition.rsplit_once('.')?;
    OWN.iter().find(|(owner, held, _)| *owner == name && *held == member).map(|(.., text)| *text)
}

/// Returns the definition whose texts stand in for those of one that k8s-openapi lacks.
fn counterpart(definition: &str) -> Option<String> {
    let (part, instead) = COUNTERPARTS.iter().find(|(part, _)| definition.contains(*part))?;
    Some(definition.replace(*part, instead))
}

/// Returns the text of the server's release. A release has records only for what it changed.
fn find(definition: &str, member: &str) -> Option<&'static str> {
    (OLDEST_EXACT..=release()).rev().find_map(|release| record(&format!("{release}:{definition}"), member))
}

/// Binary searches the text. Each probe backs up to the start of its record.
fn record(definition: &str, member: &str) -> Option<&'static str> {
    let (mut low, mut high) = (0, DOCS.len());
    while low < high {
        let middle = floor((low + high) / 2);
        let start = DOCS[low..middle].rfind(RECORD).map_or(low, |i| low + i + 1);
        let end = start + DOCS[start..].find(RECORD)?;
        let (name, rest) = DOCS[start..end].split_once(UNIT)?;
        let (held, text) = rest.split_once(UNIT)?;
        match (name, held).cmp(&(definition, member)) {
            std::cmp::Ordering::Equal => return Some(text),
            std::cmp::Ordering::Less => low = end + 1,
            std::cmp::Ordering::Greater => high = start,
        }
    }
    None
}

/// Rounds a byte offset down to a character boundary.
fn floor(mut at: usize) -> usize {
    while !DOCS.is_char_boundary(at) {
        at -= 1;
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_and_most_members_of_the_facts_table_are_described() {
        use apimachinery::schema::{Shape, builtin};
        let (mut members, mut described) = (0, 0);
        for id in builtin::definitions().filter_map(builtin::current) {
            let name = builtin::name(id);
            if let Shape::Object(object) = &builtin::schema(id).shape {
                members += object.fields.len();
                described += object.fields.iter().filter(|f| of_member(&name, &f.name).is_some()).count();
            }
        }
        assert!(described * 10 > members * 9, "{described} of {members}");
        assert!(of_type("io.k8s.api.core.v1.Pod").is_some_and(|text| text.starts_with("Pod is ")));
    }

    #[test]
    fn texts_are_plain() {
        let port = of_member("io.k8s.api.core.v1.ContainerPort", "containerPort").expect("a text");
        assert!(port.contains("0 < x < 65536"), "{port}");
        let fqdn = of_member("io.k8s.api.core.v1.PodSpec", "setHostnameAsFQDN").expect("a text");
        assert!(fqdn.contains(r"HKEY_LOCAL_MACHINE\\SYSTEM\\CurrentControlSet"), "{fqdn}");
    }

    #[test]
    fn what_an_event_holds_is_said_of_its_member() {
        let definition = "io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent";
        assert_eq!(of_type(definition), Some("Event represents a single event to a watched resource."));
        assert!(
            of_member(definition, "object").is_some_and(|text| text.starts_with("Object is:\n * If Type is Added"))
        );
    }

    #[test]
    fn what_is_not_there_is_not_found() {
        assert_eq!(of_type("io.k8s.api.core.v1.Nosuch"), None);
        assert_eq!(of_member("io.k8s.api.core.v1.Pod", "nosuch"), None);
        assert_eq!(of_type(""), None);
        assert_eq!(of_type("zzz"), None);
    }
}
