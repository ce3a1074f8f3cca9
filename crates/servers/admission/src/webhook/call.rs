//! Calls a webhook and classifies its failures.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use apimachinery::{
    Str, Value,
    meta::status::{Quotes, Status},
};
use generic_server::{
    audit::{self, Party},
    response::deadline_exceeded,
};
use outbound::Call;
use traces::Span;

use crate::{
    engine::MatchedWrite,
    webhook::{
        Target, Webhooks, review,
        review::{Answer, Unreadable},
        source::Hook,
    },
};

/// The maximum response size. Many webhooks return the request with its two objects, and a patch may contain a third,
/// inflated by base64.
const LIMIT: usize = 16 << 20;

/// The reason a webhook did not allow a write.
#[derive(Debug, PartialEq)]
pub(super) enum Failure {
    /// A failed call, subject to the failure policy, with the status code for metrics.
    Call(String, u16),
    /// A failed call whose response had this error code.
    ErrorPage(String, u16),
    /// A failed call that got no whole response, so its message quotes none.
    Unanswered(String),
    /// A rejection by the webhook.
    Rejected(Box<Status>),
    /// An error that fails the request regardless of the failure policy.
    Broken(Box<Status>),
}

impl Failure {
    /// Returns the status sent to the client.
    pub(super) fn into_status(self, hook: &str) -> Status {
        let failed = |why| Status::internal_error(format!("failed calling webhook {hook:?}: {why}"));
        match self {
            Failure::Call(why, _) => failed(why),
            Failure::ErrorPage(why, _) => failed(why).quoting(Quotes::Peer),
            Failure::Unanswered(why) => failed(why).quoting(Quotes::Names),
            Failure::Rejected(status) | Failure::Broken(status) => *status,
        }
    }

    /// Returns the error type and status code for metrics.
    fn label(&self) -> (&'static str, u16) {
        match self {
            Failure::Call(_, code) | Failure::ErrorPage(_, code) => ("calling_webhook_error", *code),
            Failure::Unanswered(_) => ("calling_webhook_error", 503),
            Failure::Rejected(status) => ("no_error", status.code),
            Failure::Broken(_) => ("apiserver_internal_error", 0),
        }
    }
}

/// Records a call's time when it is dropped, so that a webhook shows as slow even if every client gives up on it.
struct PendingCall<'a> {
    webhooks: &'a Webhooks,
    target: &'a Target<'a>,
    found: &'a MatchedWrite<'a>,
    mutating: bool,
    begun: Instant,
    has_ended: bool,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        let (hook, a, took) = (self.target.hook, self.found.subject.a, self.begun.elapsed());
        if self.mutating {
            a.audit.took(audit::Layer::MutatingWebhook, took);
        } else {
            a.audit.took_at_once(audit::Layer::ValidatingWebhook, took);
        }
        hook.latencies.timed(self.begun, took, histograms::recent::SLOW_WEBHOOK, || {
            format!("{} {}", a.operation.name(), a.row.plural)
        });
        if !self.has_ended {
            a.audit.blame(Party::Webhook);
            self.webhooks.metrics.called(&hook.name, self.webhooks.kind, a.operation, hook.fail, 503, took);
        }
    }
}

impl Webhooks {
    /// Calls a webhook for a write.
    pub(super) async fn call(
        &self,
        target: &Target<'_>,
        found: &MatchedWrite<'_>,
        mutating: bool,
    ) -> (Result<Answer, Failure>, Vec<String>) {
        match self.ask(target, found, mutating).await {
            Ok(mut answer) => {
                let warnings = std::mem::take(&mut answer.warnings);
                for (key, value) in std::mem::take(&mut answer.annotations) {
                    let key = format!("{}/{key}", target.hook.name);
                    found.subject.a.annotate(audit::Level::Metadata, key, value);
                }
                let allowed = answer.allowed;
                let refusal = || Failure::Rejected(Box::new(refusal(&target.hook.name, &answer.result)));
                let refused = (!allowed).then(refusal);
                (refused.map_or(Ok(answer), Err), warnings)
            }
            Err(failure) => (Err(failure), Vec::new()),
        }
    }

