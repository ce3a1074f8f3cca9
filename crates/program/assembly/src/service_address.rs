//! Keeps the stored address of the `kubernetes` Service in the generated serving certificate.

use std::{net::IpAddr, sync::Arc, time::Duration};

use anyhow::{Result, anyhow, ensure};
use apimachinery::Value;
use generic_server::transport::Tls;
use pki::ServingAddresses;
use registry::Lister;
use storage::cache::{Everything, Scope};

const NAMESPACE: &str = "default";
const NAME: &str = "kubernetes";
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The Service, and the certificate that must name it.
#[derive(Clone)]
pub(crate) struct ServiceAddress {
    pub(crate) services: Arc<Lister>,
    pub(crate) certificate: ServingAddresses,
}

impl ServiceAddress {
    /// Drops the addresses that the start has kept in case they were the Service's. A damaged Service must not stop the
    /// server, since it takes an API call to delete it.
    pub(crate) async fn certify_before_serving(&self, tls: &Tls) {
        let certify = async {
            self.certificate.set(&self.stored().await?)?;
            anyhow::Ok(tls.reload()?)
        };
        if let Err(error) = certify.await {
            tracing::warn!(%error, "cannot update the addresses of the serving certificate, keeping all of them");
        }
    }

    /// Adds each address that the Service gets, as from another replica or a restored snapshot.
    pub(crate) async fn follow(self) {
        let scope = Scope::Object { namespace: Some(NAMESPACE.into()), name: NAME.into() };
        let mut follower = self.services.cache().follow(scope, Arc::new(Everything));
        while follower.next().await.is_some() {
            while let Err(error) = self.add().await {
                tracing::warn!(%error, "cannot add the kubernetes Service's address to the serving certificate, retrying");
                if let Ok(None) = tokio::time::timeout(RETRY_INTERVAL, follower.next()).await {
                    return;
                }
            }
        }
    }

    async fn add(&self) -> Result<()> {
        let addresses = self.stored().await?;
        let certificate = self.certificate.clone();
        let added = tokio::task::spawn_blocking(move || certificate.add(&addresses)).await;
        ensure!(supervisor::propagate(added).unwrap_or(Ok(true))?, "the certificate was not reissued");
        Ok(())
    }

    async fn stored(&self) -> Result<Vec<IpAddr>> {
        let found = self.services.find(NAMESPACE, NAME).await;
        let service = found.and_then(|found| found.map(|object| self.services.decode(&object.json())).transpose());
        Ok(cluster_ips(&service.map_err(|status| anyhow!("{status}"))?.unwrap_or_default()))
    }
}

/// Returns the addresses of a Service.
pub fn cluster_ips(service: &Value) -> Vec<IpAddr> {
    let addresses = service.at(&["spec", "clusterIPs"]).and_then(Value::as_array).unwrap_or_default();
    addresses.iter().filter_map(|address| address.as_str()?.parse().ok()).collect()
}
