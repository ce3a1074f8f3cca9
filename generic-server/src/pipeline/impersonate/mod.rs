//! Impersonation filter. If authorized, the request continues as the impersonated user.
//!
//! Constrained impersonation (KEP-5284) tries several modes in order: the constrained ones first, and the unrestricted
//! `impersonate` verb last. A constrained mode makes two checks: whether the user may assume the identity at all, and
//! whether they may for this request. A denial is reported with the first applicable mode's error about the request
//! itself.
//!
//! Differs: allow decisions are not cached, since the authorizers work from memory.

mod headers;
mod metrics;
mod mode;

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Instant,
};

use apimachinery::{meta::status::Status, request::RequestInfo};
use audit::Layer;
use auth::{Authorizer, ExpiringCache, User};

use self::{
    headers::Form,
    metrics::ImpersonationMetrics,
    mode::{Attempt, Mode},
};
use super::{Pipeline, StepRecorder, Stop, deadline};
use crate::{metrics::PipelineStep, request::Request};

/// The number of users whose last mode is kept (same as upstream).
const CAPACITY: usize = 10_000;

/// The settings and state for authorizing impersonation.
pub struct Impersonation {
    /// Whether the constrained modes are tried (the ConstrainedImpersonation gate).
    constrained: bool,
    /// The mode that each user last used. Most stick to one, so it is tried first.
    last: ExpiringCache<Mode>,
    /// Makes the keys of `last`, which are short whatever the names. A collision only changes the order of attempts.
    hasher: RandomState,
    metrics: ImpersonationMetrics,
}

/// Continues the request as the user whom it impersonates, if any.
pub(super) async fn step(
    pipeline: &Pipeline,
    authorizer: &dyn Authorizer,
    request: &mut Request,
    recorder: &mut StepRecorder<'_>,
) -> Result<(), Stop> {
    let impersonation = &pipeline.impersonation;
    recorder.enter(if impersonation.constrained {
        PipelineStep::ConstrainedImpersonation
    } else {
        PipelineStep::Impersonation
    });
    deadline::within(request.deadline, impersonation.impersonate(authorizer, request)).await??;
    recorder.passed();
    Ok(())
}

impl Impersonation {
    /// Creates the step and registers its metrics in `registry`.
    pub fn new(constrained: bool, registry: &prometheus::Registry) -> Self {
        Impersonation {
            constrained,
            last: ExpiringCache::new(CAPACITY),
            hasher: RandomState::new(),
            metrics: ImpersonationMetrics::new(registry),
        }
    }

    /// Removes the impersonation headers from the request and, if authorized, replaces its user.
    async fn impersonate(&self, authorizer: &dyn Authorizer, request: &mut Request) -> Result<(), Status> {
        let form = if self.constrained { Form::Constrained } else { Form::Legacy };
        let Some(wanted) = headers::take(&mut request.headers, form)? else { return Ok(()) };
        let started = Instant::now();
        let outcome = self.find(authorizer, &request.user, &request.info, &wanted).await;
        let mode = outcome.as_ref().ok().map(|(mode, _)| *mode);
        let took = started.elapsed();
        self.metrics.attempted(mode, took);
        request.audit.took(Layer::Impersonation, took);
        let (mode, user) = outcome?;
        request.audit.impersonated(|| super::audit::shown(&user), mode.constraint());
        tracing::debug!(requestor = %request.user.name, user = %user.name, "impersonating user");
        request.user = Arc::new(user);
        Ok(())
    }

    async fn find(
        &self,
        authorizer: &dyn Authorizer,
        requestor: &User,
        info: &RequestInfo,
        wanted: &User,
    ) -> Result<(Mode, User), Status> {
        let attempt = |mode| Attempt {
            mode,
            authorizer,
            metrics: &self.metrics,
            requestor,
            info,
            wanted,
            uid_last: !self.constrained,
        };
        if !self.constrained {
            return Ok((Mode::Legacy, attempt(Mode::Legacy).check().await?));
        }
        let key = self.hasher.hash_one(&requestor.name).to_ne_bytes();
        let last = self.last.get(&key);
        let others = Mode::ALL.into_iter().filter(|mode| Some(*mode) != last);
        let mut refusal = None;
        for mode in last.into_iter().chain(others) {
            if !mode.fits(wanted, requestor) {
                continue;
            }
            match attempt(mode).check().await {
                Ok(user) => {
                    if Some(mode) != last {
                        self.last.insert_without_ttl(&key, mode);
                    }
                    return Ok((mode, user));
                }
                // A mode that is undecided may yet allow the request.
                Err(status) if status.retry_after().is_some() => refusal = Some(status),
                Err(status) => {
                    refusal.get_or_insert(status);
                }
            }
        }
        Err(refusal.expect("the legacy mode fits everybody"))
    }
}

#[cfg(test)]
mod tests;
