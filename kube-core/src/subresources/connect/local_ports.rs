//! The annotation that leads the ports of a Service or a pod to ports of 127.0.0.1, in a simulated cluster.

use std::{
    num::NonZeroU16,
    sync::atomic::{AtomicBool, Ordering},
};

use apimachinery::{Value, meta::Meta};
use server_local::ServerLocal;

const ANNOTATION: &str = "simulation.test/local-ports";
/// What to do about a simulated address.
pub const LOCAL_PORTS_ADVICE: &str = "run the program with `kube-apiserver run-as`, or lead the port to one of \
    127.0.0.1 with the annotation simulation.test/local-ports: \"PORT=LOCAL_PORT\"";

static ALLOWED: ServerLocal<AtomicBool> = ServerLocal::new(AtomicBool::default);

/// Makes the annotation count. Whoever can write a Service can then reach the server's loopback interface.
pub fn allow_local_ports() {
    ALLOWED.get().store(true, Ordering::Relaxed);
}

pub(super) fn are_allowed() -> bool {
    ALLOWED.get().load(Ordering::Relaxed)
}

/// Returns whether an object has the annotation, and it counts.
pub(super) fn has_local_ports(object: &Value) -> bool {
    are_allowed() && Meta::of(object).annotation(ANNOTATION).is_some()
}

/// Parses a value such as `443=9443,metrics=8080`. A port alone stands for the same local one.
pub fn parse_local_ports(text: &str) -> Option<Vec<(&str, u16)>> {
    let entries = text.split(',').filter(|entry| !entry.trim().is_empty());
    let pairs = entries.map(|entry| entry.split_once('=').unwrap_or((entry, entry)));
    pairs.map(|(from, to)| Some((from.trim(), to.trim().parse::<NonZeroU16>().ok()?.get()))).collect()
}

/// Returns the local port for an object's port, which has this number and perhaps a name.
///
/// # Errors
/// The annotation is invalid.
pub fn local_port(object: &Value, number: i64, name: Option<&str>) -> Result<Option<u16>, String> {
    let meta = Meta::of(object);
    let Some(text) = meta.annotation(ANNOTATION).filter(|_| are_allowed()) else { return Ok(None) };
    let ports = parse_local_ports(text).ok_or_else(|| {
        format!(
            "the annotation {ANNOTATION} of {} is {text:?}, and not a list such as \"443=9443,80=8080\"",
            meta.name()
        )
    })?;
    Ok(ports.into_iter().find(|(from, _)| from.parse() == Ok(number) || Some(*from) == name).map(|(_, to)| to))
}
