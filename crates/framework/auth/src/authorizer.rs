//! The authorizer interface and its decisions.

use std::sync::Arc;

use apimachinery::{Str, meta::status::Status, request::RequestInfo, value::Seen};
use async_trait::async_trait;

use super::{User, undecided};

/// The user and request to authorize.
#[derive(Clone, Debug)]
pub struct Attributes<'a> {
    /// The requesting user.
    pub user: &'a User,
    /// The action, from the resolved request or a review.
    pub info: &'a RequestInfo,
}

/// The outcome of an authorization check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Allowed.
    Allow,
    /// Denied, regardless of other authorizers.
    Deny,
    /// Deferred to the next authorizer, or denied if there is none.
    NoOpinion,
}

/// An authorizer's verdict, with its reason and any error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The verdict.
    pub verdict: Verdict,
    /// The reason, or what was missing; may be empty.
    pub reason: Str,
    /// An error that occurred during evaluation.
    pub error: Option<Str>,
}

impl Decision {
    /// Allows the request.
    pub fn allow(reason: impl Into<Str>) -> Self {
        Decision { verdict: Verdict::Allow, reason: reason.into(), error: None }
    }

    /// Denies the request, regardless of other authorizers.
    pub fn deny(reason: impl Into<Str>) -> Self {
        Decision { verdict: Verdict::Deny, reason: reason.into(), error: None }
    }

    /// Defers to other authorizers.
    pub fn no_opinion(reason: impl Into<Str>) -> Self {
        Decision { verdict: Verdict::NoOpinion, reason: reason.into(), error: None }
    }

    /// Creates the fallback decision for a failed evaluation.
    pub fn failed(verdict: Verdict, error: impl Into<Str>) -> Self {
        Decision { verdict, reason: Str::default(), error: Some(error.into()) }
    }

    /// Creates the decision of an authorizer that cannot read the objects it depends on; see [`undecided`].
    pub fn undecided(why: impl std::fmt::Display) -> Self {
        Decision::failed(Verdict::NoOpinion, undecided::message(why))
    }

    /// Returns the retryable error to respond with if the request is [`undecided`].
    pub fn retry_status(&self) -> Option<Status> {
        self.error.as_deref().and_then(undecided::status)
    }

    /// Returns whether the request is allowed, ignoring evaluation errors.
    pub fn is_allowed(&self) -> bool {
        self.verdict == Verdict::Allow
    }
}

/// An authorizer of requests.
#[async_trait]
pub trait Authorizer: Send + Sync {
    /// Authorizes a request.
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision;

    /// Authorizes a request again once this authorizer's caches have caught up with the store. Called only if the
    /// request would otherwise be refused. Returns `None` if the first decision stands.
    async fn reconsider(&self, _attributes: &Attributes<'_>) -> Option<Decision> {
        None
    }

    /// Lists what a user may do in a namespace. An authorizer that cannot enumerate its rules marks the list
    /// incomplete.
    async fn rules_of(&self, _user: &User, _namespace: &str) -> UserRules {
        UserRules { incomplete: true, ..UserRules::default() }
    }
}

/// The permissions of a user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserRules {
    /// Rules for resources.
    pub resource: Vec<ResourceRule>,
    /// Rules for non-resource paths.
    pub non_resource: Vec<NonResourceRule>,
    /// Whether rules may be missing.
    pub incomplete: bool,
    /// Errors from collecting the rules.
    pub errors: Vec<String>,
}

/// The verbs allowed on resources. `*` matches everything.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResourceRule {
    /// The verbs.
    pub verbs: Vec<Str>,
    /// The API groups.
    pub api_groups: Vec<Str>,
    /// The resources, including `resource/subresource` entries.
    pub resources: Vec<Str>,
    /// The object names; empty matches all.
    pub resource_names: Vec<Str>,
}

/// The verbs allowed on non-resource paths. A trailing `*` matches any suffix.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NonResourceRule {
    /// The verbs.
    pub verbs: Vec<Str>,
    /// The paths.
    pub urls: Vec<Str>,
}

