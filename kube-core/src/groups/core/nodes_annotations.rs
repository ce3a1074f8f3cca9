//! Decodes the annotations of a Node that hold JSON. Keys match in any case.

use apimachinery::{
    Map, Str, Value,
    config::{self, field, list, named, object, pointer, string, text},
    schema::{DecodeError, Schema, Shape, StringFormat},
};

/// Decodes a list of taints. Errors show the fields' Go names, and the result has the API's.
pub(super) fn taints(json: &str) -> Result<Value, DecodeError> {
    let effect = field("Effect", named("core.TaintEffect", string()));
    let taint = object("core.Taint", [text("Key"), text("Value"), effect, pointer("TimeAdded", time())]);
    let (taints, _) = config::unmarshal(&list("", taint).schema, json.as_bytes())?;
    let renamed = |taint: &Value| {
        let names = [("Key", "key"), ("Value", "value"), ("Effect", "effect"), ("TimeAdded", "timeAdded")];
        let members = names.into_iter().filter_map(|(go, api)| Some((Str::from(api), taint.get(go)?.clone())));
        Value::Object(members.collect::<Map>())
    };
    Ok(taints.as_array().unwrap_or_default().iter().map(renamed).collect())
}

/// Decodes the pods that should avoid a node.
pub(super) fn avoided_pods(json: &str) -> Result<Value, DecodeError> {
    let owner = config::built_in("io.k8s.apimachinery.pkg.apis.meta.v1.OwnerReference");
    let signature = field("podSignature", object("v1.PodSignature", [pointer("podController", owner)]));
    let members = [signature, field("evictionTime", time()), text("reason"), text("message")];
    let shape = object("v1.AvoidPods", [list("preferAvoidPods", object("v1.PreferAvoidPodsEntry", members))]);
    Ok(config::unmarshal(&shape, json.as_bytes())?.0)
}

fn time() -> Schema {
    Schema::of(Shape::String(StringFormat::Time))
}
