//! Lets the store remember the CA for Services, which is made between two starts.

use std::{fs::File, path::Path};

use anyhow::{Result, ensure};
use configuration::record::is_embedded;
use pki::SERVICE_CA;

use super::{PKI, cannot, files::read_root_keys, inventory::Inventory, keys::KeyPair};

/// Fails if the store has had a CA for Services, and both of its files are gone. No `caBundle` would trust a new one.
pub fn refuse_lost_service_ca(data_dir: &Path) -> Result<()> {
    let is_expected = is_embedded(data_dir) && Inventory::load(data_dir).keys.contains_key(SERVICE_CA.private);
    ensure!(
        !is_expected || !KeyPair::service_ca(&read_root_keys(data_dir)).is_absent(),
        "{} and its certificate are missing; put them back from a backup. To make a new CA, which changes every \
         caBundle, first restart the server and read its warning",
        data_dir.join(SERVICE_CA.private).display()
    );
    Ok(())
}

/// Adds the CA for Services to the store's inventory, if there is one that has no such CA.
pub fn record_service_ca(data_dir: &Path) -> Result<()> {
    let dir = data_dir.join(PKI);
    let lock = File::open(&dir).map_err(cannot("read", &dir))?;
    lock.lock().map_err(cannot("lock", &dir))?;
    let mut inventory = Inventory::load(data_dir);
    let pair = KeyPair::service_ca(&read_root_keys(data_dir));
    if inventory.is_recorded
        && let Some(fingerprint) = pair.private.fingerprint()
    {
        inventory.keys.entry(SERVICE_CA.private.to_owned()).or_insert_with(|| fingerprint.to_owned());
        inventory.save(data_dir)?;
    }
    Ok(())
}