impl UserRules {
    /// Returns rules that allow everything.
    pub fn everything() -> Self {
        let all = || vec![Str::new_static("*")];
        UserRules {
            resource: vec![ResourceRule {
                verbs: all(),
                api_groups: all(),
                resources: all(),
                resource_names: Vec::new(),
            }],
            non_resource: vec![NonResourceRule { verbs: all(), urls: all() }],
            ..UserRules::default()
        }
    }

    /// Adds another authorizer's rules.
    pub fn extend(&mut self, more: UserRules) {
        self.resource.extend(more.resource);
        self.non_resource.extend(more.non_resource);
        self.incomplete |= more.incomplete;
        self.errors.extend(more.errors);
    }
}

/// The authorization modes that need no state or configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Allows every request of an authenticated user. Differs: an anonymous one gets no resource, no page below `/debug`
    /// and no log.
    AlwaysAllow,
    /// `AlwaysDeny`
    AlwaysDeny,
}

#[async_trait]
impl Authorizer for Mode {
    async fn authorize(&self, Attributes { user, info }: &Attributes<'_>) -> Decision {
        match self {
            Mode::AlwaysAllow if user.is_anonymous() && reveals_data(info) => {
                Decision::no_opinion("AlwaysAllow does not allow this without credentials")
            }
            Mode::AlwaysAllow => Decision::allow(""),
            Mode::AlwaysDeny => Decision::no_opinion("Everything is forbidden."),
        }
    }

    async fn rules_of(&self, user: &User, _namespace: &str) -> UserRules {
        match self {
            Mode::AlwaysAllow if user.is_anonymous() => UserRules { incomplete: true, ..UserRules::default() },
            Mode::AlwaysAllow => UserRules::everything(),
            Mode::AlwaysDeny => UserRules::default(),
        }
    }
}

/// Snapshots, forks and reports are served below `/debug`, and they show as much as the resources do.
fn reveals_data(info: &RequestInfo) -> bool {
    info.is_resource || matches!(info.path.split('/').find(|segment| !segment.is_empty()), Some("debug" | "logs"))
}

/// An authorizer that allows everything for system:masters and queries the inner authorizers in order for all other
/// users.
pub struct SystemMasters(pub Vec<Arc<dyn Authorizer>>);

#[async_trait]
impl Authorizer for SystemMasters {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        if attributes.user.in_group(User::MASTERS) {
            return Decision::allow("");
        }
        let mut refusals = Vec::new();
        for authorizer in &self.0 {
            let decision = authorizer.authorize(attributes).await;
            match decision.verdict {
                Verdict::Allow => return decision,
                Verdict::NoOpinion if decision.reason.is_empty() && decision.error.is_none() => {}
                Verdict::NoOpinion => refusals.push(decision),
                Verdict::Deny => {
                    let before = self.0.iter().take_while(|other| !Arc::ptr_eq(other, authorizer)).count();
                    return overturn(&self.0[..before], attributes, &refusals).await.unwrap_or(decision);
                }
            }
        }
        if let Some(decision) = overturn(&self.0, attributes, &refusals).await {
            return decision;
        }
        let errors: Vec<Str> = refusals.iter().filter_map(|refusal| refusal.error.clone()).collect();
        let reasons: Vec<Str> = refusals.into_iter().map(|one| one.reason).filter(|one| !one.is_empty()).collect();
        let reason = match reasons.as_slice() {
            [one] => one.clone(),
            several => several.join("\n").into(),
        };
        Decision { verdict: Verdict::NoOpinion, reason, error: aggregate(&errors).map(Str::from) }
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        let mut rules = UserRules::default();
        for authorizer in &self.0 {
            rules.extend(authorizer.rules_of(user, namespace).await);
        }
        rules
    }
}

/// Returns the decision that replaces a refusal: one of the authorizers that had no opinion cannot decide yet, or allows
/// the request once it has caught up. Anonymous requests do not get to cause reads of the store.
async fn overturn(
    authorizers: &[Arc<dyn Authorizer>],
    attributes: &Attributes<'_>,
    refusals: &[Decision],
) -> Option<Decision> {
    let mut undecided = refusals.iter().find(|refusal| refusal.retry_status().is_some()).cloned();
    if undecided.is_some() || attributes.user.is_anonymous() {
        return undecided;
    }
    for authorizer in authorizers {
        match authorizer.reconsider(attributes).await {
            Some(decision) if decision.is_allowed() => return Some(decision),
            Some(decision) if decision.retry_status().is_some() => undecided = Some(decision),
            _ => {}
        }
    }
    undecided
}

