//! `--record-refusals`: the requests that authorization refused, from which a test learns what its role lacks.

mod hooks;
mod page;

use std::{fmt, sync::Arc};

use apimachinery::request::RequestInfo;
use auth::User;
use generic_server::logging::escaped;
pub(super) use hooks::{authorizer, escalation};
use parking_lot::Mutex;

use super::assembly::Assembly;

/// The number of different refusals that are kept. Later ones are only counted.
const MAX_KEPT: usize = 1000;
/// The length in bytes at which each text of a refusal is cut.
const MAX_TEXT: usize = 1024;

/// A request that authorization refused, once or several times. It displays as one line.
///
/// The texts that do not apply to the request are empty.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Refusal {
    /// The user's name, such as `system:serviceaccount:NAMESPACE:NAME`.
    pub user: String,
    /// The verb, as in a role. An attempt to grant permissions that the user lacks has `escalate` or `bind`.
    pub verb: String,
    /// The API group, which is empty for the core group.
    pub group: String,
    /// The resource's plural name.
    pub resource: String,
    /// The subresource.
    pub subresource: String,
    /// The namespace.
    pub namespace: String,
    /// The object's name.
    pub name: String,
    /// The path, if it names no resource.
    pub path: String,
    /// What the authorizer said the last time, such as that a bound role does not exist.
    pub reason: String,
    /// How often it was refused.
    pub count: u64,
}

impl Refusal {
    fn new(user: &User, info: &RequestInfo, reason: &str) -> Self {
        let cut = |text: &str| text[..text.floor_char_boundary(MAX_TEXT)].to_owned();
        Refusal {
            user: cut(&user.name),
            verb: cut(info.verb_name()),
            group: cut(&info.group),
            resource: cut(&info.resource),
            subresource: cut(&info.subresource),
            namespace: cut(&info.namespace),
            name: cut(&info.name),
            path: cut(if info.is_resource { "" } else { info.path.as_str() }),
            reason: cut(reason),
            count: 1,
        }
    }

    fn key(&self) -> [&String; 8] {
        let Refusal { user, verb, group, resource, subresource, namespace, name, path, .. } = self;
        [name, resource, verb, user, group, subresource, namespace, path]
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refusal { user, verb, group, resource, subresource, namespace, name, path, reason, count } = self;
        let part = |before: &str, text: &str| if text.is_empty() { String::new() } else { format!("{before}{text}") };
        let times = if *count > 1 { format!(" ({count} times)") } else { String::new() };
        let (group, subresource, name) = (part(".", group), part("/", subresource), part(" named ", name));
        let (namespace, reason) = (part(" in the namespace ", namespace), part(": ", reason));
        let what = format!("{path}{resource}{group}{subresource}{name}{namespace}");
        f.write_str(&escaped(&format!("{user} cannot {verb} {what}{times}{reason}")))
    }
}

/// The refusals so far, which display as one line each.
#[derive(Clone, Debug, Default)]
pub struct Refusals {
    /// In the order in which they first happened.
    pub kept: Vec<Refusal>,
    /// The number of refused requests that found no room.
    dropped: u64,
}

impl fmt::Display for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kept.iter().try_for_each(|refusal| writeln!(f, "{refusal}"))?;
        if self.dropped > 0 {
            writeln!(f, "{} further refusals were not recorded", self.dropped)?;
        }
        Ok(())
    }
}

/// One server's record of refusals.
#[derive(Default)]
pub struct RefusalLog(Mutex<Refusals>);

impl RefusalLog {
    /// Returns a copy of the refusals so far.
    pub fn get(&self) -> Refusals {
        self.0.lock().clone()
    }

    /// Returns the refusals, and forgets them.
    pub fn take(&self) -> Refusals {
        std::mem::take(&mut self.0.lock())
    }

    fn add(&self, refusal: Refusal) {
        let mut all = self.0.lock();
        if let Some(known) = all.kept.iter_mut().find(|known| known.key() == refusal.key()) {
            *known = Refusal { count: known.count + 1, ..refusal };
        } else if all.kept.len() < MAX_KEPT {
            all.kept.push(refusal.clone());
            drop(all);
            tracing::warn!("request refused: {refusal}");
        } else {
            all.dropped += 1;
        }
    }
}

impl Assembly<'_> {
    /// Returns the record, if the server keeps one.
    pub(super) fn refusals(&self) -> Option<&Arc<RefusalLog>> {
        self.config.recording.refusals.then_some(&self.environment.refusals)
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::request::{Query, resolve};

    use super::*;

    #[test]
    fn record_is_bounded() {
        let log = RefusalLog::default();
        let user = User { name: format!("a\n{}", "€".repeat(MAX_TEXT)).into(), ..User::default() };
        for number in (0..MAX_KEPT + 5).chain([0]) {
            log.add(Refusal::new(&user, &resolve("GET", &format!("/{number}"), &Query::default()), ""));
        }
        let all = log.take();
        assert_eq!((all.kept.len(), all.dropped, all.kept[0].count), (MAX_KEPT, 5, 2));
        assert!(all.kept[0].user.len() <= MAX_TEXT);
        assert_eq!(all.to_string().lines().count(), MAX_KEPT + 1);
        assert_eq!(log.get().to_string(), "");
    }
}
