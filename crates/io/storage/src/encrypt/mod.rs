//! Encryption at rest, configured per resource by `--encryption-provider-config`. Values use upstream's storage formats
//! (`k8s:enc:…`), so each server can read the other's data.

mod advice;
mod config;
mod data_key;
mod error;
mod keyring;
mod keys;
mod kms;
mod metrics;
mod rule;
mod store;

use std::{
    collections::{HashMap, HashSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::join_all;

pub use self::advice::unconfigured;
pub use self::error::{CipherError, EncryptionError, EncryptionFault, KmsError, ObjectError, UnwellPlugin};
pub use self::keyring::{Keyring, Readability};
pub use self::metrics::EncryptionMetrics;
use self::{keys::Cipher, kms::Kms, rule::Rule, store::Encrypted};
use crate::{Error, Store};

/// The prefix of every encrypted value.
pub(crate) const ENCRYPTED: &[u8] = b"k8s:enc:";
/// The placeholder prefix for an undecryptable value, followed by the reason.
pub(crate) const BROKEN: &[u8] = b"k8s:enc:broken:";

/// Returns the reason a value from the store could not be decrypted, or `None` for a normal value.
///
/// The store substitutes a placeholder for that value only, so other objects in a list or watch are unaffected and the
/// object can still be deleted.
pub fn broken(value: &[u8]) -> Option<&str> {
    let reason = value.strip_prefix(BROKEN)?;
    Some(std::str::from_utf8(reason).unwrap_or("the value cannot be decrypted"))
}

/// The timeout for a new configuration's KMS providers to become healthy (same as upstream).
const TIMEOUT: Duration = Duration::from_secs(10);

/// An encryption configuration in use.
#[derive(boxed::ThreadSafe)]
pub struct Encryption {
    file: PathBuf,
    allowed: EncryptionRules,
    current: ArcSwap<Loaded>,
    metrics: Arc<EncryptionMetrics>,
}

struct Loaded {
    content: Vec<u8>,
    /// Providers by configured resource name: `secrets`, `deployments.apps`, `*.apps`, `*.`, `*.*`.
    rules: HashMap<String, Arc<Vec<Provider>>>,
    kms: Vec<Arc<Kms>>,
    /// The resource names in the configurations that this one replaced.
    replaced: HashSet<String>,
}

/// Settings that determine what an encryption configuration file may contain.
#[derive(Clone, Copy, Debug, Default)]
pub struct EncryptionRules {
    /// Whether KMS v1 plugins are allowed (the KMSv1 gate).
    pub kms_v1: bool,
    /// Whether the file is reloaded on change, which requires unique plugin names.
    pub reload: bool,
}

enum Provider {
    Identity,
    Local { prefix: String, cipher: Cipher },
    Kms { prefix: String, kms: Arc<Kms> },
}

impl Encryption {
    /// Reads the file.
    ///
    /// # Errors
    /// Returns all errors in the file.
    pub fn load(file: &Path, allowed: EncryptionRules) -> Result<Arc<Encryption>, EncryptionError> {
        Self::load_with_metrics(file, allowed, EncryptionMetrics::new(&prometheus::Registry::new(), ""))
    }

    /// Like [`load`](Self::load), and records into `metrics`.
    ///
    /// # Errors
    /// Returns all errors in the file.
    pub fn load_with_metrics(
        file: &Path,
        allowed: EncryptionRules,
        metrics: EncryptionMetrics,
    ) -> Result<Arc<Encryption>, EncryptionError> {
        let metrics = Arc::new(metrics);
        let fault = |fault| EncryptionError::File { file: file.to_owned(), fault };
        let content = std::fs::read(file).map_err(|error| fault(EncryptionFault::Read(error)))?;
        let current = ArcSwap::from_pointee(Loaded::read(content, allowed, None, &metrics).map_err(fault)?);
        Ok(Arc::new(Encryption { file: file.into(), allowed, current, metrics }))
    }

    /// Returns the file content currently in use.
    pub fn text(&self) -> String {
        apimachinery::codec::text::decode(&self.current.load().content).0
    }

    /// Like [`text`](Self::text), in the file's own encoding.
    pub fn content(&self) -> Vec<u8> {
        self.current.load().content.clone()
    }

    /// Switches to new file content once its KMS providers are healthy
    /// (`--encryption-provider-config-automatic-reload`).
    ///
    /// # Errors
    /// The configuration is unusable. The old one stays in use.
    #[boxed::future]
    pub async fn replace(&self, text: String) -> Result<(), EncryptionError> {
        self.replace_content(text.into_bytes()).await
    }

    /// Like [`replace`](Self::replace), in the file's own encoding.
    ///
    /// # Errors
    /// The configuration is unusable. The old one stays in use.
    #[boxed::future]
    pub async fn replace_content(&self, content: Vec<u8>) -> Result<(), EncryptionError> {
        let next = Loaded::read(content, self.allowed, Some(&self.current.load_full()), &self.metrics);
        let next = next.map_err(|fault| EncryptionError::File { file: self.file.clone(), fault })?;
        next.wait_until_well(TIMEOUT).await?;
        self.current.store(Arc::new(next));
        Ok(())
    }

    /// Wraps a store for one resource, encrypting writes and decrypting reads. Resources not in the file are stored as
    /// is.
    pub fn wrap(self: &Arc<Self>, store: Arc<dyn Store>, group: &str, resource: &str) -> Arc<dyn Store> {
        Arc::new(Encrypted { store, rule: Arc::new(Rule::new(self.clone(), Rule::names(group, resource))) })
    }

    /// Encrypts one value of a group and resource, for a write that does not pass through a wrapped store.
    ///
    /// # Errors
    /// Its provider fails.
    #[boxed::future]
    pub async fn encrypt(
        self: &Arc<Self>,
        (group, resource): (&str, &str),
        key: &str,
        value: Bytes,
    ) -> Result<Bytes, Error> {
        Rule::new(self.clone(), Rule::names(group, resource)).encrypt(key, value).await
    }

    /// Decrypts one value of a group and resource.
    ///
    /// # Errors
    /// Why it cannot be decrypted, with advice.
    #[boxed::future]
    pub async fn decrypt(
        self: &Arc<Self>,
        (group, resource): (&str, &str),
        key: &str,
        stored: Bytes,
    ) -> Result<Bytes, String> {
        let rule = Rule::new(self.clone(), Rule::names(group, resource));
        rule.prepare(std::iter::once(&stored)).await;
        let value = rule.decrypt_past(key, stored);
        broken(&value).map(str::to_owned).map_or(Ok(value), Err)
    }

    /// Waits up to `patience` for the KMS providers to become healthy. Earlier reads may initially fail to decrypt.
    ///
    /// # Errors
    /// Reports a provider that is still unhealthy.
    #[boxed::future]
    pub async fn wait_until_well(&self, patience: Duration) -> Result<(), UnwellPlugin> {
        self.current.load_full().wait_until_well(patience).await
    }

    /// Returns each KMS provider's name and health (readyz's `kms-provider-0`, …).
    pub fn kms_health(&self) -> Vec<(String, Result<(), KmsError>)> {
        self.current.load().kms.iter().map(|kms| (kms.name().to_owned(), kms.health())).collect()
    }

    /// Probes the KMS provider at an index, or all of them, unless that was done recently. Returns the index and error
    /// of each that is unhealthy.
    #[boxed::future]
    pub async fn check_kms(&self, only: Option<usize>) -> Vec<(usize, KmsError)> {
        let current = self.current.load_full();
        let wanted = current.kms.iter().enumerate().filter(|(at, _)| only.is_none_or(|only| only == *at));
        let checks: Vec<_> = wanted.map(|(at, kms)| async move { Some((at, kms.check().await.err()?)) }).collect();
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Returns whether any provider uses KMS v1.
    pub fn has_first_kms(&self) -> bool {
        self.current.load().kms.iter().any(|kms| kms.is_first())
    }
}

impl Loaded {
    async fn wait_until_well(&self, patience: Duration) -> Result<(), UnwellPlugin> {
        let since = tokio::time::Instant::now();
        loop {
            let unwell = self.kms.iter().find_map(|kms| kms.unwell());
            match unwell {
                None => return Ok(()),
                Some(unwell) if since.elapsed() >= patience => return Err(unwell),
                Some(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    fn read(
        content: Vec<u8>,
        allowed: EncryptionRules,
        before: Option<&Loaded>,
        metrics: &Arc<EncryptionMetrics>,
    ) -> Result<Loaded, EncryptionFault> {
        let config = config::parse(&content, allowed)?;
        let replaced = before.iter().flat_map(|old| old.replaced.iter().chain(old.rules.keys())).cloned().collect();
        let mut loaded = Loaded { content, rules: HashMap::new(), kms: Vec::new(), replaced };
        let mut plugins = HashMap::new();
        let entries = config.resources.iter().enumerate();
        for (place, provider) in entries.flat_map(|(at, entry)| {
            entry.providers.iter().enumerate().map(move |(provider, config)| ((at, provider), config))
        }) {
            if let Some(kms) = &provider.kms {
                let (reached, protocol) = (kms.reached(), kms.protocol());
                let known = before.and_then(|before| before.kms.iter().find(|old| old.is(reached, protocol)));
                let plugin = known.cloned().map_or_else(|| Kms::start(reached, protocol, metrics.clone()), Ok)?;
                plugins.insert(place, plugin.clone());
                loaded.kms.push(plugin);
            }
        }
        loaded.rules = Self::rules(&config, &plugins)?;
        Ok(loaded)
    }

    /// Returns the providers of each resource name. `plugins` has those of KMS providers by entry and position.
    fn rules(
        config: &config::Config,
        plugins: &HashMap<(usize, usize), Arc<Kms>>,
    ) -> Result<HashMap<String, Arc<Vec<Provider>>>, CipherError> {
        let mut rules: HashMap<String, Vec<(usize, usize)>> = HashMap::new();
        let mut dotted = HashSet::new();
        for (at, entry) in config.resources.iter().enumerate() {
            for resource in &entry.resources {
                // `secrets.` is `secrets`, in the group with an empty name.
                let bare = resource.strip_suffix('.').filter(|name| *name != "*" && !name.contains('.'));
                dotted.extend(bare);
                let resource = bare.unwrap_or(resource);
                rules
                    .entry(resource.to_owned())
                    .or_default()
                    .extend((0..entry.providers.len()).map(|provider| (at, provider)));
            }
        }
        let mut made = HashMap::new();
        for (resource, uses) in rules {
            let mut providers = Vec::new();
            for (entry, provider) in uses {
                let plugin = plugins.get(&(entry, provider));
                Provider::make(&config.resources[entry].providers[provider], plugin, &mut providers)?;
            }
            if dotted.contains(resource.as_str()) {
                providers.push(Provider::Identity); // earlier releases stored such a resource in plaintext
            }
            made.insert(resource, Arc::new(providers));
        }
        Ok(made)
    }
}

impl Provider {
    /// Expands a configured provider into one provider per key.
    fn make(
        config: &config::ProviderConfig,
        plugin: Option<&Arc<Kms>>,
        into: &mut Vec<Provider>,
    ) -> Result<(), CipherError> {
        type Make = fn(&[u8]) -> keys::Result<Cipher>;
        let local: [(_, _, Make); 3] = [
            (&config.aesgcm, "aesgcm", Cipher::gcm),
            (&config.aescbc, "aescbc", Cipher::cbc),
            (&config.secretbox, "secretbox", Cipher::secretbox),
        ];
        for (keys, name, make) in local {
            for key in keys.iter().flat_map(|keys| &keys.keys) {
                let prefix = format!("k8s:enc:{name}:v1:{}:", key.name);
                into.push(Provider::Local { prefix, cipher: make(&key.secret())? });
            }
        }
        if let Some(kms) = plugin {
            into.push(Provider::Kms { prefix: kms.prefix(), kms: kms.clone() });
        }
        if config.identity.is_some() {
            into.push(Provider::Identity);
        }
        Ok(())
    }

    /// Strips this provider's prefix, if the value has it.
    fn own<'a>(&self, stored: &'a [u8]) -> Option<&'a [u8]> {
        match self {
            Provider::Identity => Some(stored),
            Provider::Local { prefix, .. } | Provider::Kms { prefix, .. } => stored.strip_prefix(prefix.as_bytes()),
        }
    }
}