/// Joins errors into one message in upstream's format, without duplicates.
pub fn aggregate<T: AsRef<str>>(errors: &[T]) -> Option<String> {
    let mut seen: Seen<&str> = Seen::default();
    let told: Vec<&str> = errors.iter().map(AsRef::<str>::as_ref).filter(|error| seen.insert(*error)).collect();
    match told.as_slice() {
        [] => None,
        [one] => Some((*one).to_owned()),
        several => Some(format!("[{}]", several.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::request::{Query, resolve};

    use super::*;

    async fn decide(mode: Mode, user: &User, path: &str) -> bool {
        let info = resolve("GET", path, &Query::default());
        SystemMasters(vec![Arc::new(mode)]).authorize(&Attributes { user, info: &info }).await == Decision::allow("")
    }

    /// An authorizer with a fixed decision.
    struct Says(Decision);

    #[async_trait]
    impl Authorizer for Says {
        async fn authorize(&self, _: &Attributes<'_>) -> Decision {
            self.0.clone()
        }
    }

    #[tokio::test]
    async fn the_first_opinion_counts_and_what_led_to_none_is_told() {
        let check = async |said: &[Decision], expect: Decision| {
            let info = resolve("GET", "/api/v1/pods", &Query::default());
            let all = said.iter().map(|one| Arc::new(Says(one.clone())) as Arc<dyn Authorizer>).collect();
            let user = User::anonymous();
            let found = SystemMasters(all).authorize(&Attributes { user: &user, info: &info }).await;
            assert_eq!(found, expect, "{said:?}");
        };
        let (none, broken) = (Decision::no_opinion("a"), Decision::failed(Verdict::NoOpinion, "e"));
        check(&[], Decision::no_opinion("")).await;
        check(&[none.clone(), Decision::no_opinion(""), Decision::no_opinion("b")], Decision::no_opinion("a\nb")).await;
        check(&[none.clone(), Decision::deny("c"), Decision::allow("")], Decision::deny("c")).await;
        check(&[broken.clone(), Decision::allow("c")], Decision::allow("c")).await;
        check(&[broken.clone(), none.clone()], Decision { error: Some("e".into()), ..none.clone() }).await;
        let failed = Decision::failed(Verdict::NoOpinion, "[e, f]");
        check(&[broken.clone(), Decision::failed(Verdict::NoOpinion, "f"), broken.clone()], failed).await;
        let denied = Decision::failed(Verdict::Deny, "f");
        check(&[broken, denied.clone(), none], denied).await;
    }

    #[tokio::test]
    async fn system_masters_are_asked_by_nobody() {
        let (stranger, master) = (User::anonymous(), User::loopback());
        assert!(!decide(Mode::AlwaysDeny, &stranger, "/healthz").await);
        assert!(decide(Mode::AlwaysDeny, &master, "/api/v1/pods").await);
    }

    #[tokio::test]
    async fn always_allow_shows_strangers_no_data() {
        let (stranger, known) = (User::anonymous(), User::default().authenticated());
        for (path, is_public) in [
            ("/healthz", true),
            ("/apis/apps/v1", true),
            ("/api/v1/pods", false),
            ("/apis/example.com/v1/namespaces/a/widgets/b/status", false),
            ("/debug/storage/snapshot", false),
            ("/logs/syslog", false),
        ] {
            assert_eq!(decide(Mode::AlwaysAllow, &stranger, path).await, is_public, "{path}");
            assert!(decide(Mode::AlwaysAllow, &known, path).await, "{path}");
        }
    }

    #[test]
    fn many_errors_are_each_reported_once() {
        let errors: Vec<String> = (0..100_000).map(|i| (i % 50_000).to_string()).collect();
        assert_eq!(aggregate(&errors), Some(format!("[{}]", errors[..50_000].join(", "))));
    }
}
