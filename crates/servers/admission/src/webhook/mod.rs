//! The MutatingAdmissionWebhook and ValidatingAdmissionWebhook plugins, which delegate admission to user-configured
//! servers.
//!
//! A `source` holds the webhooks of all configurations. For each write, `Webhooks::target` decides whether to call a
//! webhook, using the same matching and conditions as policies; `review` encodes the request and decodes the response;
//! `call` sends it and classifies failures.

mod annotations;
mod call;
mod crashes;
mod inventory;
mod metrics;
mod mutating;
mod review;
mod source;
mod validating;

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{GroupResource, refusal::RefusalCause, status::Status},
};
pub use inventory::{WebhookInventory, WebhookState};
pub(crate) use metrics::Metrics;
use registry::{Lister, Resolver, admission::Admission};

use crate::{
    activation::{Activation, Scene},
    attributes::Request,
    conditions::Verdict,
    engine::{Documents, Engine, MatchedWrite},
    manifest::{ManifestError, Manifests},
    matching::Matched,
    source::selector_support,
    webhook::source::{Callers, Hook, WebhookSource},
};

/// The state common to both plugins.
pub(crate) struct Webhooks {
    engine: Arc<Engine>,
    source: Arc<WebhookSource>,
    metrics: Metrics,
    /// The plugin's label in metrics.
    kind: &'static str,
}

/// A webhook to call, and the data to send it.
struct Target<'h> {
    hook: &'h Hook,
    matched: Matched,
    documents: Documents,
}

impl Target<'_> {
    /// Returns the warning that an offline engine gives in place of the call.
    fn not_called(&self, kind: &str) -> String {
        let Hook { name, configuration, .. } = self.hook;
        format!("the {kind} webhook {name:?} of {configuration:?} matches, and was not called")
    }
}

/// Builds the plugin `name`, with configurations from `lister` and from files; `None` if the name is unknown.
///
/// # Errors
/// A file is invalid.
pub(crate) fn plugin(
    name: &str,
    (engine, services, metrics): (&Arc<Engine>, &Arc<Resolver>, &Metrics),
    lister: impl Fn(&'static str) -> Arc<Lister>,
    manifests: &Manifests,
    inventory: &WebhookInventory,
) -> Result<Option<Arc<dyn Admission>>, ManifestError> {
    let webhooks = |plugin, plural, kind| {
        let lister = lister(plural);
        let selectors = selector_support(&lister);
        let callers = Callers {
            services: services.clone(),
            users: manifests.users(plugin),
            selectors,
            owners: metrics.owners.clone(),
        };
        let of_files = callers.clone();
        let files = manifests.of(plugin, move |loaded| Hook::all_of_files(&loaded, &of_files))?;
        Ok::<_, ManifestError>(Webhooks {
            engine: engine.clone(),
            source: inventory.add(WebhookSource::new(lister, callers, files, manifests.order(plugin))),
            metrics: metrics.clone(),
            kind,
        })
    };
    Ok(Some(match name {
        "MutatingAdmissionWebhook" => {
            let webhooks = webhooks("MutatingAdmissionWebhook", "mutatingwebhookconfigurations", "admit")?;
            Arc::new(mutating::Mutating(webhooks))
        }
        "ValidatingAdmissionWebhook" => {
            let webhooks = webhooks("ValidatingAdmissionWebhook", "validatingwebhookconfigurations", "validating")?;
            Arc::new(validating::Validating(webhooks))
        }
        _ => return Ok(None),
    }))
}

impl Webhooks {
    /// Returns the call to make, if the webhook applies to the write.
    ///
    /// # Errors
    /// The namespace does not exist, a condition cannot be evaluated, or conversion fails.
    async fn target<'h>(&self, hook: &'h Hook, found: &mut MatchedWrite<'_>) -> Result<Option<Target<'h>>, Status> {
        if !hook.matches.may_match(&found.subject) {
            return Ok(None);
        }
        let Ok(matched) = self.engine.matched(&hook.matches, found).await else {
            return Err(found.no_namespace());
        };
        let Some(matched) = matched else { return Ok(None) };
        let documents = self.engine.documents(found, &matched).await.map_err(|s| Status::internal_error(s.message))?;
        let target = Target { hook, matched, documents };
        Ok(self.meets_conditions(&target, found).await?.then_some(target))
    }

    async fn meets_conditions(&self, target: &Target<'_>, found: &mut MatchedWrite<'_>) -> Result<bool, Status> {
        let conditions = &target.hook.conditions;
        if conditions.is_empty() {
            return Ok(true);
        }
        let asker = self.engine.asker(found);
        let subject = &found.subject;
        let judge = || {
            let request = Request::new(subject, &target.matched.kind, &subject.resource);
            let scene = Scene {
                object: &target.documents.object,
                old: &target.documents.old,
                namespace: &Value::Null,
                params: &Value::Null,
                request: &request,
                asker: Some(&asker),
            };
            conditions.judge(&Activation::new(scene, &[]), target.hook.fail)
        };
        match asker.with_answers(judge).await {
            Verdict::Matches => Ok(true),
            Verdict::Differs => {
                self.metrics.excluded(&target.hook.name, self.kind, subject.a.operation);
                Ok(false)
            }
            Verdict::Fails(why) => {
                let row = subject.a.row;
                let resource = GroupResource::new(row.group.clone(), row.plural.clone());
                Err(Status::forbidden(&resource, subject.a.name, why).because(|| RefusalCause::ExpressionFailed))
            }
        }
    }
}
