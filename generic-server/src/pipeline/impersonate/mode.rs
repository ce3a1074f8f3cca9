//! Impersonation modes: the identities each covers and the permissions it requires.

use std::{future::Future, pin::Pin, time::Instant};

use apimachinery::{
    Str,
    meta::{GvrRef, domains::domain_prefixed_path, go_text::quote, status::Status},
    request::{RequestInfo, Verb, resource_info},
};
use auth::{Authorizer, User, node_of_name, refusal_of, service_account_of_name};

use super::metrics::ImpersonationMetrics;

const AUTHENTICATION: &str = "authentication.k8s.io";
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";
const NODE_KEYS: &str = "authentication.kubernetes.io/associated-node-keys";
/// The number of groups or extra values at which a wildcard check is tried first.
const MANY: usize = 4;

/// A way to authorize impersonation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// A service account impersonating the node its token is bound to.
    AssociatedNode,
    /// Any node.
    ArbitraryNode,
    /// A service account.
    ServiceAccount,
    /// A user other than a node or service account, with groups, UID and extra.
    UserInfo,
    /// Any user, for any request.
    Legacy,
}

impl Mode {
    /// All modes, in the order they are tried.
    pub(super) const ALL: [Mode; 5] =
        [Mode::AssociatedNode, Mode::ArbitraryNode, Mode::ServiceAccount, Mode::UserInfo, Mode::Legacy];

    /// Returns the name used in verbs and metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Mode::AssociatedNode => "associated-node",
            Mode::ArbitraryNode => "arbitrary-node",
            Mode::ServiceAccount => "serviceaccount",
            Mode::UserInfo => "user-info",
            Mode::Legacy => "legacy",
        }
    }

    /// Returns the authorizing verb as shown in audit events, or an empty string for the unrestricted mode.
    pub(super) fn constraint(self) -> &'static str {
        match self {
            Mode::AssociatedNode => "impersonate:associated-node",
            Mode::ArbitraryNode => "impersonate:arbitrary-node",
            Mode::ServiceAccount => "impersonate:serviceaccount",
            Mode::UserInfo => "impersonate:user-info",
            Mode::Legacy => "",
        }
    }

    /// Returns whether this mode can impersonate the given user.
    pub(super) fn fits(self, wanted: &User, requestor: &User) -> bool {
        let name_alone = wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty();
        let (node, account) = (node_of_name(&wanted.name), service_account_of_name(&wanted.name));
        match self {
            Mode::AssociatedNode => name_alone && node.is_some_and(|node| is_on(requestor, node)),
            Mode::ArbitraryNode => name_alone && node.is_some(),
            Mode::ServiceAccount => name_alone && account.is_some(),
            Mode::UserInfo => node.is_none() && account.is_none(),
            Mode::Legacy => true,
        }
    }

    fn is_constrained(self) -> bool {
        self != Mode::Legacy
    }

    fn verb(self) -> String {
        if self.is_constrained() { format!("impersonate:{}", self.name()) } else { "impersonate".to_owned() }
    }
}

/// Returns whether the user is a service account whose token is bound to the node.
fn is_on(user: &User, node: &str) -> bool {
    let bound = user.extra.iter().find(|(key, _)| key == NODE_NAME).map(|(_, values)| values.as_slice());
    service_account_of_name(&user.name).is_some() && matches!(bound, Some([name]) if name == node)
}

/// One mode, tried for one request.
pub(super) struct Attempt<'a> {
    pub(super) mode: Mode,
    pub(super) authorizer: &'a dyn Authorizer,
    pub(super) metrics: &'a ImpersonationMetrics,
    pub(super) requestor: &'a User,
    pub(super) info: &'a RequestInfo,
    pub(super) wanted: &'a User,
    /// Whether the UID is checked after groups and extra, as it was before modes existed.
    pub(super) uid_last: bool,
}

