//! Notices the keys that a data directory has lost, before a start would make them anew.

use std::path::Path;

use configuration::{
    config::Config,
    record::{RECORD, Record},
};
use storage::embedded::holds_store;

use super::{
    PKI, STORE,
    files::read_root_keys,
    inventory::Inventory,
    keys::{KeyFile, KeyPair, are_all_gone, was_served},
};

/// What a start has learned about the keys.
#[must_use = "a real start saves it"]
pub struct KeyReview(Option<Inventory>);

impl KeyReview {
    /// Compares the generated keys with those that belong to the store, and logs a warning for each difference.
    pub fn new(config: &Config) -> Self {
        let (data_dir, is_embedded) = (&config.data_dir, config.storage.etcd.is_none());
        let has_store = is_embedded && holds_store(&data_dir.join(STORE));
        if !has_store && !was_served(data_dir) {
            return KeyReview(None);
        }
        let known = if has_store { Inventory::load(data_dir) } else { Inventory::default() };
        let rewritten = |path: &Path| tracing::warn!("{} is damaged; a start writes it anew", path.display());
        if has_store && !known.is_recorded && Inventory::path(data_dir).exists() {
            rewritten(&Inventory::path(data_dir));
        }
        if Record::read(data_dir).is_err() {
            rewritten(&data_dir.join(RECORD));
        }
        let flags = config.record.parsed();
        let contents = read_root_keys(data_dir);
        let pairs = KeyPair::needed(&flags, &contents);
        if !known.is_recorded && are_all_gone(&pairs, data_dir) {
            let (dir, names) = (data_dir.join(PKI), Vec::from_iter(pairs.iter().map(|pair| pair.key.private)));
            tracing::warn!(
                "{} has no keys, although a server has run here before. With new ones, old kubeconfigs and tokens stop \
                 working; put back {} from a backup, and restart",
                dir.display(),
                names.join(", ")
            );
        }
        let are_others_intact = known.are_others_intact(&pairs, data_dir);
        let mut next = known.clone();
        // Damage stops the start with an error of its own.
        for pair in pairs.iter().filter(|pair| pair.damage().is_none()) {
            review(pair, &known, &mut next, are_others_intact, data_dir);
        }
        let service_ca = KeyPair::service_ca(&contents);
        match service_ca.damage() {
            Some(why) => tracing::warn!("{why}, and {} depend on it; put it back from a backup", service_ca.key.signed),
            None => review(&service_ca, &known, &mut next, are_others_intact, data_dir),
        }
        KeyReview((has_store && next != known).then_some(next))
    }

    /// Makes the store remember its losses, before new keys hide them.
    pub fn save(self, data_dir: &Path) {
        if let Some(inventory) = self.0 {
            inventory.save_or_warn(data_dir);
        }
    }
}

/// Warns of a key that is not the store's, and notes in `next` whether it was lost or replaced on purpose.
fn review(pair: &KeyPair, known: &Inventory, next: &mut Inventory, are_others_intact: bool, data_dir: &Path) {
    let (name, signed) = (pair.key.private, pair.key.signed);
    let (private, public) = (data_dir.join(name), data_dir.join(pair.key.public));
    let (private, public) = (private.display(), public.display());
    let Some(expected) = known.expected(pair) else { return };
    if !known.is_lacking(pair) {
        next.lost.remove(name);
        if pair.key.is_ca() && pair.public == KeyFile::Missing {
            let maker = if pair.key.is_optional() { "the certificate command" } else { "a start" };
            tracing::warn!("{public} is missing; {maker} makes it anew from its key. If you provided it, put it back");
        }
    } else if known.is_replaced(pair, are_others_intact) {
        next.forget(pair.key);
        tracing::warn!(
            "{private} was replaced or removed since the last start, and {signed} depend on the old key. If that is \
             not intended, put it back with {public}, and restart"
        );
    } else if pair.key.is_ca() && !known.is_recorded {
        tracing::warn!("{private} is missing, so its CA cannot sign; put it back, unless you keep it elsewhere");
    } else {
        next.keys.insert(name.to_owned(), expected.to_owned());
        next.lost.insert(name.to_owned());
        let what = if pair.private == KeyFile::Missing { "is missing" } else { "stands in for a lost key" };
        // An optional key counts as lost for as long as its certificate is there.
        let is_orphaned = pair.key.is_optional() && pair.private == KeyFile::Missing && !pair.is_absent();
        let trace = if is_orphaned { data_dir.join(pair.key.public) } else { Inventory::path(data_dir) };
        let accept = trace.exists().then(|| format!(", or remove {} to accept the loss", trace.display()));
        tracing::warn!(
            "{private} {what}, and {signed} depend on the old key. Put it back from a backup with {public} and \
             restart{}",
            accept.unwrap_or_default()
        );
    }
}
