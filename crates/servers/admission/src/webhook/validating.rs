//! ValidatingAdmissionWebhook: calls all webhooks concurrently on the final object.

use std::{sync::Arc, time::Instant};

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;
use futures_util::future::join_all;
use registry::admission::{Admission, Attributes, Steps};

use crate::{
    engine::MatchedWrite,
    webhook::{Hook, Target, Webhooks, annotations},
};

/// The plugin.
pub(super) struct Validating(pub(super) Webhooks);

#[async_trait]
impl Admission for Validating {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(hooks) = self.0.source.hooks(a.row).await? else { return Ok(()) };
        // Boxed, so that a write without hooks does not allocate this large future.
        Box::pin(self.run(&hooks, a, object, warnings)).await
    }
}

impl Validating {
    async fn run(
        &self,
        hooks: &[Arc<Hook>],
        a: &Attributes<'_>,
        object: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let mut found = self.0.engine.begin_any(a, object).await?;
        let mut targets = Vec::new();
        for hook in hooks {
            targets.extend(self.0.target(hook, &mut found).await?);
        }
        if self.0.engine.is_offline {
            warnings.extend(targets.iter().map(|target| target.not_called("validating")));
            return Ok(());
        }
        let mut refusal = None;
        let calls = targets.iter().enumerate().map(|(index, target)| self.invoke(index, target, &found));
        for (target, (result, told)) in targets.iter().zip(join_all(calls).await) {
            warnings.extend(told);
            refusal = refusal.or(result.err().map(|status| (target, status)));
        }
        let Some((target, status)) = refusal else { return Ok(()) };
        a.audit.refused_by("webhook", &target.hook.name);
        Err(status)
    }

    async fn invoke(
        &self,
        index: usize,
        target: &Target<'_>,
        found: &MatchedWrite<'_>,
    ) -> (Result<(), Status>, Vec<String>) {
        let begun = Instant::now();
        let (answer, told) = self.0.call(target, found, false).await;
        let ignored = self.0.observe(target, found, &answer, begun);
        if ignored {
            annotations::failed_open("validating", (0, index), found.subject.a, &target.hook.name);
        }
        let result = match answer {
            Ok(_) => Ok(()),
            Err(_) if ignored => Ok(()),
            Err(failure) => Err(failure.into_status(&target.hook.name)),
        };
        (result, told)
    }
}
