//! The chains in which a repair looks for what was already lost when the newest base was taken.

use anyhow::Result;
use backup::{OlderBackup, ScratchFile};
use storage::Revision;

use super::{
    Fetched, Observer, Remote,
    choice::Target,
    download::{Damage, Download},
};
use crate::{
    encryption::Identities,
    names::{Base, GenerationId},
    timeline::Timeline,
};

/// The last state that builds on a base.
struct Older<'a> {
    remote: &'a Remote,
    identities: &'a Identities,
    head: GenerationId,
    base: Base,
    revision: Revision,
}

impl Remote {
    /// Returns a state for each earlier base in the lineage of `fetched`, including those that await their deletion.
    pub fn older_than<'a>(&'a self, fetched: &'a Fetched) -> Vec<Box<dyn OlderBackup + 'a>> {
        let (head, mut found) = (fetched.parent.generation, Vec::<Older<'a>>::new());
        for span in Timeline::of(&self.catalog, head).spans.iter().rev() {
            let Some((base, end)) = span.chain.root.zip(span.restorable_end()) else { continue };
            let is_earlier = Some(base) != fetched.base && base.moment.revision <= fetched.parent.moment.revision;
            if is_earlier && found.last().is_none_or(|later| later.base != base) {
                let revision = end.revision.min(fetched.parent.moment.revision);
                found.push(Older { remote: self, identities: &fetched.identities, head, base, revision });
            }
        }
        // Retention's rule finds the last base before each damage. The others follow, since equal counts prove nothing.
        let mut fewest = fetched.base.map_or(u64::MAX, |base| base.unreadable);
        let (mut likely, mut others) = (Vec::<Box<dyn OlderBackup>>::new(), Vec::<Box<dyn OlderBackup>>::new());
        for older in found {
            if older.base.unreadable < fewest {
                fewest = older.base.unreadable;
                likely.push(Box::new(older));
            } else {
                others.push(Box::new(older));
            }
        }
        likely.extend(others);
        likely
    }
}

impl OlderBackup for Older<'_> {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn keys(&self) -> u32 {
        self.base.keys
    }

    fn fetch(&self, observe: Observer<'_>) -> Result<ScratchFile> {
        let Remote { destination, catalog, .. } = self.remote;
        let (identities, timeline) = (self.identities, &Timeline::of(catalog, self.head));
        let download = Download {
            destination: &**destination,
            identities,
            catalog,
            timeline,
            keeps_history: self.remote.keeps_history,
        };
        let mut fetch = |revision| {
            let mut spans = timeline.spans.iter().filter(|span| span.chain.root == Some(self.base));
            let span = spans.find(|span| span.end.revision >= revision).expect("the revision is from these spans");
            download.fetch(span, Target::Revision(revision), observe).map(|(file, _)| file)
        };
        fetch(self.revision).or_else(|error| match error.downcast_ref() {
            Some(Damage { intact_to: Some(good), may_pass: false, .. }) => fetch(good.revision.min(self.revision)),
            _ => Err(error),
        })
    }
}
