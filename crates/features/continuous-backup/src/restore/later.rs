//! The branches in which a restore looks for what was revoked or replaced after its moment.

use std::cmp::Reverse;

use backup::ScratchFile;

use super::{Fetched, Remote, download::Download};
use crate::{
    names::{GenerationId, Parent},
    timeline::Timeline,
};

/// A branch that has writes which a fetched moment lacks.
pub struct OtherBranch {
    head: GenerationId,
    /// How its newest state relates to that moment.
    pub order: BranchOrder,
}

/// How the newest state of a branch relates to a fetched moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BranchOrder {
    /// The moment is a part of the branch's history.
    Descends,
    /// The branch parted before the moment or has no link to it, and the servers' clocks say that it was written later.
    WrittenLater,
    /// The branch parted before the moment or has no link to it, and had ended by then.
    EndedEarlier,
}

impl OtherBranch {
    /// Returns the name of its newest generation.
    pub fn generation(&self) -> String {
        self.head.to_string()
    }
}

impl Remote {
    /// Returns the branches that have writes which `fetched` lacks, the most recently written first.
    pub fn branches_beyond(&self, fetched: &Fetched) -> Vec<OtherBranch> {
        let Parent { generation, moment } = fetched.parent;
        let end_of = |head: &GenerationId| self.catalog.generations[head].end().unwrap_or_default();
        let mut heads = self.catalog.heads();
        heads.retain(|head| *head != generation || end_of(head) != moment);
        heads.sort_by_key(|head| Reverse(end_of(head).time));

        let has_moment = |parent: Parent| parent.generation == generation && parent.moment.revision >= moment.revision;
        let order_of = |head: GenerationId| {
            if head == generation || self.catalog.lineage(head).any(|(_, it)| it.parent.is_some_and(has_moment)) {
                BranchOrder::Descends
            } else if end_of(&head).time > moment.time {
                BranchOrder::WrittenLater
            } else {
                BranchOrder::EndedEarlier
            }
        };
        heads.into_iter().map(|head| OtherBranch { head, order: order_of(head) }).collect()
    }

    /// Returns whether the store of one branch was restored and first uploaded after another branch had ended.
    pub fn began_after(&self, branch: &OtherBranch, other: &OtherBranch) -> bool {
        let own = self.catalog.lineage(branch.head).filter(|(id, _)| id.store == branch.head.store);
        let starts = own.flat_map(|(_, generation)| generation.chains.values()).filter_map(|chain| chain.start());
        let began = starts.map(|moment| moment.time).min();
        let ended = self.catalog.generations[&other.head].end();
        began.zip(ended).is_some_and(|(began, ended)| began > ended.time)
    }

    /// Returns the newest base of a branch that can be read, unless that base is earlier than `fetched`. Each change of a
    /// key causes a base, so a damaged segment hides none.
    pub fn newest_base(&self, branch: &OtherBranch, fetched: &Fetched) -> Option<ScratchFile> {
        let timeline = Timeline::of(&self.catalog, branch.head);
        let download = Download {
            destination: &*self.destination,
            identities: &fetched.identities,
            catalog: &self.catalog,
            timeline: &timeline,
            keeps_history: false,
        };
        let is_later = |revision| branch.order != BranchOrder::Descends || revision > fetched.parent.moment.revision;
        let chains = timeline.spans.iter().rev().map(|span| span.chain);
        let mut later = chains.filter(|chain| chain.base().is_some_and(|base| is_later(base.moment.revision)));
        later.find_map(|chain| download.base(&chain.objects[&0]).ok())
    }
}
