//! KMS plugins: external programs that encrypt data keys.

mod keys;
mod thread;
mod v1;
mod v2;

use std::{sync::Arc, time::Duration};

use self::{
    thread::{Meter, Thread},
    v1::KmsV1,
    v2::KmsV2,
};
use super::{
    EncryptionMetrics,
    error::{EncryptionFault, KmsError, KmsFailure, UnwellPlugin},
};

/// How long health checks reuse a healthy and an unhealthy result (same as upstream).
const HEALTHY_FOR: Duration = Duration::from_secs(20);
const UNHEALTHY_FOR: Duration = Duration::from_secs(3);

/// A plugin's configured name and connection settings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Reached<'a> {
    pub(super) name: &'a str,
    /// `unix:///path`, or `unix:///@name`.
    pub(super) endpoint: &'a str,
    /// The call timeout.
    pub(super) timeout: Duration,
}

/// A plugin's protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// KMS v1 (the KMSv1 gate), which encrypts each value's key. `keys` is the cache size.
    V1 { keys: i32 },
    /// KMS v2, which encrypts key seeds.
    V2,
}

/// A plugin client for either protocol.
pub(super) enum Kms {
    V1(KmsV1),
    V2(KmsV2),
}

impl Kms {
    /// Starts a plugin client.
    pub(super) fn start(
        reached: Reached<'_>,
        protocol: Protocol,
        metrics: Arc<EncryptionMetrics>,
    ) -> Result<Arc<Kms>, EncryptionFault> {
        let meter = Meter { provider: reached.name.into(), metrics };
        Ok(Arc::new(match protocol {
            Protocol::V1 { keys } => Kms::V1(KmsV1::start(reached, keys, meter)?),
            Protocol::V2 => Kms::V2(KmsV2::start(reached, meter)?),
        }))
    }

    fn thread(&self) -> &Thread {
        match self {
            Kms::V1(kms) => kms.thread(),
            Kms::V2(kms) => kms.thread(),
        }
    }

    fn protocol(&self) -> Protocol {
        match self {
            Kms::V1(kms) => Protocol::V1 { keys: kms.keys() },
            Kms::V2(_) => Protocol::V2,
        }
    }

    /// Returns the plugin's name.
    pub(super) fn name(&self) -> &str {
        self.thread().reached().name
    }

    /// Returns the prefix of this plugin's stored values.
    pub(super) fn prefix(&self) -> String {
        match self {
            Kms::V1(_) => format!("k8s:enc:kms:v1:{}:", self.name()),
            Kms::V2(_) => format!("k8s:enc:kms:v2:{}:", self.name()),
        }
    }

    /// Returns whether the client has these connection settings and this protocol.
    pub(super) fn is(&self, reached: Reached<'_>, protocol: Protocol) -> bool {
        self.thread().reached() == reached && self.protocol() == protocol
    }

    /// Returns whether the plugin uses KMS v1.
    pub(super) fn is_first(&self) -> bool {
        matches!(self, Kms::V1(_))
    }

    /// Returns an error if the plugin is unhealthy.
    pub(super) fn health(&self) -> Result<(), KmsError> {
        match self {
            Kms::V1(kms) => kms.health(),
            Kms::V2(kms) => kms.health(),
        }
    }

    /// Answers a health check, by probing the plugin unless that was done recently. As upstream, only the check that
    /// made the probe is told which step failed.
    pub(super) async fn check(&self) -> Result<(), KmsError> {
        let known = self.health();
        let (is_new, result) = match self {
            _ if !self.thread().claim_probe(if known.is_ok() { HEALTHY_FOR } else { UNHEALTHY_FOR }) => (false, known),
            Kms::V1(kms) => (true, kms.probe().await),
            Kms::V2(kms) => (true, kms.probe().await),
        };
        let (section, error) = match result {
            Ok(()) => return Ok(()),
            Err(KmsError::Probe { section, error }) => (section, *error),
            Err(error) => ("status", error),
        };
        if !is_new {
            return Err(error);
        }
        let name = self.name();
        let step = format!("failed to perform {section} section of the healthz check for KMS Provider {name}");
        Err(KmsError::Call(format!("{step}, error: {error}")))
    }

    /// Returns the plugin's name and error if it is unhealthy.
    pub(super) fn unwell(&self) -> Option<UnwellPlugin> {
        self.health().err().map(|error| UnwellPlugin { name: self.name().to_owned(), error })
    }

    /// Appends the encrypted value to `out`.
    pub(super) async fn encrypt(&self, path: &str, value: &[u8], out: &mut Vec<u8>) -> Result<(), KmsFailure> {
        match self {
            Kms::V1(kms) => kms.encrypt(path, value, out).await,
            Kms::V2(kms) => Ok(kms.encrypt(path, value, out)?),
        }
    }

    /// Returns whether a stored value is encrypted as a new write would be.
    pub(super) fn is_current(&self, path: &str, stored: &[u8]) -> bool {
        match self {
            Kms::V1(kms) => kms.is_current(path, stored),
            Kms::V2(kms) => kms.is_current(stored),
        }
    }

    /// Decrypts the uncached data keys of stored values, each once.
    pub(super) async fn prepare(&self, stored: impl Iterator<Item = &[u8]> + Send) {
        match self {
            Kms::V1(kms) => kms.prepare(stored).await,
            Kms::V2(kms) => kms.prepare(stored).await,
        }
    }

    /// Decrypts a stored value. Blocks on the plugin if the data key is not cached.
    pub(super) fn decrypt(&self, path: &str, stored: &[u8]) -> Result<Vec<u8>, KmsFailure> {
        match self {
            Kms::V1(kms) => kms.decrypt(path, stored),
            Kms::V2(kms) => kms.decrypt(path, stored),
        }
    }
}
