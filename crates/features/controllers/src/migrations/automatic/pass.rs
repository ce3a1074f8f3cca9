//! Counts the results of one pass over a CRD's objects, and says why it could not migrate them all.

use apiextensions::impact::{Effect, EffectKind, Impact};
use apimachinery::{Value, meta::kind_of};
use generic_server::logging::escaped;

use super::{
    object::{Failure, Migrated},
    redact::declared_path,
};
use crate::kinds::StoredKind;

/// The most failed objects, and the most lossy ones, that the condition names.
const MAX_NAMED: usize = 10;
/// The most bytes of one object's error.
const MAX_ERROR: usize = 400;

/// The results so far.
#[derive(Default)]
pub(super) struct Pass {
    /// Whether another pass has to confirm that nothing is left.
    pub(super) is_unsettled: bool,
    objects: usize,
    failed: Examples,
    lossy: Examples,
    /// What the lossy objects would lose.
    impact: Impact,
    /// The command that gives up the fields of one of them.
    command: String,
}

/// The number of some objects, and the first few.
#[derive(Default)]
struct Examples {
    count: usize,
    first: Vec<String>,
}

impl Pass {
    /// Counts the object that is stored at a key.
    pub(super) fn add(&mut self, kind: &StoredKind, key: &str, result: Result<Migrated, Failure>) {
        let name = escaped(key.strip_prefix(kind.lister.prefix()).unwrap_or(key));
        self.objects += 1;
        match result {
            Ok(Migrated::Current) => {}
            Ok(Migrated::Rewritten | Migrated::Contended) => self.is_unsettled = true,
            Ok(Migrated::Lossy(stored, fields)) => {
                if self.command.is_empty() {
                    self.command = patch_command(kind, &stored, &name);
                }
                if self.lossy.count < MAX_NAMED {
                    let fields = Vec::from_iter(fields.iter().map(String::as_str)).join(", ");
                    tracing::warn!(key, fields = excerpt(&fields), "cannot migrate an object without losing fields");
                }
                self.lossy.add(name);
                let version = kind_of(&stored).version;
                let own = kind.lister.versions().iter().find(|row| row.version == version).unwrap_or(&kind.lister.row);
                let fields = fields.iter().map(|field| declared_path(&own.schema, field));
                let effects = fields.map(|field| Effect::new(EffectKind::Lost, &kind.version, field));
                return self.impact.add(&stored, effects.collect());
            }
            Err(Failure { summary, detail }) => {
                if self.failed.count < MAX_NAMED {
                    tracing::warn!(
                        key,
                        reason = excerpt(&summary),
                        error = excerpt(&detail),
                        "cannot migrate an object"
                    );
                }
                self.failed.add(format!("{name} ({})", escaped(excerpt(&summary))));
            }
        }
        self.impact.add(&Value::Null, Vec::new());
    }

    /// Returns the condition's reason and message, if any object was left alone.
    pub(super) fn obstacle(&self) -> Option<(&'static str, String)> {
        let mut parts = Vec::new();
        if self.lossy.count > 0 {
            parts.push(format!(
                "If they are rewritten, {}. Left alone: {}. Correct the schema or the conversion webhook, or give the \
                 fields up by writing each object, as with `{}`.",
                self.impact.sentences("").join("; "),
                self.lossy.list(),
                self.command
            ));
        }
        if self.failed.count > 0 {
            parts.push(format!(
                "{} of {} objects cannot be migrated: {}. The server's log has the errors. Correct the cause, or \
                 edit or delete those objects.",
                self.failed.count,
                self.objects,
                self.failed.list()
            ));
        }
        if parts.is_empty() {
            return None;
        }
        let reason = if self.lossy.count > 0 { "FieldsWouldBeLost" } else { super::FAILED };
        Some((reason, format!("{} The migration then goes on by itself", parts.join(" "))))
    }
}

impl Examples {
    fn add(&mut self, example: String) {
        self.count += 1;
        if self.first.len() < MAX_NAMED {
            self.first.push(example);
        }
    }

    fn list(&self) -> String {
        match self.count - self.first.len() {
            0 => self.first.join(", "),
            more => format!("{} and {more} more", self.first.join(", ")),
        }
    }
}

fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_ERROR)]
}

/// Prefers the object's own version, because a patch through one with other defaults can erase its managers.
fn patch_command(kind: &StoredKind, stored: &Value, name: &str) -> String {
    let own = kind_of(stored).version;
    let version = if kind.versions.contains(&own) { &own } else { &kind.version };
    let object = name.split_once('/').map_or_else(|| name.to_owned(), |(space, name)| format!("{name} -n {space}"));
    format!("kubectl patch {}.{version}.{} {object} --type=merge -p '{{}}'", kind.plural, kind.group)
}
