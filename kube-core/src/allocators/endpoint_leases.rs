//! Tracks the running API servers. Each writes its address to the store under a lease that expires soon after the
//! server stops.

use std::{net::IpAddr, sync::Arc, time::Duration};

use apimachinery::{array, codec::json, object};
use bytes::Bytes;
use registry::Backing;
use storage::growth::Purpose;
use storage::{Error, Expect, Range, Store};

/// How long a server counts as running after its last renewal.
const TTL: Duration = Duration::from_secs(15);

/// The addresses of running servers.
pub(super) struct EndpointLeases {
    store: Arc<dyn Store>,
    prefix: String,
}

impl EndpointLeases {
    pub(super) fn new(backing: &Backing) -> Self {
        EndpointLeases { store: backing.store.clone(), prefix: format!("{}/masterleases/", backing.root) }
    }

    /// Renews the lease of the server at this address.
    pub(super) async fn renew(&self, address: IpAddr) -> Result<(), Error> {
        let key = format!("{}{address}", self.prefix);
        loop {
            let (found, _) = self.store.get(&key).await?;
            let expect = found.map_or(Expect::Absent, |kv| Expect::Revision(kv.mod_revision));
            let lease = object! {
                "kind" => "Endpoints", "apiVersion" => "v1", "metadata" => object! {},
                "subsets" => array![object! { "addresses" => array![object! { "ip" => address.to_string() }] }],
            };
            match Purpose::Server.of(self.store.put(&key, Bytes::from(json::encode(&lease)), expect, Some(TTL))).await {
                Err(Error::Conflict { .. }) => {} // expired between the get and the put
                done => return done.map(|_| ()),
            }
        }
    }

    /// Removes the server's lease.
    pub(super) async fn remove(&self, address: IpAddr) -> Result<(), Error> {
        let key = format!("{}{address}", self.prefix);
        match self.store.get(&key).await? {
            (Some(found), _) => self.store.delete(&key, found.mod_revision).await.map(|_| ()),
            (None, _) => Ok(()),
        }
    }

    /// Returns the addresses of running servers, sorted as strings.
    pub(super) async fn list(&self) -> Result<Vec<String>, Error> {
        let range = Range { prefix: self.prefix.clone(), ..Range::default() };
        let found = self.store.range(range).await?;
        Ok(found.items.iter().filter_map(|kv| kv.key.strip_prefix(self.prefix.as_str())).map(str::to_owned).collect())
    }
}
