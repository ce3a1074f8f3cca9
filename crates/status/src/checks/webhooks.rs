//! Admission and conversion webhooks, by their last calls and their Services. None is called for a report.

use admission::WebhookState;
use apimachinery::meta::Status;
use outbound::WebhookHealth;
use registry::resource::Converter;

use super::resources::Resources;
use crate::{
    report::{Problem, Report, WebhookCounts},
    units::duration,
};

pub(crate) fn check(admission: Result<Vec<WebhookState>, Status>, resources: &Resources, report: &mut Report) {
    let mut counts = WebhookCounts::default();
    for WebhookState { kind, configuration, name, fails_closed, health, .. } in admission.iter().flatten() {
        let Some(failure) = count(health, &mut counts) else { continue };
        let effect = if *fails_closed { "Matching writes are refused." } else { "Matching writes pass without it." };
        let step = format!("Check its server, Service and caBundle, or remove it from the {kind} {configuration}.");
        report.add(Problem::new("AdmissionWebhook", name.as_str(), format!("{effect} {failure}"), step));
    }
    for (name, stored) in &resources.stored {
        if let Some(Converter::Remote(conversion)) = &stored.lister.row.conversion
            && let Some(health) = conversion.webhook_health()
            && let Some(failure) = count(&health, &mut counts)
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
fn count(health: &WebhookHealth, counts: &mut WebhookCounts) -> Option<String> {
    let (count, failure) = match health {
        WebhookHealth::Working => (&mut counts.working, None),
        WebhookHealth::NotCalled => (&mut counts.not_called, None),
        WebhookHealth::Unavailable(why) => (&mut counts.failing, Some(format!("It cannot be reached: {why}"))),
        WebhookHealth::Failed { age, error } => {
            (&mut counts.failing, Some(format!("Its last call, {} ago: {error}", duration(age.as_secs() as i64))))
        }
    };
    *count += 1;
    failure
}
