//! Fills in Secrets of type `kubernetes.io/service-account-token`, and deletes them with their service account.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{GrRef, Meta, names, status::Status},
};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use parking_lot::Mutex;
use storage::cache::Object;

use crate::{
    context::ControllerContext,
    follow::follow,
    objects,
    objects::Key,
    ready::Ready,
    workqueue::{Backoff, Outcome, Queue},
};

/// The type of the Secrets.
pub(crate) const TOKEN: &str = "kubernetes.io/service-account-token";
/// The annotation that names a Secret's account.
pub(crate) const ACCOUNT: &str = "kubernetes.io/service-account.name";
/// The annotation that ties a Secret to one incarnation of its account.
pub(crate) const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";

const SECRETS: GrRef<'static> = GrRef::new("", "secrets");
const ACCOUNTS: GrRef<'static> = GrRef::new("", "serviceaccounts");
const WORKERS: usize = 5;

/// A token Secret and the account that it names.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Token {
    secret: Key,
    account: Key,
    /// Empty until the Secret is tied to an account.
    account_uid: Str,
}

impl Token {
    fn of(secret: &Object) -> Option<Self> {
        if scan::text(&secret.json(), &["type"]).as_deref() != Some(TOKEN) {
            return None;
        }
        let annotation = |key| scan::text(&secret.json(), &["metadata", "annotations", key]).map(|v| Str::from(&*v));
        let name = annotation(ACCOUNT).filter(|name| !name.is_empty())?;
        let secret = Key::of(secret);
        let account = Key { namespace: secret.namespace.clone(), name };
        Some(Token { secret, account, account_uid: annotation(ACCOUNT_UID).unwrap_or_default() })
    }

    fn belongs_to(&self, account: &Value) -> bool {
        self.account_uid.is_empty() || self.account_uid == Meta::of(account).uid()
    }
}

/// Syncs a token Secret whenever it changes, or its account is deleted or replaced.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue: Queue<Token> = Queue::new("serviceaccount_tokens_secret", Backoff::default(), &shared.metrics);
    let by_account: Mutex<HashMap<Key, HashSet<Token>>> = Mutex::default();
    let of_secret = |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let (old, new) = (old.and_then(|old| Token::of(old)), new.and_then(|new| Token::of(new)));
        let mut by_account = by_account.lock();
        if let Some(old) = old {
            if by_account.get_mut(&old.account).is_some_and(|tokens| tokens.remove(&old) && tokens.is_empty()) {
                by_account.remove(&old.account);
            }
            if new.is_none() {
                queue.add(old);
            }
        }
        if let Some(new) = new {
            by_account.entry(new.account.clone()).or_default().insert(new.clone());
            queue.add(new);
        }
    };
    let of_account = |old: Option<&Arc<Object>>, _: Option<&Arc<Object>>| {
        let by_account = by_account.lock();
        let tokens = old.and_then(|old| by_account.get(&Key::of(old)));
        tokens.into_iter().flatten().for_each(|token| queue.add(token.clone()));
    };
    let (secrets, accounts) = (shared.lister("", SECRETS.resource), shared.lister("", ACCOUNTS.resource));
    let own = shared.clone();
    let sync = move |token: Token| {
        let shared = own.clone();
        async move { sync(&shared, &token).await }
    };
    tokio::select! {
        () = follow(accounts, of_account, || {}) => {}
        () = follow(secrets, of_secret, || ready.synced()) => {}
        () = queue.work(WORKERS, sync) => {}
    }
}

async fn sync(shared: &ControllerContext, token: &Token) -> Result<Outcome, Status> {
    let secrets = shared.lister("", SECRETS.resource);
    let Some(found) = secrets.find(&token.secret.namespace, &token.secret.name).await? else {
        return forget(shared, token).await;
    };
    if Token::of(&found).as_ref() != Some(token) {
        return Ok(Outcome::Done); // the change has queued it anew
    }
    let secret = secrets.decode(&found.json())?;
    let (client, path) = (shared.client(), token.secret.path(SECRETS.in_version("v1")));
    let Some(account) = account(shared, token).await? else {
        return objects::delete_leftover(&client, &path, &secret).await;
    };
    let Some(filled) = filled(shared, &secret, Meta::of(&account)).await? else {
        // Only the deletion of a cached account is noticed.
        let accounts = shared.lister("", ACCOUNTS.resource);
        let key = accounts.key(&token.account.namespace, &token.account.name);
        return Ok(if accounts.synced().await?.get(&key).is_some() { Outcome::Done } else { Outcome::Retry });
    };
    match client.update(&path, &filled).await {
        // An immutable Secret stays as it is, however often it is tried.
        Err(status) if status.code == 422 => {
            tracing::warn!(
                secret = ?token.secret,
                error = status.message,
                "failed to populate a service account token Secret; recreate it without immutable: true"
            );
            Ok(Outcome::Done)
        }
        result => objects::written(result),
    }
}

/// Reads a token's account from the store. A cache may lack a new account, or still have the one that it replaced.
async fn account(shared: &ControllerContext, token: &Token) -> Result<Option<Value>, Status> {
    let Key { namespace, name } = &token.account;
    if !names::dns1123_subdomain(name).is_empty() {
        return Ok(None); // no account has such a name, and it may be no valid key
    }
    let found = shared.lister("", ACCOUNTS.resource).value_in_store(namespace, name).await?;
    Ok(found.filter(|account| token.belongs_to(account)))
}

/// Returns the Secret with the CA, the namespace and a token, or `None` if it has them all.
async fn filled(shared: &ControllerContext, secret: &Value, account: Meta<'_>) -> Result<Option<Value>, Status> {
    let held = |key: &str| secret.str_at(&["data", key]).unwrap_or_default();
    let mut missing = Vec::new();
    let root_ca = BASE64.encode(shared.root_ca.as_bytes());
    if !root_ca.is_empty() && held("ca.crt") != root_ca {
        missing.push(("ca.crt", root_ca));
    }
    if held("namespace").is_empty() {
        missing.push(("namespace", BASE64.encode(account.namespace())));
    }
    if held("token").is_empty() {
        missing.push(("token", BASE64.encode(shared.token_keys.legacy_token(account, Meta::of(secret).name()).await?)));
    }
    if missing.is_empty() {
        return Ok(None);
    }
    let mut filled = secret.clone();
    for (key, value) in missing {
        filled.set(&["data", key], value);
    }
    filled.set(&["metadata", "annotations", ACCOUNT_UID], account.uid());
    Ok(Some(filled))
}

/// Removes a deleted Secret from its account's list of secrets.
async fn forget(shared: &ControllerContext, token: &Token) -> Result<Outcome, Status> {
    let Some(mut account) = account(shared, token).await? else { return Ok(Outcome::Done) };
    let listed = account.get("secrets").and_then(Value::as_array).unwrap_or_default();
    let is_other = |reference: &&Value| reference.str_at(&["name"]) != Some(&token.secret.name);
    let others: Vec<Value> = listed.iter().filter(is_other).cloned().collect();
    if others.len() == listed.len() {
        return Ok(Outcome::Done);
    }
    account.set(&["secrets"], others);
    objects::written(shared.client().update(&token.account.path(ACCOUNTS.in_version("v1")), &account).await)
}
