//! Audit annotations for webhook calls.

use apimachinery::{Str, Value, codec::json};
use generic_server::audit::Level;
use registry::admission::Attributes;

use super::source::Hook;

/// The admission round and the webhook's index in it.
type Place = (usize, usize);

fn key(prefix: &str, (round, index): Place) -> String {
    format!("{prefix}webhook.admission.k8s.io/round_{round}_index_{index}")
}

/// Records a webhook call and whether it changed the object.
pub(super) fn mutated(place: Place, a: &Attributes<'_>, hook: &Hook, mutated: bool) {
    if a.audit.level() >= Level::Metadata {
        let mut value = head(hook);
        value.extend_from_slice(format!(",\"mutated\":{mutated}}}").as_bytes());
        a.annotate(Level::Metadata, key("mutation.", place), String::from_utf8_lossy(&value).into_owned());
    }
}

/// Records that a webhook's patch was applied.
pub(super) fn patched(place: Place, a: &Attributes<'_>, hook: &Hook, patch: &Value) {
    if a.audit.level() >= Level::Request {
        let mut value = head(hook);
        value.extend_from_slice(b",\"patch\":");
        json::encode_into(&mut value, patch);
        value.extend_from_slice(b",\"patchType\":\"JSONPatch\"}");
        a.annotate(Level::Request, key("patch.", place), String::from_utf8_lossy(&value).into_owned());
    }
}

/// Records that a webhook failed open.
pub(super) fn failed_open(kind: &str, place: Place, a: &Attributes<'_>, name: &Str) {
    if a.audit.level() >= Level::Metadata {
        a.annotate(Level::Metadata, key(&format!("failed-open.{kind}."), place), name.clone());
    }
}

fn head(hook: &Hook) -> Vec<u8> {
    let mut out = b"{\"configuration\":".to_vec();
    json::write_string(&mut out, &hook.configuration);
    out.extend_from_slice(b",\"webhook\":");
    json::write_string(&mut out, &hook.name);
    out
}