    async fn ask(&self, target: &Target<'_>, found: &MatchedWrite<'_>, mutating: bool) -> Result<Answer, Failure> {
        let hook = target.hook;
        let a = found.subject.a;
        if a.dry_run && !hook.allows_dry_run {
            let why = format!("admission webhook {:?} does not support dry run", hook.name.as_str());
            return Err(Failure::Broken(Box::new(Status::bad_request(why).quoting(Quotes::Names))));
        }
        let Some(version) = hook.review else {
            let why = "could not create admission objects: webhook does not accept known AdmissionReview versions (v1, \
                       v1beta1)";
            return Err(Failure::Call(why.into(), 400));
        };
        let Some(timeout) = timeout(hook.timeout, a.audit.deadline(), Instant::now()) else {
            return Err(Failure::Broken(Box::new(deadline_exceeded())));
        };
        let uid = uuid::Uuid::new_v4().to_string();
        let document = review::question(version, &uid, found, target);
        let span = span(target, found, mutating, &uid);
        let mut pending =
            PendingCall { webhooks: self, target, found, mutating, begun: Instant::now(), has_ended: false };
        let annotate = |key: String, why: &'static str| a.audit.annotate(key, why);
        let bounds = Call { timeout, limit: LIMIT };
        let call = pin!(hook.client.call_noting(document, bounds, &annotate));
        let body = span.within(call).await;
        if body.is_ok() {
            span.event("Request completed", |_| {});
        }
        pending.has_ended = true;
        drop(pending);
        let body = body.map_err(|error| match error.code() {
            Some(code) => Failure::ErrorPage(format!("failed to call webhook: {error}"), code),
            None => Failure::Unanswered(format!("failed to call webhook: {error}")),
        })?;
        review::answer(version, &uid, mutating, &body).map_err(|unreadable| match unreadable {
            Unreadable::Undecodable(why) => Failure::Call(format!("failed to call webhook: {why}"), 503),
            Unreadable::Invalid(why) => Failure::Call(format!("received invalid webhook response: {why}"), 503),
        })
    }

    /// Records a call and its outcome. Returns `true` if the failure should be ignored.
    pub(super) fn observe<T>(
        &self,
        target: &Target<'_>,
        found: &MatchedWrite<'_>,
        result: &Result<T, Failure>,
        begun: Instant,
    ) -> bool {
        let (hook, operation) = (target.hook, found.subject.a.operation);
        record(hook, found, result.as_ref().err());
        let ignored =
            matches!(result, Err(Failure::Call(..) | Failure::ErrorPage(..) | Failure::Unanswered(_))) && !hook.fail;
        let (error, code) = result.as_ref().err().map_or(("", 200), Failure::label);
        let rejected = result.is_err() && !ignored;
        self.metrics.called(&hook.name, self.kind, operation, rejected, code, begun.elapsed());
        if rejected {
            let is_denial = matches!(result, Err(Failure::Rejected(_)));
            found.subject.a.audit.blame(if is_denial { Party::Monitored } else { Party::Webhook });
            self.metrics.rejected(&hook.name, self.kind, operation, error, code);
        }
        if let (Err(Failure::Call(why, _) | Failure::ErrorPage(why, _) | Failure::Unanswered(why)), true) =
            (result, ignored)
        {
            tracing::warn!(
                webhook = %hook.name,
                error = %why,
                "failed calling webhook, failing open (failurePolicy: Ignore); check its pods and Service"
            );
            self.metrics.failed_open(&hook.name, self.kind);
        }
        ignored
    }
}

