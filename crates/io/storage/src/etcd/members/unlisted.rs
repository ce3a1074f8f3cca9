//! Asks etcd for its members, and probes those that the flags do not list. Under kubeadm, they list only one.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use etcd_client::{Member, ResponseHeader};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::{Link, Members};
use crate::{
    Error, MemberHealth,
    etcd::{
        EtcdOptions,
        address::{Address, Place},
        convert::{Failure, failure, root_cause},
        dialers,
    },
};

/// The limit for the list of members, and then for the probes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);

/// The members of a cluster, as etcd names them.
pub(super) struct Roster {
    pub(super) all: Vec<Member>,
    /// The ID of each listed member that has answered, and its position in the flags. It may advertise another address.
    pub(super) listed: HashMap<u64, usize>,
}

impl Members {
    /// Returns the link of each listed member, if it is in the rotation.
    pub(super) fn links(&self) -> Vec<Option<Arc<Link>>> {
        self.conditions.borrow().iter().map(|condition| Some(condition.ranked()?.0.clone())).collect()
    }

    /// Returns `None` if etcd does not name its members.
    pub(super) async fn roster(&self) -> Result<Option<Roster>, Error> {
        let mut calls = Vec::new();
        for (position, link) in self.links().into_iter().enumerate() {
            let Some(link) = link else { continue };
            let call = async move { (position, link.connection.client.cluster_client().member_list().await) };
            calls.push(timeout(TIMEOUT, call));
        }
        let (mut listed, mut all) = (HashMap::new(), Vec::new());
        for (position, answer) in join_all(calls).await.into_iter().flatten() {
            match answer.map_err(failure) {
                Ok(list) => {
                    listed.insert(list.header().map_or(0, ResponseHeader::member_id), position);
                    all = list.members().to_vec();
                }
                Err(Failure::Final(_)) => return Ok(None),
                Err(_) => {}
            }
        }
        if listed.is_empty() {
            return Err(self.unanswered(TIMEOUT));
        }
        // A proxy or an SQL gateway lists itself, without an ID.
        if all.iter().all(|member| member.id() == 0) {
            return Ok(None);
        }
        Ok(Some(Roster { all, listed }))
    }

    /// Implements [`crate::Store::unlisted_members`].
    pub(in crate::etcd) async fn unlisted(
        &self,
        options: &EtcdOptions,
    ) -> Result<Option<Vec<(String, MemberHealth)>>, Error> {
        let Some(Roster { mut all, listed }) = self.roster().await? else { return Ok(None) };
        let health = self.health();
        let is_down = |url: &String| url.parse().is_ok_and(|it: Address| health.contains(&(it.to_string(), false)));
        all.retain(|member| !listed.contains_key(&member.id()) && !member.client_urls().iter().any(is_down));
        let probes: Vec<_> = all.iter().map(|member| probe_member(member, options)).collect();
        Ok(Some(join_all(probes).await))
    }
}

/// What a member's address has answered.
#[derive(PartialEq)]
pub(super) enum Probed {
    Up,
    Leaderless,
    /// Nothing listens there.
    Refused,
    Unknown(String),
}

/// Returns the first address at which a member is up, or else its first.
pub(super) async fn probe_member(member: &Member, options: &EtcdOptions) -> (String, MemberHealth) {
    let name = format!("member {:x}", member.id());
    if member.client_urls().is_empty() {
        return (name, MemberHealth::Down("it was added, and has not started".to_owned()));
    }
    let best = probe_addresses(member, options).await.into_iter().min_by_key(|(_, probed)| *probed != Probed::Up);
    match best {
        Some((address, Probed::Up)) => (address, MemberHealth::Up),
        Some((address, Probed::Leaderless)) => (address, MemberHealth::Down("it has no leader".to_owned())),
        Some((address, Probed::Refused)) => (address, MemberHealth::Down("it refuses connections".to_owned())),
        Some((address, Probed::Unknown(why))) => (address, MemberHealth::Unknown(why)),
        None => (name, MemberHealth::Unknown("it has no network address".to_owned())),
    }
}

/// Probes each network address that a member advertises.
pub(super) async fn probe_addresses(member: &Member, options: &EtcdOptions) -> Vec<(String, Probed)> {
    let mut probes = Vec::new();
    for url in member.client_urls() {
        // The path of a socket means something else on this machine.
        let Ok(address @ Address { place: Place::Tcp(..), .. }) = url.parse() else { continue };
        probes.push(async move {
            let probed = timeout(TIMEOUT, probe(member.id(), &address, options)).await;
            (address.to_string(), probed.unwrap_or_else(|_| Probed::Unknown(format!("no answer in {TIMEOUT:?}"))))
        });
    }
    join_all(probes).await
}

async fn probe(id: u64, address: &Address, options: &EtcdOptions) -> Probed {
    let dialers = match dialers(&EtcdOptions { servers: vec![address.to_string()], ..options.clone() }) {
        Ok(dialers) => dialers,
        Err(error) => return Probed::Unknown(error.to_string()),
    };
    let is_refused = |error: &io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    let connection = match dialers[0].open().await {
        Ok(connection) => connection,
        Err(error) if error.downcast_ref().is_some_and(is_refused) => return Probed::Refused,
        // A firewall or a certificate may keep only this server out.
        Err(error) => return Probed::Unknown(root_cause(&*error)),
    };
    match connection.leaderless.maintenance_client().status().await {
        Ok(status) if status.header().map(ResponseHeader::member_id) != Some(id) => {
            Probed::Unknown("another member answers at its address".to_owned())
        }
        Ok(status) if status.leader() == 0 => Probed::Leaderless,
        Ok(_) => Probed::Up,
        Err(error) => Probed::Unknown(Error::from(failure(error)).to_string()),
    }
}
