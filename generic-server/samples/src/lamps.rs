//! An aggregated API server that stores lamps in the group `sample.test`.

use generic_server::{
    ApiServer, Options,
    resource::{ApiGroup, FieldError, ObjectMeta, Resource},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A lamp that can be dimmed.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Lamp {
    metadata: ObjectMeta,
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
    /// The color of the shade.
    color: Option<String>,
    /// When the lamp turns off.
    timer: Option<Timer>,
    /// Named settings. Patches and applies merge them by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    scenes: Vec<Scene>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
enum Timer {
    AfterMinutes(u16),
    AtHour(u8),
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Scene {
    name: String,
    brightness: u8,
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

/// A lamp as `v1alpha1` has it, whose fields had other names. Its color is in an annotation. It has no scenes, so a write
/// through it leaves them alone.
#[derive(Serialize, Deserialize, JsonSchema)]
struct OldLamp {
    metadata: ObjectMeta,
    spec: OldLampSpec,
    status: Option<LampStatus>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct OldLampSpec {
    location: String,
    #[serde(default)]
    level: u8,
    tone: Option<Tone>,
    shutoff: Option<Shutoff>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
enum Shutoff {
    /// Minutes, as in `30m`.
    Delay(String),
    Hour(u8),
}

const COLOR: &str = "sample.test/color";

impl TryFrom<OldLamp> for Lamp {
    type Error = FieldError;

    fn try_from(OldLamp { mut metadata, spec, status }: OldLamp) -> Result<Self, FieldError> {
        let timer = match spec.shutoff {
            Some(Shutoff::Delay(text)) => match text.strip_suffix('m').and_then(|minutes| minutes.parse().ok()) {
                Some(minutes) => Some(Timer::AfterMinutes(minutes)),
                None => {
                    return Err(FieldError::invalid("spec.shutoff.delay", text.as_str(), "must be minutes, as in 30m"));
                }
            },
            Some(Shutoff::Hour(hour)) => Some(Timer::AtHour(hour)),
            None => None,
        };
        let (room, brightness, color) = (spec.location, spec.level, metadata.annotations.remove(COLOR));
        Ok(Lamp {
            metadata,
            spec: LampSpec { room, brightness, tone: spec.tone, color, timer, scenes: Vec::new() },
            status,
        })
    }
}

impl From<Lamp> for OldLamp {
    fn from(Lamp { mut metadata, spec, status }: Lamp) -> Self {
        metadata.annotations.extend(spec.color.map(|color| (COLOR.to_owned(), color)));
        let shutoff = spec.timer.map(|timer| match timer {
            Timer::AfterMinutes(minutes) => Shutoff::Delay(format!("{minutes}m")),
            Timer::AtHour(hour) => Shutoff::Hour(hour),
        });
        let spec = OldLampSpec { location: spec.room, level: spec.brightness, tone: spec.tone, shutoff };
        OldLamp { metadata, spec, status }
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
        .try_version::<OldLamp>("v1alpha1")
        .status()
        .scale("spec.brightness", "status.watts", None)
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
