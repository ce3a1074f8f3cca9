//! Holds the Lease of a container, through which the simulated kubelets learn what the program does.

use std::time::Duration;

use anyhow::{Result, ensure};
use apimachinery::{Value, fields::text, meta::Timestamp};
use http::Method;
use kube_core::simulated::{ProgramState, Takeover};
use tokio::time::Instant;

use crate::api::Api;

const RENEWAL: Duration = Duration::from_secs(1);
/// The time without a renewal after which another run may take the Lease. It is short, for the run after a SIGKILL.
const SILENCE_SECONDS: i64 = 5;
const HOLDER: [&str; 2] = ["spec", "holderIdentity"];

pub(crate) struct Lease {
    collection: String,
    path: String,
    holder: String,
    written: Option<(Takeover, Instant)>,
    /// Whether another run has taken it.
    pub(crate) is_lost: bool,
}

impl Lease {
    pub(crate) async fn acquire(api: &Api, takeover: &Takeover) -> Result<Self> {
        let collection = format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases", Takeover::NAMESPACE);
        let path = format!("{collection}/{}", takeover.lease_name());
        let (mut found, begun, mut first) = (api.get(&path).await?, Timestamp::now(), None);
        while let Some((other, renewed)) = Takeover::from_lease(&found)
            && !matches!(other.state, ProgramState::Exited(_))
            && Timestamp::now() < renewed.min(begun).plus_seconds(SILENCE_SECONDS)
        {
            let holder = text(&found, &HOLDER);
            ensure!(*first.get_or_insert(renewed) == renewed, "another run-as has this container: {holder}");
            tokio::time::sleep(RENEWAL / 4).await;
            found = api.get(&path).await?;
        }
        let holder = format!("process {} ({})", std::process::id(), uuid::Uuid::new_v4());
        let mut lease = Lease { collection, path, holder, written: None, is_lost: false };
        lease.replace(api, &found, takeover).await?;
        Ok(lease)
    }

    /// Writes a change, or renews the Lease if that is due.
    pub(crate) async fn update(&mut self, api: &Api, takeover: &Takeover) -> Result<()> {
        if self.written.as_ref().is_some_and(|(written, time)| written == takeover && time.elapsed() < RENEWAL) {
            return Ok(());
        }
        let found = self.confirm(api).await?;
        self.replace(api, &found, takeover).await
    }

    /// Makes the pods plain simulated ones again.
    pub(crate) async fn release(&mut self, api: &Api) -> Result<()> {
        self.confirm(api).await?;
        api.send(Method::DELETE, &self.path, None).await.map(drop)
    }

    /// Returns the stored Lease, or null, unless another run has it.
    async fn confirm(&mut self, api: &Api) -> Result<Value> {
        let found = api.get(&self.path).await?;
        self.is_lost |= !found.is_null() && text(&found, &HOLDER) != self.holder;
        ensure!(!self.is_lost, "another run-as has taken this container: {}", text(&found, &HOLDER));
        Ok(found)
    }

    async fn replace(&mut self, api: &Api, found: &Value, takeover: &Takeover) -> Result<()> {
        let (mut lease, version) = (takeover.to_lease(&self.holder), ["metadata", "resourceVersion"]);
        lease.set(&version, text(found, &version));
        let (method, path) = if found.is_null() { (Method::POST, &self.collection) } else { (Method::PUT, &self.path) };
        ensure!(!api.send(method, path, Some(&lease)).await?.is_null(), "cannot write {path}: not found");
        self.written = Some((takeover.clone(), Instant::now()));
        Ok(())
    }
}
