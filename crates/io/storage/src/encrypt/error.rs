//! Errors of encryption at rest: invalid configurations, unhealthy plugins, and undecryptable values.

use std::{io, path::PathBuf, time::Duration};

use apimachinery::config::ConfigError;
use tonic::Code;

/// An error loading an encryption configuration.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    /// The configuration file is invalid.
    #[error("error while parsing encryption provider configuration file: {}: {fault}", .file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// The cause.
        fault: EncryptionFault,
    },
    /// A configured plugin is unhealthy.
    #[error(transparent)]
    Plugin(#[from] UnwellPlugin),
}

/// A problem with an encryption configuration file.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionFault {
    /// The file cannot be read.
    #[error("{0}")]
    Read(io::Error),
    /// The file is not a configuration of this kind.
    #[error(transparent)]
    Document(#[from] ConfigError),
    /// Fields have the wrong types.
    #[error("cannot be read: {0}")]
    Shape(serde_json::Error),
    /// A KMS v1 plugin is configured, but the gate is off.
    #[error(
        "KMSv1 is deprecated and will only receive security updates going forward. Use KMSv2 instead.  Set \
         --feature-gates=KMSv1=true to use the deprecated KMSv1 feature."
    )]
    FirstKms,
    /// Validation errors, each with its field path.
    #[error("{}", .0.join(", "))]
    Invalid(Vec<String>),
    /// A key cannot be used.
    #[error(transparent)]
    Key(#[from] CipherError),
    /// The system lacks the resources to run a plugin client.
    #[error("cannot create a {what} for the KMS provider: {error}")]
    Client {
        /// The resource that is unavailable.
        what: &'static str,
        /// The underlying error.
        error: io::Error,
    },
}

/// An unhealthy KMS plugin.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("KMS provider {name}: {error}")]
pub struct UnwellPlugin {
    /// The provider's name.
    pub name: String,
    /// The cause.
    pub error: KmsError,
}

/// A KMS plugin failure in a health check, encryption, or decryption.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum KmsError {
    /// The plugin has not been queried yet.
    #[error("the plugin has not answered yet")]
    NotAsked,
    /// A call timed out.
    #[error("the plugin did not answer {method} in {timeout:?}")]
    Timeout {
        /// The method called.
        method: &'static str,
        /// The timeout that elapsed.
        timeout: Duration,
    },
    /// A call failed, with the message from the plugin or transport.
    #[error("{0}")]
    Call(String),
    /// The plugin is unreachable or temporarily unavailable.
    #[error("{0}")]
    Away(String),
    /// The plugin uses an unsupported protocol version.
    #[error("expected KMSv2 API version v2, got {0}")]
    Version(String),
    /// The plugin uses an unsupported version of the KMS v1 protocol.
    #[error("KMS provider api version {0} is not supported, only v1beta1 is supported now")]
    FirstVersion(String),
    /// The plugin failed to encrypt or decrypt a probe value.
    #[error("failed to perform {section} section of the healthz check, error: {error}")]
    Probe {
        /// The operation that failed.
        section: &'static str,
        /// The cause.
        error: Box<KmsError>,
    },
    /// The plugin reports itself as unhealthy.
    #[error("got unexpected healthz status: {0}")]
    Healthz(String),
    /// A plugin response or stored value violates the protocol.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// The plugin failed to decrypt a data key.
    #[error("failed to decrypt DEK, error: {0}")]
    DataKey(Box<KmsError>),
    /// There is no data key for writes, because the plugin has never been healthy.
    #[error("got unexpected nil transformer: {0}")]
    NeverWell(Box<UnwellPlugin>),
    /// The data key may no longer be used for writes.
    #[error("the data key of KMS provider {0} has expired, since its status is unknown")]
    Expired(String),
    /// The thread that calls the plugin has exited.
    #[error("the KMS provider's thread has exited")]
    ThreadEnded,
    /// The thread that calls the plugin is busy.
    #[error("the KMS provider did not answer")]
    NoAnswer,
    /// Deriving a key from a seed failed.
    #[error("no key could be derived")]
    Derivation,
    /// The cipher rejected the key or the value.
    #[error(transparent)]
    Cipher(#[from] CipherError),
}

/// A [`KmsError`], with the gRPC code of the call that caused it, if one did.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{error}")]
pub(super) struct KmsFailure {
    pub(super) error: KmsError,
    pub(super) code: Option<Code>,
}

impl<E: Into<KmsError>> From<E> for KmsFailure {
    fn from(error: E) -> Self {
        KmsFailure { error: error.into(), code: None }
    }
}

/// An error in the metadata stored with a KMS-encrypted value.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ObjectError {
    /// The object cannot be decoded.
    #[error("{0}")]
    Decode(prost::DecodeError),
    /// The object cannot be encoded.
    #[error("{0}")]
    Encode(prost::EncodeError),
    /// The data key type is unknown.
    #[error("unknown encryptedDEKSourceType: {0}")]
    SourceType(i32),
    /// The data key is empty or too long.
    #[error("failed to validate encrypted DEK source: it has {0} bytes")]
    Source(usize),
    /// The plugin's key ID is empty or too long.
    #[error("failed to validate key id: it has {0} bytes")]
    KeyId(usize),
    /// The annotations are too large.
    #[error("failed to validate annotations: they have {0} bytes")]
    Annotations(usize),
    /// The key is truncated.
    #[error("invalid data encountered by envelope transformer: failed to read uint16 length prefixed data")]
    NoKey,
    /// The value is missing.
    #[error("encrypted data is empty")]
    NoData,
    /// The seed has the wrong length.
    #[error("invalid seed length {0} used for key generation")]
    Seed(usize),
}

/// An encryption or decryption error, without details that could help an attacker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CipherError {
    /// The key length is invalid for the cipher.
    #[error("the key has the wrong length")]
    KeyLength,
    /// The ciphertext is too short.
    #[error("the stored data was shorter than the required size")]
    TooShort,
    /// The ciphertext is not a whole number of blocks.
    #[error("the stored data is not a multiple of the block size")]
    NoBlocks,
    /// The ciphertext was encrypted with another key, or modified.
    #[error("cipher: message authentication failed")]
    Refused,
    /// Encryption failed.
    #[error("the value could not be encrypted")]
    Failed,
    /// The system's random number generator failed.
    #[error("the system's random number generator failed")]
    NoRandom,
}

/// The reason a stored value cannot be decrypted. Clients see the message.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(super) enum DecryptError {
    /// The value is encrypted, but is configured to be read as plaintext.
    #[error("identity transformer tried to read encrypted data")]
    Identity,
    /// No provider matches the value.
    #[error("no matching prefix found")]
    NoProvider,
    #[error(transparent)]
    Cipher(#[from] CipherError),
    #[error(transparent)]
    Kms(#[from] KmsFailure),
}
