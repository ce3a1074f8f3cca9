//! The annotations with which a test chooses how a pod or a node behaves.

use std::time::Duration;

use apimachinery::{
    Value,
    config::suggestion,
    meta::{GoDuration, Meta},
};
use kube_core::simulated::parse_local_ports;

const PREFIX: &str = "simulation.test/";
/// The reason of the event about an annotation that is ignored.
pub(crate) const INVALID: &str = "InvalidAnnotation";

/// What the annotations ask for. The default is a healthy object.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Behavior {
    pub(crate) start_delay: Duration,
    pub(crate) stop_delay: Duration,
    /// The code with which containers exit when their pod is deleted.
    pub(crate) stop_exit_code: Option<u8>,
    pub(crate) is_unready: bool,
    pub(crate) crashes: bool,
    pub(crate) lacks_image: bool,
    pub(crate) exit_code: Option<u8>,
    /// How long containers run before they exit. [`Duration::MAX`] is forever.
    pub(crate) run_for: Option<Duration>,
    pub(crate) init_exit_code: u8,
    /// The number of attempts that fail, if the later ones do not.
    pub(crate) failing_attempts: Option<u32>,
    pub(crate) honors_initial_delay: bool,
    pub(crate) honors_pre_stop: bool,
    pub(crate) ignores_missing_secrets: bool,
    pub(crate) is_unreachable: bool,
    /// Why annotations were ignored.
    pub(crate) complaints: Vec<String>,
}

/// An annotation's name after the prefix, and its reader, which fails with what a valid value is.
type Annotation = (&'static str, fn(&mut Behavior, &str) -> Result<(), &'static str>);

const READY: Annotation = ("ready", |to, text| boolean(text).map(|is| to.is_unready = !is));
const OF_NODES: &[Annotation] = &[READY, ("unreachable", |to, text| boolean(text).map(|is| to.is_unreachable = is))];
const OF_PODS: &[Annotation] = &[
    READY,
    ("start-delay", |to, text| duration(text).map(|delay| to.start_delay = delay)),
    ("stop-delay", |to, text| duration(text).map(|delay| to.stop_delay = delay)),
    ("stop-exit-code", |to, text| exit_code(text).map(|code| to.stop_exit_code = Some(code))),
    ("crash-loop", |to, text| boolean(text).map(|is| to.crashes = is)),
    ("image-pull-error", |to, text| boolean(text).map(|is| to.lacks_image = is)),
    ("exit-code", |to, text| exit_code(text).map(|code| to.exit_code = Some(code))),
    ("init-exit-code", |to, text| exit_code(text).map(|code| to.init_exit_code = code)),
    ("failing-attempts", |to, text| text.parse().map(|count| to.failing_attempts = Some(count)).or(Err("a count"))),
    ("honor-initial-delay", |to, text| boolean(text).map(|is| to.honors_initial_delay = is)),
    ("honor-pre-stop", |to, text| boolean(text).map(|is| to.honors_pre_stop = is)),
    ("ignore-missing-secrets", |to, text| boolean(text).map(|is| to.ignores_missing_secrets = is)),
    ("run-for", |to, text| {
        let time = if text == "forever" { Ok(Duration::MAX) } else { duration(text) };
        time.map(|time| to.run_for = Some(time)).or(Err("a duration such as \"5s\", or \"forever\""))
    }),
];

/// It is read from the pod when dialling, so a rule cannot give it.
const LOCAL_PORTS: Annotation =
    ("local-ports", |_, text| parse_local_ports(text).map(drop).ok_or("a list such as \"9443,80=8080\""));

impl Behavior {
    pub(crate) fn of_node(node: &Value) -> Self {
        Behavior::default().annotated(node, &[OF_NODES])
    }

    pub(crate) fn with_annotations_of(self, pod: &Value) -> Self {
        self.annotated(pod, &[OF_PODS, &[LOCAL_PORTS]])
    }

    /// Applies a rule's settings. Returns the names of the invalid ones, with the reasons.
    pub(crate) fn overlay<'a>(&mut self, settings: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(&'a str, String)> {
        self.read(settings.collect(), &[OF_PODS])
    }

    fn annotated(mut self, object: &Value, known: &[&[Annotation]]) -> Self {
        let annotations = Meta::of(object).annotations().into_iter().flatten();
        let settings = annotations.filter_map(|(key, value)| key.strip_prefix(PREFIX).zip(value.as_str()));
        for (name, why) in self.read(settings.collect(), known) {
            self.complaints.push(format!("The annotation {PREFIX}{name} is ignored: {why}"));
        }
        self
    }

    fn read<'a>(&mut self, settings: Vec<(&'a str, &str)>, known: &[&[Annotation]]) -> Vec<(&'a str, String)> {
        // An exit that is asked for here must not be put off for ever by a rule that it overrides.
        if settings.iter().any(|setting| matches!(setting, ("exit-code", _) | ("crash-loop", "true"))) {
            self.run_for.take_if(|time| *time == Duration::MAX);
            self.exit_code = None;
        }
        let known = || known.iter().copied().flatten();
        let refused = settings.into_iter().filter_map(|(name, text)| match known().find(|(known, _)| *known == name) {
            Some((_, read)) => read(self, text).err().map(|valid| (name, format!("{text:?} is not {valid}"))),
            None => Some((name, format!("{name:?} is unknown{}", suggestion(name, known().map(|(name, _)| *name))))),
        });
        refused.collect()
    }
}

fn exit_code(text: &str) -> Result<u8, &'static str> {
    text.parse().or(Err("a number from 0 to 255"))
}

fn boolean(text: &str) -> Result<bool, &'static str> {
    text.parse().or(Err("\"true\" or \"false\""))
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    GoDuration::parse(text).ok().and_then(GoDuration::to_std).ok_or("a duration such as \"5s\"")
}
