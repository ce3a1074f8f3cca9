//! The annotations with which a test chooses how a pod or a node behaves.

use std::time::Duration;

use apimachinery::{
    Value,
    config::suggestion,
    meta::{GoDuration, Meta},
};

const PREFIX: &str = "simulation.test/";
/// The reason of the event about an annotation that is ignored.
pub(crate) const INVALID: &str = "InvalidAnnotation";

/// What the annotations ask for. The default is a healthy object.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Behavior {
    pub(crate) start_delay: Duration,
    pub(crate) stop_delay: Duration,
    pub(crate) is_unready: bool,
    pub(crate) crashes: bool,
    pub(crate) lacks_image: bool,
    pub(crate) exit_code: Option<u8>,
    /// How long containers run before they exit. [`Duration::MAX`] is forever.
    pub(crate) run_for: Option<Duration>,
    /// Why annotations were ignored.
    pub(crate) complaints: Vec<String>,
}

/// An annotation's name after the prefix, and its reader, which fails with what a valid value is.
type Annotation = (&'static str, fn(&mut Behavior, &str) -> Result<(), &'static str>);

const READY: Annotation = ("ready", |to, text| boolean(text).map(|is| to.is_unready = !is));
const OF_PODS: &[Annotation] = &[
    READY,
    ("start-delay", |to, text| duration(text).map(|delay| to.start_delay = delay)),
    ("stop-delay", |to, text| duration(text).map(|delay| to.stop_delay = delay)),
    ("crash-loop", |to, text| boolean(text).map(|is| to.crashes = is)),
    ("image-pull-error", |to, text| boolean(text).map(|is| to.lacks_image = is)),
    ("exit-code", |to, text| text.parse().map(|code| to.exit_code = Some(code)).or(Err("a number from 0 to 255"))),
    ("run-for", |to, text| {
        let time = if text == "forever" { Ok(Duration::MAX) } else { duration(text) };
        time.map(|time| to.run_for = Some(time)).or(Err("a duration such as \"5s\", or \"forever\""))
    }),
];

impl Behavior {
    pub(crate) fn of_pod(pod: &Value) -> Self {
        Behavior::read(pod, OF_PODS)
    }

    pub(crate) fn of_node(node: &Value) -> Self {
        Behavior::read(node, &[READY])
    }

    fn read(object: &Value, known: &[Annotation]) -> Self {
        let mut behavior = Behavior::default();
        for (key, value) in Meta::of(object).annotations().into_iter().flatten() {
            let (Some(name), Some(text)) = (key.strip_prefix(PREFIX), value.as_str()) else { continue };
            let why = match known.iter().find(|(known, _)| *known == name) {
                Some((_, read)) => read(&mut behavior, text).err().map(|valid| format!("{text:?} is not {valid}")),
                None => Some(format!("{name:?} is unknown{}", suggestion(name, known.iter().map(|(name, _)| *name)))),
            };
            behavior.complaints.extend(why.map(|why| format!("The annotation {key} is ignored: {why}")));
        }
        behavior
    }
}

fn boolean(text: &str) -> Result<bool, &'static str> {
    text.parse().or(Err("\"true\" or \"false\""))
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    GoDuration::parse(text).ok().and_then(GoDuration::to_std).ok_or("a duration such as \"5s\"")
}
