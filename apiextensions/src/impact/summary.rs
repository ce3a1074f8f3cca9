//! Counts the effects on many objects, and puts them into words.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use apimachinery::{Str, Value, meta::Meta};
use generic_server::logging::escaped;

use super::{
    change::{Effect, EffectKind},
    difference::MAX_FIELDS,
};

/// The most bytes of a path or an error in a sentence.
const MAX_EXCERPT: usize = 300;
/// The length in bytes after which a list of fields continues in another sentence.
const MAX_LIST: usize = 600;
/// The most bytes of all sentences. A response's warnings are truncated beyond 4,096 characters.
const MAX_TEXT: usize = 3500;

/// The effects on the objects of one CRD.
#[derive(Default)]
pub struct Impact {
    /// The number of objects that were added.
    objects: usize,
    unreadable: usize,
    /// By kind, version and field. When it is full, the least harmful entries give way.
    tallies: BTreeMap<(EffectKind, Str, String), Tally>,
    is_truncated: bool,
    /// The number of objects that an incomplete pass examined, and why it stopped.
    stopped: Option<(usize, String)>,
}

struct Tally {
    count: usize,
    /// The number of the last object that was counted, which may have the effect in many items of a list.
    last: usize,
    /// The first object's name, and its error.
    example: String,
}

impl Impact {
    /// Counts an object, which may have no effects.
    pub fn add(&mut self, object: &Value, effects: Vec<Effect>) {
        self.objects += 1;
        for effect in effects {
            let version = match effect.kind {
                EffectKind::Lost | EffectKind::Defaulted | EffectKind::Undefaulted => Str::default(),
                _ => effect.version.clone(),
            };
            let tally = self.tallies.entry((effect.kind, version, excerpt(&effect.field)));
            let tally = tally.or_insert_with(|| Tally { count: 0, last: 0, example: example(object, &effect) });
            if tally.last != self.objects {
                (tally.count, tally.last) = (tally.count + 1, self.objects);
            }
            if self.tallies.len() >= MAX_FIELDS {
                self.tallies.pop_last();
                self.is_truncated = true;
            }
        }
    }

    /// Counts a value that cannot be decoded.
    pub(crate) fn add_unreadable(&mut self) {
        self.objects += 1;
        self.unreadable += 1;
    }

    /// Records why the remaining objects are not examined.
    pub(crate) fn stop(&mut self, why: &str) {
        self.stopped = Some((self.objects, excerpt(why)));
    }

