//! Reserves the addresses and ports of deleted Services that are about to be stored again as they were.
//!
//! A crash may have left such a reservation behind. An address then names its Service. A port names nobody, so it is free
//! if no stored Service has it while no write of a Service is under way. Only this process writes to an embedded store.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use apimachinery::{Value, meta::Status};
use futures_util::{StreamExt as _, stream};
use registry::{Reclaimed, Reservation};
use tokio::time::timeout;

use super::Taken;
use crate::allocators::{AddressError, Network, Owner, PortChange, PortError, service::Service};

/// The number of Services that reserve addresses at a time.
const WORKERS: usize = 16;
/// How long new writes of node ports are held up for those that are under way.
const PATIENCE: Duration = Duration::from_millis(800);

/// What one Service has got back so far, and why it cannot have the rest.
struct Claim<'a> {
    service: Service<'a>,
    taken: Taken,
    lost: Option<String>,
}

pub(super) async fn reclaim(
    network: &Arc<Network>,
    services: &[Value],
    dry_run: bool,
) -> Result<Vec<Reclaimed>, Status> {
    let claim = |service| Claim {
        service: Service(service),
        taken: Taken::new(network, Owner::of(service), dry_run),
        lost: None,
    };
    let mut claims: Vec<_> = services.iter().map(claim).collect();
    let done = async {
        take_ports(network, &mut claims, dry_run).await?;
        let all: Vec<_> = claims.iter_mut().filter(|claim| claim.lost.is_none()).map(take_addresses).collect();
        stream::iter(all).buffer_unordered(WORKERS).collect::<Vec<_>>().await.into_iter().collect::<Result<(), _>>()
    };
    let (done, mut reclaimed) = (done.await, Vec::<Reclaimed>::new());
    for Claim { taken, lost, .. } in claims {
        if done.is_ok() && lost.is_none() {
            reclaimed.push(Ok(Box::new(taken)));
        } else {
            Box::new(taken).roll_back().await;
            reclaimed.extend(lost.map(Err));
        }
    }
    done.map(|()| reclaimed)
}

async fn take_ports(network: &Network, claims: &mut [Claim<'_>], dry_run: bool) -> Result<(), Status> {
    if claims.iter().all(|claim| claim.service.held_ports().is_empty()) {
        return Ok(());
    }
    let busy = |_| Status::service_unavailable("a write of a Service with node ports is under way; try again");
    let _alone =
        if dry_run { None } else { Some(timeout(PATIENCE, network.ports.writes.write()).await.map_err(busy)?) };
    let (mut in_use, mut wanted) = (BTreeSet::new(), Vec::new());
    let mut note = |service: Value| {
        in_use.extend(Service(&service).held_ports());
        Ok(())
    };
    network.services.for_each("", &mut note).await?;
    for claim in claims.iter_mut() {
        let ports = claim.service.held_ports();
        if let Some(port) = ports.intersection(&in_use).next() {
            claim.lost = Some(format!("its node port {port} is taken"));
        } else if let Some(port) = ports.iter().find(|port| !network.ports.covers(**port)) {
            claim.lost = Some(format!("its node port {port} is outside --service-node-port-range"));
        } else {
            wanted.extend(ports);
        }
    }
    let take = |change: &mut PortChange| {
        let failure = wanted.iter().find_map(|port| change.take(*port).err().filter(|it| *it != PortError::Taken));
        failure.map_or(Ok(()), |error| Err(Status::internal_error(error)))
    };
    network.ports.change(dry_run, take).await?;
    for claim in claims.iter_mut().filter(|claim| claim.lost.is_none()) {
        claim.taken.ports.extend(claim.service.held_ports());
    }
    Ok(())
}

async fn take_addresses(claim: &mut Claim<'_>) -> Result<(), Status> {
    for ip in Vec::from_iter(claim.service.addresses()) {
        match address_again(&claim.taken, ip).await {
            Ok(()) => claim.taken.addresses.push(ip),
            Err(AddressError::Taken) => claim.lost = Some(format!("its address {ip} is taken")),
            Err(AddressError::NoRange | AddressError::Outside(..)) => {
                claim.lost = Some(format!("its address {ip} is in no ServiceCIDR"));
            }
            Err(error) => return Err(Status::service_unavailable(format!("cannot reserve {ip}: {error}"))),
        }
    }
    Ok(())
}

async fn address_again(Taken { network, owner, dry_run, .. }: &Taken, ip: IpAddr) -> Result<(), AddressError> {
    let pool = &network.addresses;
    match pool.is_owned_by(owner, ip).await? {
        Some(true) => Ok(()),
        Some(false) => Err(AddressError::Taken),
        None if *dry_run => pool.look(ip).await,
        None => pool.take(owner, ip).await,
    }
}
