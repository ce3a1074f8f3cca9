//! Reinvocation: runs the plugins again when one changed the object after others had seen it.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{Str, Value, schema::Notation};
use parking_lot::Mutex;

use super::WholeObjects;

/// The state of one write, carried from the first admission round to the second.
#[derive(Debug, Default)]
pub struct Reinvocation(Mutex<Rounds>);

#[derive(Debug, Default)]
struct Rounds {
    /// Whether the request is an update or a patch, although the operation is a create.
    creates_by_update: bool,
    is_second: bool,
    wanted: bool,
    plugins: HashMap<&'static str, Memory>,
    whole: Option<Arc<WholeObjects>>,
    requested_version: Option<Str>,
    notation: Option<Notation>,
    scale: Option<Value>,
    held: Vec<Box<dyn std::any::Any + Send>>,
}

impl Rounds {
    fn mutated(&self) -> Option<Value> {
        self.whole.as_ref()?.mutated()
    }
}

/// A plugin's state about its callees (policies, webhooks), under keys of its choice.
#[derive(Debug, Default)]
struct Memory {
    /// The object as the plugin left it.
    output: Option<Value>,
    /// The same with the fields that the request's version lacks, if they may have been mutated.
    whole: Option<Value>,
    /// The callees that request reinvocation if the object changes after them.
    called: HashSet<String>,
    /// The subset after which the object did change.
    again: HashSet<String>,
}

impl Memory {
    fn changed(&mut self) {
        self.again.extend(self.called.drain());
    }
}

impl Reinvocation {
    pub(super) fn of(whole: Option<Arc<WholeObjects>>) -> Self {
        Reinvocation(Mutex::new(Rounds { whole, ..Rounds::default() }))
    }

    pub(super) fn whole_objects(&self) -> Option<Arc<WholeObjects>> {
        self.0.lock().whole.clone()
    }

    pub(super) fn requested_version(&self) -> Option<Str> {
        self.0.lock().requested_version.clone()
    }

    pub(super) fn set_requested_version(&self, version: &str) {
        self.0.lock().requested_version = Some(version.into());
    }

    /// Keeps a validating plugin's guard until the write has been stored or has failed.
    #[doc(hidden)]
    pub fn hold(&self, guard: Box<dyn std::any::Any + Send>) {
        self.0.lock().held.push(guard);
    }

    /// Returns whether this is the second round.
    pub fn is_second(&self) -> bool {
        self.0.lock().is_second
    }

    /// Starts the second round, if one is needed.
    pub(super) fn begin_second(&self) -> bool {
        let mut rounds = self.0.lock();
        rounds.is_second = rounds.wanted;
        rounds.wanted
    }

    /// Marks the start of a plugin's run. In the second round, detects whether other plugins have changed the object
    /// since.
    pub fn begin(&self, plugin: &'static str, object: &Value) {
        let mut rounds = self.0.lock();
        let (is_second, whole) = (rounds.is_second, rounds.mutated());
        let memory = rounds.plugins.entry(plugin).or_default();
        if is_second && (memory.output.as_ref() != Some(object) || memory.whole != whole) {
            memory.changed();
        }
    }

    /// Returns whether a plugin should invoke a callee: always in the first round, and in the second only if needed.
    pub fn may_call(&self, plugin: &'static str, key: &str) -> bool {
        let rounds = self.0.lock();
        !rounds.is_second || rounds.plugins.get(plugin).is_some_and(|memory| memory.again.contains(key))
    }

    /// Records that a callee changed the object, so earlier callees are reinvoked and all plugins run again.
    pub fn changed(&self, plugin: &'static str) {
        let mut rounds = self.0.lock();
        rounds.wanted = true;
        rounds.plugins.entry(plugin).or_default().changed();
    }

    /// Records a call to a callee that requests reinvocation if the object changes.
    pub fn called(&self, plugin: &'static str, key: String) {
        self.0.lock().plugins.entry(plugin).or_default().called.insert(key);
    }

    /// Records what decoding has dropped from the result of a callee's patch, which replaces the client's document.
    #[doc(hidden)]
    pub fn note_patched(&self, notation: Notation) {
        self.0.lock().notation = Some(notation);
    }

    /// Records the Scale that mutating admission sees: the client's, with all mutations so far.
    #[doc(hidden)]
    pub fn note_scale(&self, scale: Value) {
        self.0.lock().scale = Some(scale);
    }

    /// Returns the Scale that was last recorded.
    #[doc(hidden)]
    pub fn scale(&self) -> Option<Value> {
        self.0.lock().scale.clone()
    }

    /// Takes the notation of the last patch, if there was one.
    pub(crate) fn take_notation(&self) -> Option<Notation> {
        self.0.lock().notation.take()
    }

    /// Records that the write is a PUT or an apply that found no object.
    pub(crate) fn note_create_by_update(&self) {
        self.0.lock().creates_by_update = true;
    }

    /// Returns, during mutation, whether a create comes from a PUT or an apply. Unlike a POST, those name the object in
    /// their path, and were authorized for that name.
    pub fn creates_by_update(&self) -> bool {
        self.0.lock().creates_by_update
    }

    /// Records a plugin's output.
    pub fn end(&self, plugin: &'static str, object: &Value) {
        let mut rounds = self.0.lock();
        let whole = rounds.mutated();
        let memory = rounds.plugins.entry(plugin).or_default();
        (memory.output, memory.whole) = (Some(object.clone()), whole);
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn those_are_called_again_after_whom_the_object_has_changed() {
        let rounds = Reinvocation::default();
        let object = object! { "a" => 1 };
        rounds.begin("p", &Value::object());
        for key in ["first", "second"] {
            assert!(rounds.may_call("p", key));
            if key == "second" {
                rounds.changed("p");
            }
            rounds.called("p", key.to_owned());
        }
        rounds.end("p", &object);
        assert!(rounds.begin_second());
        rounds.begin("p", &object);
        assert!(rounds.may_call("p", "first"));
        assert!(!rounds.may_call("p", "second"));
        // Another plugin changes it in between.
        rounds.begin("p", &object! { "a" => 2 });
        assert!(rounds.may_call("p", "second"));
    }

    #[test]
    fn there_is_no_second_round_where_nothing_has_changed() {
        let rounds = Reinvocation::default();
        rounds.begin("p", &Value::object());
        rounds.called("p", "one".to_owned());
        rounds.end("p", &Value::object());
        assert!(!rounds.begin_second());
    }
}