    /// Returns whether objects remain that were not examined.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.is_some()
    }

    /// Adds the findings of a later pass over the same objects, which has looked for other effects.
    pub(crate) fn merge(&mut self, later: Impact) {
        self.objects = self.objects.max(later.objects);
        self.unreadable = self.unreadable.max(later.unreadable);
        self.tallies.extend(later.tallies);
        self.is_truncated |= later.is_truncated;
        self.stopped = self.stopped.take().or(later.stopped);
    }

    /// Returns whether any object loses a stored value.
    pub(crate) fn loses_data(&self) -> bool {
        use EffectKind::{Lost, LostThrough, Stranded};
        self.tallies.keys().any(|(kind, ..)| matches!(kind, Stranded | Lost | LostThrough))
    }

    /// Returns whether all objects were examined, as far as is possible without a webhook.
    pub(crate) fn is_complete(&self) -> bool {
        let skips_versions = self.tallies.keys().any(|(kind, ..)| *kind == EffectKind::TooManyVersions);
        self.stopped.is_none() && self.unreadable == 0 && !skips_versions
    }

    /// Returns the losses without any count or object's name, for a user who may not list the objects. `shorten` gives
    /// the part of a field's path that may be shown.
    pub(crate) fn anonymous_losses(&self, shorten: impl Fn(&str) -> &str) -> Vec<String> {
        let (mut sentences, mut fields) = (Vec::new(), BTreeSet::new());
        for (kind, version, field) in self.tallies.keys() {
            match kind {
                EffectKind::Stranded => sentences.push(format!("objects {}", predicate(*kind, version, ""))),
                EffectKind::Lost => drop(fields.insert(shorten(field))),
                _ => {}
            }
        }
        if !fields.is_empty() {
            let shown = fields.into_iter().map(|field| if field.is_empty() { "undeclared fields" } else { field });
            let list = Vec::from_iter(shown).join(", ");
            sentences.push(format!("objects lose {}", &list[..list.floor_char_boundary(MAX_TEXT)]));
        }
        sentences
    }

    /// Returns what was not checked, likewise.
    pub(crate) fn anonymous_gaps(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if self.stopped.is_some() {
            sentences.push("the check stopped before it had read all objects".to_owned());
        }
        if self.unreadable > 0 {
            sentences.push("unreadable objects were not checked".to_owned());
        }
        for (kind, version, _) in self.tallies.keys() {
            if matches!(kind, EffectKind::TooManyVersions | EffectKind::NeedsWebhook) {
                sentences.push(format!("objects {}", predicate(*kind, version, "")));
            }
        }
        sentences
    }

    /// Returns the findings as single lines that begin with `prefix`, the worst first. Together they fit into the
    /// warnings of one response.
    pub fn sentences(&self, prefix: &str) -> Vec<String> {
        let (total, mut all) = (self.objects, Vec::new());
        if let Some((examined, why)) = &self.stopped {
            all.push(format!("the check stopped after {examined} objects: {why}"));
        }
        if self.unreadable > 0 {
            all.push(format!("{} of {total} objects were not checked, because they are unreadable", self.unreadable));
        }
        // Fields share a sentence if the rest of it is the same.
        let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for ((kind, version, field), tally) in &self.tallies {
            let lists = groups.entry((*kind, version, Reverse(tally.count), &tally.example)).or_default();
            match lists.last_mut() {
                Some(list) if list.len() < MAX_LIST => list.extend([", ", field.as_str()]),
                _ => lists.push(field.clone()),
            }
        }
        for ((kind, version, Reverse(count), example), lists) in groups {
            for fields in lists {
                all.push(format!(
                    "{count} of {total} objects {} (such as {example})",
                    predicate(kind, version, &fields)
                ));
            }
        }
        let (mut shown, mut length) = (Vec::new(), 0);
        for sentence in &all {
            length += prefix.len() + sentence.len();
            if length > MAX_TEXT {
                break;
            }
            shown.push(format!("{prefix}{sentence}"));
        }
        if self.is_truncated || shown.len() < all.len() {
            shown.push(format!("{prefix}further effects are not shown"));
        }
        shown
    }
}

fn predicate(kind: EffectKind, version: &str, fields: &str) -> String {
    match kind {
        EffectKind::Stranded => format!("become unreadable without version {version}"),
        EffectKind::Lost => format!("lose {fields}"),
        EffectKind::LostThrough => format!("lose {fields} when written through {version}"),
        EffectKind::TooManyVersions => format!("were not checked in {version} and later versions, as too many changed"),
        EffectKind::NeedsWebhook => format!("were not checked in {version}, which needs the conversion webhook"),
        EffectKind::Invalid if fields.is_empty() => format!("would fail validation in {version}"),
        EffectKind::Invalid => format!("would fail validation in {version} at {fields}"),
        EffectKind::Defaulted => format!("gain a default for {fields}"),
        EffectKind::Undefaulted => format!("no longer get a default for {fields}"),
    }
}

fn example(object: &Value, effect: &Effect) -> String {
    let meta = Meta::of(object);
    let separator = if meta.namespace().is_empty() { "" } else { "/" };
    let name = excerpt(&format!("{}{separator}{}", meta.namespace(), meta.name()));
    match &effect.error {
        Some(error) => format!("{name}: {}", excerpt(&error.body())),
        None => name,
    }
}

/// Shortens a user's text, and escapes what would cost a warning its header.
fn excerpt(text: &str) -> String {
    let mut shown = escaped(&text[..text.floor_char_boundary(2 * MAX_EXCERPT)]);
    if shown.len() > MAX_EXCERPT {
        shown.truncate(shown.floor_char_boundary(MAX_EXCERPT));
        shown.push_str("...");
    }
    shown
}
