//! Finds what each cluster had before, also if its files have moved since.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::{
    document::{Document, identity},
    render::Bundle,
};

/// Of several documents for one object, keeps the first, since only the first is judged as an update.
pub(crate) fn keep_first(bundles: &mut [Bundle]) {
    let mut seen = HashSet::new();
    for Bundle { key, documents, .. } in bundles {
        documents.retain(|document| seen.insert((key.clone(), identity(document))));
    }
}

/// Returns the earlier documents by the keys of the current bundles. A cluster whose key is gone has become the new one
/// with its destination and the most of its objects.
pub(crate) fn by_key(earlier: Vec<Bundle>, current: &[Bundle]) -> HashMap<String, Vec<Document>> {
    let [old, new] =
        [&earlier[..], current].map(|all| all.iter().map(|bundle| bundle.key.clone()).collect::<HashSet<_>>());
    let mut heirs: HashMap<_, Vec<_>> = HashMap::new();
    for bundle in current.iter().filter(|bundle| bundle.destination.is_some() && !old.contains(&bundle.key)) {
        for document in &bundle.documents {
            heirs.entry((bundle.destination.clone(), identity(document))).or_default().push(&bundle.key);
        }
    }
    let mut documents: HashMap<String, Vec<_>> = HashMap::new();
    for mut bundle in earlier {
        if !new.contains(&bundle.key) {
            let mut shared: BTreeMap<&String, usize> = BTreeMap::new();
            for document in &bundle.documents {
                for key in heirs.get(&(bundle.destination.clone(), identity(document))).into_iter().flatten() {
                    *shared.entry(key).or_default() += 1;
                }
            }
            // Environments often have the same objects, and keep their names when they move.
            let likeness = |key: &str| words(key).intersection(&words(&bundle.key)).count();
            let free = shared.into_iter().filter(|(key, _)| !documents.contains_key(*key));
            if let Some((key, _)) = free.max_by_key(|(key, count)| (*count, likeness(key))) {
                bundle.key.clone_from(key);
            }
        }
        documents.entry(bundle.key).or_default().extend(bundle.documents);
    }
    documents
}

fn words(key: &str) -> HashSet<&str> {
    key.split(|character: char| !character.is_alphanumeric()).collect()
}
