//! A resource in two versions that differ in every way that a conversion can bridge.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::resource::{FieldError, ObjectMeta, Resource};

/// The annotation that holds `spec.color` in `v1`.
pub(super) const COLOR: &str = "a.test/color";

macro_rules! object_types {
    ($($item:item)+) => {$(#[derive(Clone, Serialize, Deserialize, JsonSchema)] $item)+};
}

object_types! {
    pub(super) struct Rig { pub(super) metadata: ObjectMeta, pub(super) spec: Spec, status: Option<State> }
    pub(super) struct Spec {
        room: String,
        #[serde(default)]
        level: u8,
        power: Power,
        timer: Option<Timer>,
        #[serde(default)]
        #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
        bulbs: Vec<Bulb>,
        #[serde(default)]
        tags: BTreeSet<String>,
        pub(super) color: Option<String>,
        /// `v1` lacks this.
        pub(super) hidden: Option<u8>,
    }
    enum Power { Mains { volts: u16, fuse: Option<u8> }, Battery { cells: u8 } }
    #[serde(tag = "type", deny_unknown_fields)]
    enum Timer { Off {}, After { minutes: u8, #[serde(default)] repeat: bool } }
    pub(super) struct Bulb { name: String, watts: u16, tint: Option<String>, hidden: Option<u8> }
    struct State { level: u8, hidden: Option<u8> }

    pub(super) struct OldRig { metadata: ObjectMeta, spec: OldSpec, status: Option<OldState> }
    struct OldSpec {
        location: String,
        #[serde(default)]
        size: u8,
        supply: Supply,
        clock: Option<Timer>,
        #[serde(default)]
        #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
        sockets: Vec<Socket>,
        #[serde(default)]
        marks: BTreeSet<String>,
    }
    struct Supply { source: Source }
    enum Source { Wall { v: u16, amps: Option<u8> }, Cells { count: u8 } }
    struct Socket { id: String, load: String, shade: Option<String> }
    struct OldState { size: u8 }
}

impl TryFrom<OldRig> for Rig {
    type Error = FieldError;

    fn try_from(OldRig { mut metadata, spec, status }: OldRig) -> Result<Self, FieldError> {
        let bulb = |Socket { id, load, shade }| {
            let watts = load.strip_suffix('W').and_then(|number| number.parse().ok());
            let watts = watts.ok_or_else(|| FieldError::invalid("spec.sockets", &*load, "is no number of watts"))?;
            Ok(Bulb { name: id, watts, tint: shade, hidden: None })
        };
        let spec = Spec {
            room: spec.location,
            level: spec.size,
            power: match spec.supply.source {
                Source::Wall { v, amps } => Power::Mains { volts: v, fuse: amps },
                Source::Cells { count } => Power::Battery { cells: count },
            },
            timer: spec.clock,
            bulbs: spec.sockets.into_iter().map(bulb).collect::<Result<_, FieldError>>()?,
            tags: spec.marks,
            color: metadata.annotations.remove(COLOR),
            hidden: None,
        };
        Ok(Rig { metadata, spec, status: status.map(|status| State { level: status.size, hidden: None }) })
    }
}

impl TryFrom<Rig> for OldRig {
    type Error = String;

    fn try_from(Rig { mut metadata, spec, status }: Rig) -> Result<Self, String> {
        if spec.room == "attic" {
            return Err("v1 has no attic".into());
        }
        metadata.annotations.extend(spec.color.map(|color| (COLOR.to_owned(), color)));
        let socket = |bulb: Bulb| Socket { id: bulb.name, load: format!("{}W", bulb.watts), shade: bulb.tint };
        let source = match spec.power {
            Power::Mains { volts, fuse } => Source::Wall { v: volts, amps: fuse },
            Power::Battery { cells } => Source::Cells { count: cells },
        };
        let spec = OldSpec {
            location: spec.room,
            size: spec.level,
            supply: Supply { source },
            clock: spec.timer,
            sockets: spec.bulbs.into_iter().map(socket).collect(),
            marks: spec.tags,
        };
        Ok(OldRig { metadata, spec, status: status.map(|status| OldState { size: status.level }) })
    }
}

pub(super) fn rigs() -> Resource<Rig> {
    let rigs = Resource::<Rig>::stored("v2", "Rig", "rigs").try_version::<OldRig>("v1");
    rigs.status().scale("spec.level", "status.level", None)
}

/// Writes any part of a `v2` object in a version, as the author of a manifest would.
pub(super) fn in_version(version: &str, name: &str, part: &Value) -> Value {
    let mut object = if version == "v1" { renamed(part) } else { part.clone() };
    (object["apiVersion"], object["kind"]) = (json!(format!("a.test/{version}")), json!("Rig"));
    object["metadata"]["name"] = json!(name);
    if let Some(color) = part["spec"].get("color").filter(|_| version == "v1") {
        object["metadata"]["annotations"][COLOR] = color.clone();
    }
    object
}

fn renamed(part: &Value) -> Value {
    let member = |(name, value): (&String, &Value)| {
        let (name, value) = match name.as_str() {
            "hidden" | "color" => return None,
            "power" => ("supply", json!({"source": renamed(value)})),
            "watts" => ("load", json!(format!("{value}W"))),
            name => (NAMES.iter().find(|(new, _)| *new == name).map_or(name, |(_, old)| old), renamed(value)),
        };
        Some((name.to_owned(), value))
    };
    match part {
        Value::Object(members) => Value::Object(members.iter().filter_map(member).collect()),
        Value::Array(items) => items.iter().map(renamed).collect(),
        scalar => scalar.clone(),
    }
}

const NAMES: [(&str, &str); 12] = [
    ("room", "location"),
    ("level", "size"),
    ("timer", "clock"),
    ("bulbs", "sockets"),
    ("tags", "marks"),
    ("Mains", "Wall"),
    ("volts", "v"),
    ("fuse", "amps"),
    ("Battery", "Cells"),
    ("cells", "count"),
    ("name", "id"),
    ("tint", "shade"),
];
