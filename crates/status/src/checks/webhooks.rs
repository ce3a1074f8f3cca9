//! Admission and conversion webhooks, by their recent calls and their Services. None is called for a report.

use std::time::{Duration, Instant};

use admission::WebhookState;
use apimachinery::meta::Status;
use histograms::recent::{Outcomes, RETENTION};
use outbound::WebhookHealth;
use registry::resource::Converter;

use super::{is_failing, resources::Resources};
use crate::{
    report::{Problem, Report, WebhookCounts},
    units::{counted, span},
};

pub(crate) fn check(
    admission: Result<Vec<WebhookState>, Status>,
    resources: &Resources,
    window: Duration,
    report: &mut Report,
) {
    let mut counts = WebhookCounts::default();
    for WebhookState { kind, configuration, name, fails_closed, health, outcomes, .. } in admission.iter().flatten() {
        let Some(failure) = count(health, outcomes, window, &mut counts) else { continue };
        let effect = if *fails_closed { "Matching writes are refused." } else { "Matching writes pass without it." };
        let step = format!("Check its server, Service and caBundle, or remove it from the {kind} {configuration}.");
        report.add(Problem::new("AdmissionWebhook", name.as_str(), format!("{effect} {failure}"), step));
    }
    for (name, stored) in &resources.stored {
        if let Some(Converter::Remote(conversion)) = &stored.lister.row.conversion
            && let Some((health, outcomes)) = conversion.webhook_health().zip(conversion.webhook_outcomes())
            && let Some(failure) = count(&health, &outcomes, window, &mut counts)
        {
            let step = "Check the server, Service and caBundle in the CRD's spec.conversion.";
            report.add(Problem::new("ConversionWebhook", name.as_str(), failure, step));
        }
    }
    match admission {
        Ok(_) => report.webhooks = resources.are_loaded.then_some(counts),
        Err(status) => report.unchecked.push(format!("The admission webhooks are unknown: {}", status.message)),
    }
}

/// Counts a webhook, and describes its failure if it has one.
fn count(health: &WebhookHealth, outcomes: &Outcomes, window: Duration, counts: &mut WebhookCounts) -> Option<String> {
    let summary = |window| outcomes.summary(Instant::now(), window);
    // Until another call is made, nothing says that the failures have ended.
    let is_unresolved = matches!(health, WebhookHealth::Failed { .. }) && summary(window).calls == 0;
    let window = if is_unresolved { RETENTION } else { window };
    let seen = summary(window);
    let (count, failure) = if let WebhookHealth::Unavailable(why) = health {
        (&mut counts.failing, Some(format!("It cannot be reached: {why}")))
    } else if is_failing(seen.failures, seen.calls) {
        let (calls, error) = (counted(seen.calls, "call"), seen.causes.first().map_or("", |cause| &cause.text));
        (
            &mut counts.failing,
            Some(format!("{} of {calls} failed in the last {}: {error}", seen.failures, span(window))),
        )
    } else if seen.calls > 0 {
        (&mut counts.working, None)
    } else {
        (&mut counts.not_called, None)
    };
    *count += 1;
    failure
}
