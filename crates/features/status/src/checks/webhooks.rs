//! Admission and conversion webhooks, by their recent calls and their Services. None is called for a report.

use std::time::{Duration, Instant};

use admission::WebhookState;
use apimachinery::meta::Status;
use histograms::recent::{Outcomes, RETENTION, SLOW_WEBHOOK};
use outbound::WebhookHealth;
use registry::resource::Converter;

use super::{is_failing, latencies, resources::Resources};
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
    for webhook in admission.iter().flatten() {
        let WebhookState { kind, configuration, name, fails_closed, health, outcomes, .. } = webhook;
        if let Some(crash) = webhook.crash() {
            counts.failing += 1;
            let step = format!("Read the log of its server, or remove it from the {kind} {configuration}.");
            report.add(Problem::new("AdmissionWebhook", name.as_str(), crash, step));
            continue;
        }
        let Some(failure) = count(health, outcomes, window, &mut counts) else {
            if let Some(message) = latencies::describe(&webhook.latencies, SLOW_WEBHOOK, window) {
                let step = format!("Scale up its server, or narrow its rules in the {kind} {configuration}.");
                report.add(Problem::new("SlowWebhook", format!("calls to {name}"), message, step));
            }
            continue;
        };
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
    } else if is_failing(seen.failures, seen.calls) || has_recurring_failures(outcomes, Instant::now(), window) {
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

/// The alerts fire at any share of failures that lasts. A burst of under a minute, as in a rollout, does not count.
fn has_recurring_failures(outcomes: &Outcomes, now: Instant, window: Duration) -> bool {
    const MINUTE: Duration = Duration::from_secs(60);
    let failures = |window| outcomes.summary(now, window).failures;
    failures(window.min(MINUTE)) > 0 && failures(RETENTION) > failures(2 * MINUTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_failures_count_if_they_last() {
        for (ages, expected) in [([200, 10], true), ([70, 50], false), ([200, 100], false), ([400, 10], false)] {
            let (outcomes, now) = (Outcomes::default(), Instant::now() + 2 * RETENTION);
            for age in ages {
                outcomes.failed(now - Duration::from_secs(age), "", "");
            }
            assert_eq!(has_recurring_failures(&outcomes, now, RETENTION), expected, "{ages:?}");
        }
    }
}
