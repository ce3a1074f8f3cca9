//! Reserves the addresses and ports of deleted Services that are about to be stored again as they were.
//!
//! A crash may have left such a reservation behind. So one that no other Service has counts as the Service's own.

use std::{
    collections::{BTreeSet, HashSet},
    net::IpAddr,
    sync::Arc,
};

use apimachinery::{Value, meta::Status};
use futures_util::{StreamExt as _, stream};
use registry::{Reclaimed, Reservation};

use super::Taken;
use crate::allocators::{AddressError, Network, Owner, PortChange, PortError, service::Service};

/// The number of Services that reserve at a time.
const WORKERS: usize = 16;

/// What the stored Services have.
#[derive(Default)]
struct InUse {
    addresses: HashSet<IpAddr>,
    ports: BTreeSet<i64>,
}

/// Why a Service does not get all that it had.
enum Failure {
    Lost(String),
    Unknown(Status),
}

pub(super) async fn reclaim(
    network: &Arc<Network>,
    services: &[Value],
    dry_run: bool,
) -> Result<Vec<Reclaimed>, Status> {
    let mut in_use = InUse::default();
    let mut note = |service: Value| {
        in_use.addresses.extend(Service(&service).addresses());
        in_use.ports.extend(Service(&service).held_ports());
        Ok(())
    };
    network.services.for_each("", &mut note).await?;
    let all: Vec<_> = services.iter().map(|service| reclaim_one(network, service, &in_use, dry_run)).collect();
    let outcomes: Vec<_> = stream::iter(all).buffered(WORKERS).collect().await;
    let (mut reclaimed, mut unknown) = (Vec::new(), None);
    for outcome in outcomes {
        match outcome {
            Ok(taken) => reclaimed.push(Ok(taken)),
            Err(Failure::Lost(why)) => reclaimed.push(Err(why)),
            Err(Failure::Unknown(status)) => unknown = Some(status),
        }
    }
    let Some(status) = unknown else { return Ok(reclaimed) };
    for taken in reclaimed.into_iter().flatten() {
        taken.roll_back().await;
    }
    Err(status)
}

async fn reclaim_one(
    network: &Arc<Network>,
    service: &Value,
    in_use: &InUse,
    dry_run: bool,
) -> Result<Box<dyn Reservation>, Failure> {
    let mut taken = Box::new(Taken::new(network, Owner::of(service), dry_run));
    match taken.take_again(service, in_use).await {
        Ok(()) => Ok(taken),
        Err(failure) => {
            taken.roll_back().await;
            Err(failure)
        }
    }
}

impl Taken {
    async fn take_again(&mut self, service: &Value, in_use: &InUse) -> Result<(), Failure> {
        let (addresses, ports) = (Vec::from_iter(Service(service).addresses()), Service(service).held_ports());
        if let Some(port) = ports.intersection(&in_use.ports).next() {
            return Err(Failure::Lost(format!("its node port {port} is taken")));
        }
        for ip in addresses {
            let taken =
                if in_use.addresses.contains(&ip) { Err(AddressError::Taken) } else { self.address_again(ip).await };
            taken.map_err(|error| match error {
                AddressError::Taken => Failure::Lost(format!("its address {ip} is taken")),
                AddressError::NoRange | AddressError::Outside(..) => {
                    Failure::Lost(format!("its address {ip} is in no ServiceCIDR"))
                }
                error => Failure::Unknown(Status::service_unavailable(format!("cannot reserve {ip}: {error}"))),
            })?;
            self.addresses.push(ip);
        }
        if ports.is_empty() {
            return Ok(());
        }
        if let Some(port) = ports.iter().find(|port| !self.network.ports.covers(**port)) {
            return Err(Failure::Lost(format!("its node port {port} is outside --service-node-port-range")));
        }
        let take = |change: &mut PortChange| {
            let failure = ports.iter().find_map(|port| change.take(*port).err().filter(|it| *it != PortError::Taken));
            failure.map_or(Ok(()), |error| Err(Status::internal_error(error)))
        };
        self.network.ports.change(self.dry_run, take).await.map_err(Failure::Unknown)?;
        self.ports.extend(ports);
        Ok(())
    }

    async fn address_again(&self, ip: IpAddr) -> Result<(), AddressError> {
        let pool = &self.network.addresses;
        match if self.dry_run { pool.look(ip).await } else { pool.take(&self.owner, ip).await } {
            Ok(()) | Err(AddressError::Taken) if pool.belongs_to_another(&self.owner, ip).await? => {
                Err(AddressError::Taken)
            }
            Err(AddressError::Taken) => Ok(()),
            taken => taken,
        }
    }
}
