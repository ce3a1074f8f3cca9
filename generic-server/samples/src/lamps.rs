//! An aggregated API server that stores lamps in the group `sample.test`.

use generic_server::{
    ApiServer, Options,
    resource::{ApiGroup, FieldError, Resource},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A lamp that can be dimmed.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Lamp {
    spec: LampSpec,
    status: Option<LampStatus>,
}

/// How the lamp should shine.
#[derive(Serialize, Deserialize, JsonSchema)]
struct LampSpec {
    /// Where the lamp is. It cannot be changed.
    room: String,
    /// The brightness, in percent.
    #[serde(default)]
    #[schemars(range(max = 100))]
    brightness: u8,
    /// The tone of the light. By default it is warm in a bedroom, and neutral elsewhere.
    tone: Option<Tone>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
enum Tone {
    Warm,
    Neutral,
    Cold,
}

/// What the lamp reports.
#[derive(Serialize, Deserialize, JsonSchema)]
struct LampStatus {
    /// The power that it draws.
    watts: u32,
}

/// A lamp as `v1alpha1` has it, whose fields had other names.
#[derive(Serialize, Deserialize, JsonSchema)]
struct OldLamp {
    spec: OldLampSpec,
    status: Option<LampStatus>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct OldLampSpec {
    location: String,
    #[serde(default)]
    level: u8,
    tone: Option<Tone>,
}

impl From<OldLamp> for Lamp {
    fn from(OldLamp { spec, status }: OldLamp) -> Self {
        Lamp { spec: LampSpec { room: spec.location, brightness: spec.level, tone: spec.tone }, status }
    }
}

impl From<Lamp> for OldLamp {
    fn from(Lamp { spec, status }: Lamp) -> Self {
        OldLamp { spec: OldLampSpec { location: spec.room, level: spec.brightness, tone: spec.tone }, status }
    }
}

/// A request to change the brightness, whatever it is now.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Dimming {
    /// The percentage points to take away.
    by: u8,
}

fn default(Lamp { spec, .. }: &mut Lamp) {
    spec.tone.get_or_insert(if spec.room == "bedroom" { Tone::Warm } else { Tone::Neutral });
}

fn validate(new: &Lamp, old: Option<&Lamp>) -> Vec<FieldError> {
    match old {
        Some(old) if old.spec.room != new.spec.room => vec![FieldError::forbidden("spec.room", "cannot be changed")],
        _ => Vec::new(),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let lamps = Resource::<Lamp>::stored("v1", "Lamp", "lamps")
        .version::<OldLamp>("v1alpha1")
        .status()
        .defaulting(default)
        .validation(validate)
        .selectable_field("spec.room")
        .column("Room", |lamp| lamp.spec.room.clone())
        .column("Brightness", |lamp| lamp.spec.brightness)
        .column("Tone", |lamp| lamp.spec.tone.map(|tone| format!("{tone:?}")))
        .update_subresource("dim", |_, lamp, dimming: &Dimming| {
            lamp.spec.brightness = lamp.spec.brightness.saturating_sub(dimming.by);
            Ok(())
        });
    let group = ApiGroup::new("sample.test").resource(lamps);
    let server = ApiServer::builder("lamp-apiserver").options(Options::from_command_line());
    Ok(server.admission_plugins(admission::FromCluster).group(group).run().await?)
}
