//! API server identity leases. Each server renews a lease in kube-system while it runs and deletes the leases of
//! servers that stopped long ago.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    meta::{Status, TimeForm, Timestamp},
    object,
};
use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::BASE32_NOPAD;
use generic_server::tasks::{Task, TaskResult};
use registry::{Registry, options::DeleteOptions};
use storage::cache::Object;

use super::Predecessors;

pub(super) const NAMESPACE: &str = "kube-system";
const IDENTITY: &str = "kube-apiserver";
const IDENTITY_LABEL: &str = "apiserver.kubernetes.io/identity";
const HOST_LABEL: &str = "kubernetes.io/hostname";
const PEER_ADDRESS: &str = "kubernetes.io/peer-advertise-address";
/// The lease duration, in seconds.
const DURATION: i64 = 3600;
/// How often a server renews its lease.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// The interval for collecting expired leases.
const COLLECT_INTERVAL: Duration = Duration::from_secs(3600);

/// The lease of one server.
#[derive(Clone)]
struct Lease {
    leases: Arc<Registry>,
    name: String,
    holder: String,
    host: Str,
    /// This server's address, if advertised to peers.
    address: Option<String>,
    predecessors: Arc<Predecessors>,
}

/// Renews this server's lease and removes expired ones.
pub(crate) fn tasks(
    leases: &Arc<Registry>,
    host: &Str,
    address: Option<SocketAddr>,
    predecessors: Predecessors,
) -> [Task; 2] {
    let name = server_name(host);
    let holder = format!("{name}_{}", uuid::Uuid::new_v4());
    let lease = Lease {
        leases: leases.clone(),
        name,
        holder,
        host: host.clone(),
        address: address.map(|a| a.to_string()),
        predecessors: Arc::new(predecessors),
    };
    let renew = Task::new("start-kube-apiserver-identity-lease-controller", move |cx| {
        let lease = lease.clone();
        async move {
            lease.leases.cache().ready().await?;
            lease.predecessors.read(&lease.leases).await?;
            loop {
                let renewed = lease.renew().await;
                lease.predecessors.publish().await;
                renewed?;
                cx.ready();
                tokio::select! {
                    () = cx.cancelled() => return Ok(()),
                    () = tokio::time::sleep(RENEW_INTERVAL) => {}
                }
            }
        }
    });
    let leases = leases.clone();
    let collect = Task::new("start-kube-apiserver-identity-lease-garbage-collector", move |cx| {
        let leases = leases.clone();
        async move {
            leases.cache().ready().await?;
            loop {
                collect(&leases).await?;
                cx.ready();
                tokio::select! {
                    () = cx.cancelled() => return Ok(()),
                    () = tokio::time::sleep(COLLECT_INTERVAL) => {}
                }
            }
        }
    });
    [renew.after("start-system-namespaces-controller").best_effort(), collect.best_effort()]
}

/// Returns the server's name for metrics and its lease: `apiserver-` followed by 26 alphanumeric characters derived
/// from the host name and the component identity.
pub fn server_name(host: &str) -> String {
    let mut text = Vec::new();
    for part in [host, IDENTITY] {
        text.extend(u16::try_from(part.len()).unwrap_or(u16::MAX).to_be_bytes());
        text.extend(part.as_bytes());
    }
    format!("apiserver-{}", base32(&digest(&SHA256, &text).as_ref()[..16]))
}

/// Encodes as lowercase, unpadded base32 (RFC 4648).
pub(super) fn base32(bytes: &[u8]) -> String {
    BASE32_NOPAD.encode(bytes).to_ascii_lowercase()
}

impl Lease {
    async fn renew(&self) -> TaskResult {
        let place = (NAMESPACE, self.name.as_str(), "");
        match self.leases.edit_as(IDENTITY, place, |lease| Ok(self.renewed(lease.clone()))).await {
            Ok(_) => return Ok(()),
            Err(status) if status.is_not_found() => {}
            Err(status) => return Err(status.into()),
        }
        let lease = object! {
            "kind" => "Lease", "apiVersion" => "coordination.k8s.io/v1",
            "metadata" => object! { "name" => self.name.as_str(), "namespace" => NAMESPACE },
        };
        match self.leases.create_as(IDENTITY, self.renewed(lease)).await {
            Ok(_) => Ok(()),
            Err(status) if status.is_already_exists() => Ok(()), // another server on this host won the race
            Err(status) => Err(status.into()),
        }
    }

    fn renewed(&self, mut lease: Value) -> Value {
        lease.set(&["metadata", "labels", IDENTITY_LABEL], IDENTITY);
        lease.set(&["metadata", "labels", HOST_LABEL], self.host.clone());
        if let Some(address) = &self.address {
            lease.set(&["metadata", "annotations", PEER_ADDRESS], address.as_str());
        }
        lease.set(&["spec", "holderIdentity"], self.holder.as_str());
        lease.set(&["spec", "leaseDurationSeconds"], DURATION);
        lease.set(&["spec", "renewTime"], Timestamp::now().text(TimeForm::Micros));
        self.predecessors.annotate(&mut lease);
        lease
    }
}

pub(super) fn is_identity(lease: &Object) -> bool {
    lease.labels().get(IDENTITY_LABEL) == Some(IDENTITY)
}

async fn collect(leases: &Registry) -> Result<(), Status> {
    let snapshot = leases.synced().await?;
    let now = Timestamp::now().seconds();
    for entry in snapshot.range(&leases.namespace_prefix(NAMESPACE), None) {
        let Some(object) = entry.object().filter(|lease| is_identity(lease)) else {
            continue;
        };
        let lease = leases.decode(&object.json())?;
        if !has_run_out(&lease, now) {
            continue;
        }
        // Delete only the observed revision, since the server may have come back.
        match leases.delete_admitted(NAMESPACE, object.name(), &DeleteOptions::if_unchanged(&lease)).await {
            Ok(_) => tracing::info!(lease = object.name(), "deleted an expired API server identity Lease"),
            Err(status) if status.is_not_found() || status.code == 409 => {}
            Err(status) => return Err(status),
        }
    }
    Ok(())
}

/// Returns whether a lease has expired. A lease without a duration counts as expired.
fn has_run_out(lease: &Value, now: i64) -> bool {
    let renewed = lease.str_at(&["spec", "renewTime"]).and_then(|t| Timestamp::parse(t, TimeForm::Micros).ok());
    let duration = lease.at(&["spec", "leaseDurationSeconds"]).and_then(Value::as_i64);
    match (renewed, duration) {
        (Some(renewed), Some(duration)) => renewed.seconds().saturating_add(duration) < now,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_upstreams() {
        assert_eq!(server_name("vm"), "apiserver-wlv32tlttr4jl3gtroqexyxapa");
        assert_eq!((base32(b"foobar"), base32(b"")), ("mzxw6ytboi".to_owned(), String::new()));
    }

    #[test]
    fn a_lease_runs_out_when_its_time_is_over() {
        let check = |spec: Value, now: i64, want: bool| {
            assert_eq!(has_run_out(&object! { "spec" => spec.clone() }, now), want, "{spec:?}");
        };
        let spec = object! { "renewTime" => "1970-01-01T00:00:10.000000Z", "leaseDurationSeconds" => 60 };
        check(spec.clone(), 70, false);
        check(spec, 71, true);
        check(object! { "renewTime" => "1970-01-01T00:00:10.000000Z" }, 11, true);
        check(object! { "leaseDurationSeconds" => 60 }, 11, true);
    }
}
