//! Sends the same generated writes to two objects: to one in the storage version, and to the other in any version. The
//! first is the model of the second.

use super::*;

const SEQUENCES: u64 = 18;
const WRITES: usize = 8;

struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.roll(choices.len() as u64) as usize]
    }

    /// Keeps each member of an object two times in three, and the `required` ones always.
    fn some_of(&mut self, mut object: Value, required: &[&str]) -> Value {
        let members = object.as_object_mut().expect("an object");
        members.retain(|name, _| self.roll(3) > 0 || required.contains(&name.as_str()));
        object
    }

    fn bulb(&mut self, name: &str) -> Value {
        let bulb = json!({"name": name, "watts": 1 + self.roll(2), "tint": self.pick(&["red", "blue"])});
        self.some_of(bulb, &["name", "watts"])
    }

    fn spec(&mut self, version: &str, required: &[&str]) -> Value {
        let mains = json!({"volts": 1 + self.roll(2), "fuse": self.roll(2)});
        let power = [json!({"Mains": self.some_of(mains, &["volts"])}), json!({"Battery": {"cells": self.roll(2)}})];
        let timer = [json!({"type": "Off"}), json!({"type": "After", "minutes": self.roll(2)})];
        let names = self.pick(&[&["a"][..], &["b"], &["a", "b"], &["b", "c"]]);
        let spec = json!({
            "room": self.pick(&["hall", "hall", "den"]),
            "level": self.roll(3),
            "power": power[self.roll(2) as usize],
            "timer": timer[self.roll(2) as usize],
            "bulbs": names.iter().map(|name| self.bulb(name)).collect::<Value>(),
            "tags": self.pick(&[&["x"][..], &["y"], &["x", "y"]]),
            "color": self.pick(&["red", "blue"]),
            "hidden": self.roll(2),
        });
        let mut spec = self.some_of(spec, required);
        spec.as_object_mut().expect("an object").retain(|name, _| name != "hidden" || version == "v2");
        spec
    }

    /// Returns the media type, the path after the name, and the body in `v2`.
    fn write(&mut self, version: &str) -> (&'static str, String, Value) {
        let force = self.pick(&["true", "false"]);
        let mut status = json!({"level": self.roll(3)});
        if version == "v2" {
            status["hidden"] = json!(self.roll(2));
        }
        match self.roll(12) {
            0..=3 => {
                let spec = self.spec(version, &["room", "power"]);
                (APPLY, format!("?fieldManager=a&force={force}"), json!({"spec": spec}))
            }
            4..=6 => (APPLY, format!("?fieldManager=b&force={force}"), json!({"spec": self.spec(version, &[])})),
            7 => (STRATEGIC, "?fieldManager=c".into(), json!({"spec": {"bulbs": [self.bulb("a")]}})),
            8 => (MERGE, "?fieldManager=c".into(), json!({"spec": {"room": "den", "color": null}})),
            9 => (MERGE, "/scale?fieldManager=d".into(), json!({"spec": {"replicas": 7}})),
            10 => (MERGE, "/status?fieldManager=e".into(), json!({"status": status})),
            _ => (APPLY, format!("/status?fieldManager=f&force={force}"), json!({"status": status})),
        }
    }
}

/// Returns what the Rust type sees of an object.
async fn state(server: &ApiServer, name: &str) -> Value {
    let object = get(server, &rig("v2", name)).await;
    let mut typed = json!(serde_json::from_value::<Rig>(object).expect("it fits its type"));
    typed["metadata"] = typed["metadata"]["annotations"].take();
    typed
}

async fn run(server: &ApiServer, seed: u64) -> Result<(), String> {
    let (mut dice, mut log) = (Dice(seed), String::new());
    let names = [format!("model-{seed}"), format!("mixed-{seed}")];
    for step in 0..WRITES {
        let version = dice.pick(&["v1", "v2"]);
        let (media, rest, part) = match step {
            0 => (APPLY, "?fieldManager=a".into(), json!({"spec": dice.spec(version, &["room", "power"])})),
            _ => dice.write(version),
        };
        log += &format!("{version} {media} {rest} {part}\n");
        let mut found = Vec::new();
        for (name, version) in names.iter().zip(["v2", version]) {
            let body = if rest.starts_with("/scale") { part.clone() } else { in_version(version, name, &part) };
            let (code, answer) = patch(server, media, &(rig(version, name) + &rest), body).await;
            log += &format!("  {code} {}\n", answer["message"]);
            found.push((code, state(server, name).await));
        }
        if found[0] != found[1] || found[0].0 >= 500 {
            return Err(format!("seed {seed}:\n{log}model {}\nmixed {}\n", found[0].1, found[1].1));
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_version_of_a_write_does_not_matter() {
    let (server, _directory) = serving(rigs()).await;
    let mut failures = Vec::new();
    for seed in 0..SEQUENCES {
        failures.extend(run(&server, seed).await.err());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
