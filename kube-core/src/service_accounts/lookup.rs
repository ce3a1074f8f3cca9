//! Looks up the objects that a token is bound to: its service account, and a pod, secret, or node.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use apimachinery::{
    Str, Value,
    codec::{json, scan},
    go_text::quote,
    meta::{Meta, TimeForm, Timestamp},
};
use async_trait::async_trait;
use authn::{TokenBasis, TokenError};
use registry::{Lister, Listers};
use storage::cache::{CacheEntry, Object, ReadAt};

use super::claims::LEEWAY;

/// Listers for the objects that tokens can be bound to.
#[derive(Clone)]
pub struct Lookup {
    pub(super) accounts: Arc<Lister>,
    pub(super) pods: Arc<Lister>,
    pub(crate) secrets: Arc<Lister>,
    pub(super) nodes: Arc<Lister>,
}

/// The kinds of objects that tokens are bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Account,
    /// The account of a secret-based token. Upstream's messages differ, and the token is invalid as soon as the
    /// account's deletion begins.
    LegacyAccount,
    Pod,
    Secret,
    /// The Secret that holds a token, which is invalid as soon as its deletion begins.
    TokenSecret,
    Node,
}

/// An object that a token is bound to.
#[derive(Debug)]
pub(crate) struct Bound {
    kind: Kind,
    namespace: Str,
    name: Str,
    uid: Str,
    key: String,
    /// The [`Object::serial`] of the state that last matched, which need not be examined again.
    seen: AtomicU64,
}

/// The objects that a token depends on.
pub(crate) struct BoundObjects {
    lookup: Lookup,
    pub(super) objects: Vec<Bound>,
}

impl fmt::Debug for BoundObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

#[async_trait]
impl TokenBasis for BoundObjects {
    async fn is_gone(&self) -> bool {
        let now = Timestamp::now().seconds();
        for bound in &self.objects {
            // While a cache loads, every open watch would ask the store instead.
            if self.lookup.lister(bound.kind).cache().synced().is_ok()
                && matches!(self.lookup.check(bound, now).await, Err(TokenError::Invalid(_)))
            {
                return true;
            }
        }
        false
    }
}

const INVALIDATED: &str = "service account token has been invalidated";

impl Lookup {
    /// Creates a lookup from a server's listers.
    pub fn new(listers: &Listers) -> Self {
        let lister = |plural: &str| listers.of("", plural).clone();
        Lookup {
            accounts: lister("serviceaccounts"),
            pods: lister("pods"),
            secrets: lister("secrets"),
            nodes: lister("nodes"),
        }
    }

    fn lister(&self, kind: Kind) -> &Arc<Lister> {
        match kind {
            Kind::Account | Kind::LegacyAccount => &self.accounts,
            Kind::Pod => &self.pods,
            Kind::Secret | Kind::TokenSecret => &self.secrets,
            Kind::Node => &self.nodes,
        }
    }

    /// Describes a bound object to look up.
    pub(super) fn bound(&self, kind: Kind, namespace: &str, name: &str, uid: &str) -> Bound {
        let namespace = if kind == Kind::Node { "" } else { namespace };
        Bound {
            kind,
            namespace: namespace.into(),
            name: name.into(),
            uid: uid.into(),
            key: self.lister(kind).key(namespace, name),
            seen: AtomicU64::new(0),
        }
    }

    /// Describes the Secret that holds a token.
    pub(crate) fn token_secret(&self, secret: Meta<'_>) -> Bound {
        self.bound(Kind::TokenSecret, secret.namespace(), secret.name(), secret.uid())
    }

    /// Follows a token's objects.
    pub(crate) fn objects(&self, objects: Vec<Bound>) -> BoundObjects {
        BoundObjects { lookup: self.clone(), objects }
    }

    /// Checks that the object still exists and is the one the token was issued for. `now` is in seconds.
    pub(super) async fn check(&self, bound: &Bound, now: i64) -> Result<(), TokenError> {
        if self.is_cached(bound, now) {
            return Ok(());
        }
        // Another server may have just created the object, or created it again.
        let found = stored(self.lister(bound.kind), &bound.namespace, &bound.name).await?;
        found.ok_or_else(|| bound.gone()).and_then(|object| bound.judge(&object, now)).map_err(TokenError::Invalid)
    }

    /// Returns whether the cache alone shows that [`Self::check`] passes.
    pub(super) fn is_cached(&self, bound: &Bound, now: i64) -> bool {
        let Ok(snapshot) = self.lister(bound.kind).cache().synced() else { return false };
        let Some(object) = snapshot.get(&bound.key).and_then(CacheEntry::object) else { return false };
        object.serial() == bound.seen.load(Ordering::Relaxed) || bound.judge(object, now).is_ok()
    }

    /// Returns a service account's latest state.
    pub(super) async fn account(&self, namespace: &str, name: &str) -> Option<Value> {
        let object = self.accounts.get(namespace, name, ReadAt::Latest).await.ok()?;
        json::decode(&object.json()).ok()
    }

    /// Returns a secret's latest state.
    pub(super) async fn secret(&self, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, TokenError> {
        stored(&self.secrets, namespace, name).await
    }
}

/// Returns an object's latest state. Failing to read it proves nothing about a token.
async fn stored(lister: &Lister, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, TokenError> {
    let found = match lister.cache().is_current() {
        true => lister.find(namespace, name).await,
        false => lister.find_in_store(namespace, name).await,
    };
    found.map_err(|status| TokenError::undecided(status.message))
}

impl Bound {
    fn judge(&self, object: &Object, now: i64) -> Result<(), String> {
        let json = object.json();
        let text = |path: &[&str]| scan::text(&json, path);
        let uid = text(&["metadata", "uid"]).unwrap_or_default();
        if *uid != *self.uid {
            return Err(self.another(&uid));
        }
        match text(&["metadata", "deletionTimestamp"]) {
            None => self.seen.store(object.serial(), Ordering::Relaxed),
            Some(at) => {
                let at = Timestamp::parse(&at, TimeForm::Seconds).map_or(i64::MAX, Timestamp::seconds);
                if matches!(self.kind, Kind::LegacyAccount | Kind::TokenSecret) || at < now - LEEWAY {
                    return Err(self.deleted());
                }
            }
        }
        Ok(())
    }

    fn gone(&self) -> String {
        match self.kind {
            Kind::Account | Kind::LegacyAccount => format!("serviceaccounts {} not found", quote(&self.name)),
            _ => INVALIDATED.to_owned(),
        }
    }

    fn deleted(&self) -> String {
        match self.kind {
            Kind::LegacyAccount => format!("ServiceAccount {}/{} has been deleted", self.namespace, self.name),
            Kind::Account => format!("service account {}/{} has been deleted", self.namespace, self.name),
            _ => INVALIDATED.to_owned(),
        }
    }

    fn another(&self, found: &str) -> String {
        let claimed = &self.uid;
        let bound = match self.kind {
            Kind::Account => return format!("service account UID ({found}) does not match claim ({claimed})"),
            Kind::LegacyAccount => return format!("ServiceAccount UID ({found}) does not match claim ({claimed})"),
            Kind::Pod => "pod",
            Kind::Secret | Kind::TokenSecret => "secret",
            Kind::Node => "node",
        };
        format!("{bound} UID ({found}) does not match service account {bound} ref claim ({claimed})")
    }
}
