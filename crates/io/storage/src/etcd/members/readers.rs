//! Reads from each member of the cluster by itself, including those that the flags do not list.

use std::time::Duration;

use async_trait::async_trait;
use etcd_client::{KvClient, Member};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::{
    Members,
    unlisted::{Roster, TIMEOUT, probe_member},
};
use crate::{
    Error, MemberHealth, MemberReader, Range, RangeResult,
    etcd::{
        EtcdOptions,
        convert::{failure, keys_of, keys_request},
        dialers,
    },
};

struct Reader {
    address: String,
    /// `None` if the member cannot be reached.
    kv: Option<KvClient>,
    timeout: Duration,
}

impl Members {
    /// Implements [`crate::Store::member_readers`].
    pub(in crate::etcd) async fn readers(&self, options: &EtcdOptions) -> Result<Vec<Box<dyn MemberReader>>, Error> {
        let Some(Roster { all, listed }) = self.roster().await? else {
            return Ok((0..self.addresses.len()).map(|position| self.listed_reader(position, options)).collect());
        };
        let mut unlisted = Vec::new();
        for member in &all {
            // A learner serves no linearizable reads.
            if !member.is_learner() && !listed.contains_key(&member.id()) {
                unlisted.push(unlisted_reader(member, options));
            }
        }
        let mut readers = join_all(unlisted).await;
        readers.extend(listed.into_values().map(|position| self.listed_reader(position, options)));
        readers.sort_by(|a, b| a.address().cmp(b.address()));
        Ok(readers)
    }

    fn listed_reader(&self, position: usize, options: &EtcdOptions) -> Box<dyn MemberReader> {
        let kv = self.links()[position].as_ref().map(|link| link.kv.clone());
        Box::new(Reader { address: self.addresses[position].to_string(), kv, timeout: options.timeout })
    }
}

async fn unlisted_reader(member: &Member, options: &EtcdOptions) -> Box<dyn MemberReader> {
    let (address, health) = probe_member(member, options).await;
    let kv = if health == MemberHealth::Up { connect(&address, options).await } else { None };
    Box::new(Reader { address, kv, timeout: options.timeout })
}

async fn connect(address: &str, options: &EtcdOptions) -> Option<KvClient> {
    let dialers = dialers(&EtcdOptions { servers: vec![address.to_owned()], ..options.clone() }).ok()?;
    let connection = timeout(TIMEOUT, dialers[0].open()).await.ok()?.ok()?;
    // Responses are bounded by the page size instead.
    Some(connection.client.kv_client().max_decoding_message_size(usize::MAX))
}

#[async_trait]
impl MemberReader for Reader {
    fn address(&self) -> &str {
        &self.address
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        let mut kv = self.kv.clone().ok_or_else(|| Error::Unavailable("the member cannot be reached".into()))?;
        let (from, options) = keys_request(&range, end);
        match timeout(self.timeout, kv.get(from, Some(options))).await {
            Ok(answer) => keys_of(answer.map_err(failure)?),
            Err(_) => Err(Error::Timeout(format!("the member did not answer in {:?}", self.timeout))),
        }
    }
}