/// Records whether a webhook works, after a call. `status` shows this, so it has nothing of a response but its code.
fn record(hook: &Hook, found: &MatchedWrite<'_>, failure: Option<&Failure>) {
    const HIDDEN: &str = "is not shown, because it may quote credentials";
    let a = found.subject.a;
    let error = match failure {
        Some(Failure::Rejected(status)) if status.code >= 500 => {
            hook.crashes.extend(a, &found.documents.object);
            None
        }
        None | Some(Failure::Rejected(_)) => {
            hook.crashes.end(a, failure.is_none());
            None
        }
        Some(Failure::Unanswered(why)) => Some(why.clone()),
        // The request was at fault, and no call was made.
        Some(Failure::Broken(status)) if status.code != 500 => return,
        Some(Failure::ErrorPage(_, code)) => Some(format!("its response had the code {code}, and {HIDDEN}")),
        Some(Failure::Call(..) | Failure::Broken(_)) => Some(format!("its response was invalid, and {HIDDEN}")),
    };
    hook.client.record(error.as_deref());
}

/// Returns the timeout of a call: the webhook's own or what is left of the request's, rounded up to whole seconds.
/// Returns `None` if nothing is left.
fn timeout(own: Duration, deadline: Option<Instant>, now: Instant) -> Option<Duration> {
    let Some(deadline) = deadline else { return Some(own) };
    let left = deadline.checked_duration_since(now).filter(|left| !left.is_zero())?;
    Some(own.min(Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0))))
}

/// Creates the span of a call, with upstream's name and attributes.
fn span(target: &Target<'_>, found: &MatchedWrite<'_>, mutating: bool, uid: &str) -> Span {
    let name = if mutating { "Call mutating webhook" } else { "Call validating webhook" };
    traces::span(name, |s| {
        let a = found.subject.a;
        s.text("configuration", &target.hook.configuration);
        s.text("webhook", &target.hook.name);
        s.text("resource", format!("{}/{}, Resource={}", a.row.group, a.row.version, a.row.plural));
        s.text("subresource", a.subresource);
        s.text("operation", a.operation.name());
        s.text("UID", uid);
    })
}

/// Builds a rejection from the webhook's status, forcing it to be an error.
fn refusal(name: &str, result: &Value) -> Status {
    let text = |key: &str| result.str_at(&[key]).unwrap_or_default();
    let mut own = result.clone();
    if own.as_object().is_none() {
        own = Value::object();
    }
    own.set(&["kind"], "Status");
    own.set(&["apiVersion"], "v1");
    own.set(&["status"], "Failure");
    let code = result.get("code").and_then(Value::as_i64).unwrap_or_default();
    let code = u16::try_from(code).ok().filter(|code| (400..1000).contains(code)).unwrap_or(400);
    let denied = format!("admission webhook {name:?} denied the request");
    let message = match (text("message"), text("reason")) {
        ("", "") => format!("{denied} without explanation"),
        ("", reason) => format!("{denied}: {reason}"),
        (message, _) => format!("{denied}: {message}"),
    };
    let status = Status::from_value(&own).unwrap_or_else(|| Status::new(code, "", ""));
    Status { code, message, reason: Str::from(text("reason")), quotes: Quotes::Peer, ..status }
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn timeout_follows_request() {
        let (own, now) = (Duration::from_secs(10), Instant::now());
        let told = |left: u64| timeout(own, Some(now + Duration::from_millis(left)), now).map(|told| told.as_secs());
        assert_eq!([0, 1, 4000, 4001, 60_000].map(told), [None, Some(1), Some(4), Some(5), Some(10)]);
        assert_eq!(timeout(own, None, now), Some(own));
    }

    #[test]
    fn refusals_say_who_refuses() {
        let check = |result: Value, code: u16, message: &str| {
            let status = refusal("a.b.c", &result);
            assert_eq!((status.code, status.message.as_str()), (code, message));
        };
        check(Value::Null, 400, r#"admission webhook "a.b.c" denied the request without explanation"#);
        check(object! { "message" => "no" }, 400, r#"admission webhook "a.b.c" denied the request: no"#);
        check(object! { "code" => 200, "reason" => "R" }, 400, r#"admission webhook "a.b.c" denied the request: R"#);
        check(
            object! { "code" => 403, "reason" => "Forbidden", "message" => "no" },
            403,
            r#"admission webhook "a.b.c" denied the request: no"#,
        );
    }
}