impl Attempt<'_> {
    /// Authorizes the attempt and returns the user that the request continues as.
    ///
    /// # Errors
    /// Reports the first denied check.
    pub(super) async fn check(&self) -> Result<User, Status> {
        if self.mode.is_constrained() {
            self.authorize(&self.on_request()).await?;
        }
        self.authorize(&self.user_name()).await?;
        if !self.uid_last {
            self.uid().await?;
        }
        self.groups().await?;
        self.extra().await?;
        if self.uid_last {
            self.uid().await?;
        }
        Ok(self.actual_user())
    }

    /// Returns the attributes for authorizing the request itself under impersonation.
    fn on_request(&self) -> RequestInfo {
        let verb = format!("impersonate-on:{}:{}", self.mode.name(), self.info.verb_name());
        RequestInfo { verb: Verb::Other, method: verb.into(), ..self.info.clone() }
    }

    fn attributes(&self, group: &str, resource: &str, name: &str) -> RequestInfo {
        // Without modes, upstream gives the core group no version.
        let version = if self.uid_last && group.is_empty() { "" } else { "v1" };
        RequestInfo { name: name.into(), ..resource_info(&self.mode.verb(), GvrRef::new(group, version, resource)) }
    }

    /// Returns the API group of users and groups, which differs in the constrained modes.
    fn group_of_names(&self) -> &'static str {
        if self.mode.is_constrained() { AUTHENTICATION } else { "" }
    }

    fn user_name(&self) -> RequestInfo {
        let attributes = |resource, name| self.attributes(self.group_of_names(), resource, name);
        let name = &self.wanted.name;
        if let Some((namespace, name)) = service_account_of_name(name) {
            return RequestInfo { namespace: namespace.into(), ..attributes("serviceaccounts", name) };
        }
        match node_of_name(name).filter(|_| self.mode.is_constrained()) {
            // The node is already verified to be the requestor's own, so all nodes need the same permission.
            Some(_) if self.mode == Mode::AssociatedNode => attributes("nodes", "*"),
            Some(node) => attributes("nodes", node),
            None => attributes("users", name),
        }
    }

    async fn uid(&self) -> Result<(), Status> {
        if self.wanted.uid.is_empty() {
            return Ok(());
        }
        self.authorize(&self.attributes(AUTHENTICATION, "uids", &self.wanted.uid)).await
    }

    async fn groups(&self) -> Result<(), Status> {
        let groups = &self.wanted.groups;
        let attributes = |name| self.attributes(self.group_of_names(), "groups", name);
        if self.mode.is_constrained() {
            if groups.iter().any(|group| group.is_empty()) {
                return Err(self.refusal(&attributes(""), "impersonating the empty string group is not allowed"));
            }
            if groups.iter().any(|group| group == User::MASTERS) {
                let why = format!("impersonating the {} group is not allowed", User::MASTERS);
                return Err(self.refusal(&attributes(User::MASTERS), &why));
            }
            if groups.len() >= MANY && self.authorize(&attributes("*")).await.is_ok() {
                return Ok(());
            }
        }
        for group in groups {
            self.authorize(&attributes(group)).await?;
        }
        Ok(())
    }

    async fn extra(&self) -> Result<(), Status> {
        let extra = &self.wanted.extra;
        let attributes = |key: &str, value| {
            let attributes = self.attributes(AUTHENTICATION, "userextras", value);
            RequestInfo { subresource: key.into(), ..attributes }
        };
        if self.mode.is_constrained() {
            extra.iter().try_for_each(|(key, values)| valid_extra(key, values)).map_err(|why| {
                let attributes = self.attributes(AUTHENTICATION, "userextras", "");
                self.refusal(&attributes, &why)
            })?;
            let values: usize = extra.iter().map(|(_, values)| values.len()).sum();
            if values >= MANY && self.authorize(&attributes("*", "*")).await.is_ok() {
                return Ok(());
            }
        }
        for (key, values) in extra {
            for value in values {
                self.authorize(&attributes(key, value)).await?;
            }
        }
        Ok(())
    }

    /// Calls the authorizer. Boxed to keep its state out of every request's future.
    fn authorize<'f>(&'f self, info: &'f RequestInfo) -> Pin<Box<dyn Future<Output = Result<(), Status>> + Send + 'f>> {
        Box::pin(async move {
            let started = Instant::now();
            let anonymized = (self.mode == Mode::AssociatedNode).then(|| without_node(self.requestor));
            let user = anonymized.as_ref().unwrap_or(self.requestor);
            let decision = auth::decide(self.authorizer, info, user).await?;
            self.metrics.authorized(self.mode, decision.is_allowed(), started.elapsed());
            if decision.is_allowed() { Ok(()) } else { Err(self.refusal(info, &decision.reason)) }
        })
    }

    fn refusal(&self, info: &RequestInfo, reason: &str) -> Status {
        refusal_of(info, self.requestor, reason)
    }

    /// Returns the user with its implied groups added.
    fn actual_user(&self) -> User {
        let mut user = self.wanted.clone();
        if self.mode.is_constrained() && node_of_name(&user.name).is_some() {
            user.groups = vec!["system:nodes".into()];
        }
        if let (Some((namespace, _)), true) = (service_account_of_name(&user.name), user.groups.is_empty()) {
            let own = format!("system:serviceaccounts:{namespace}");
            user.groups = vec!["system:serviceaccounts".into(), own.into()];
        }
        if user.name != User::ANONYMOUS {
            return user.authenticated();
        }
        if !user.in_group("system:unauthenticated") {
            user.groups.push("system:unauthenticated".into());
        }
        user
    }
}

/// Returns the user that authorizers see when it impersonates its own node, which is identical on all nodes.
fn without_node(user: &User) -> User {
    let mut keys: Vec<Str> = user.extra.iter().map(|(key, _)| key.clone()).collect();
    keys.sort();
    User { extra: vec![(Str::new_static(NODE_KEYS), keys)], ..user.clone() }
}

fn valid_extra(key: &str, values: &[Str]) -> Result<(), String> {
    let holds =
        |holds: bool, why: &str| if holds { Ok(()) } else { Err(format!("impersonating {why} is not allowed")) };
    holds(!key.is_empty(), "the empty string key in extra")?;
    let faults = domain_prefixed_path(key, "extra.key");
    if !faults.is_empty() {
        let faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
        let faults = if faults.len() == 1 { faults[0].clone() } else { format!("[{}]", faults.join(", ")) };
        return Err(format!("impersonating an invalid key in extra is not allowed: {faults}"));
    }
    if key.chars().any(char::is_uppercase) {
        return Err(format!("impersonating a non-lowercase key in extra is not allowed: {}", quote(key)));
    }
    holds(!values.iter().any(|value| value.is_empty()), "the empty string value in extra")
}
