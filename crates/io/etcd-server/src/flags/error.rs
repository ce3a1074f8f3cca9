//! Flag errors, with etcd's messages.

use apimachinery::go_text::quote;

use crate::compaction::RetentionError;

/// A flag error that prevents startup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// An argument is not a flag.
    #[error("{} is not a valid flag", quote(.0))]
    NoFlag(String),
    /// An unknown flag.
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    /// A flag is missing its value.
    #[error("flag needs an argument: -{0}")]
    NoValue(&'static str),
    /// A flag requests an unsupported feature.
    #[error("--{flag}={value} cannot be served: {why}")]
    Refused {
        /// The flag.
        flag: &'static str,
        /// The given value.
        value: String,
        /// The flag's purpose.
        why: &'static str,
    },
    /// A value cannot be parsed.
    #[error("invalid value {} for flag -{flag}", quote(.value))]
    Invalid {
        /// The flag.
        flag: &'static str,
        /// The given value.
        value: String,
    },
    /// A value is neither true nor false.
    #[error("invalid boolean value {} for -{flag}", quote(.value))]
    Bool {
        /// The flag.
        flag: &'static str,
        /// The given value.
        value: String,
    },
    /// A value is not a list of server URLs.
    #[error("invalid value {} for flag -{flag}: {why}", quote(.value))]
    Url {
        /// The flag.
        flag: &'static str,
        /// The given value.
        value: String,
        /// The error in one of the URLs.
        why: UrlFault,
    },
    /// Listen URLs are set without advertised client URLs.
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    NotAdvertised,
    /// The initial cluster does not include this member; holds the member's name.
    #[error("couldn't find local name {} in the initial cluster configuration", quote(.0))]
    NotOfCluster(String),
    /// The initial cluster has several members; holds the flag's value.
    #[error("--initial-cluster={0} cannot be served: this etcd is one member")]
    Cluster(String),
    /// Client certificates are required, but there is no trusted CA.
    #[error("--client-cert-auth needs --trusted-ca-file")]
    NoClientAuthority,
    /// Only one of the certificate and key is set.
    #[error("--cert-file and --key-file go together")]
    HalfIdentity,
    /// The history retention cannot be parsed.
    #[error(transparent)]
    Retention(#[from] RetentionError),
    /// An unknown log level.
    #[error("unrecognized level: {}", quote(.0))]
    LogLevel(String),
}

impl FlagError {
    /// Words a mistake as Go's `flag` package does.
    pub(super) fn of_syntax(error: flags::FlagError) -> Self {
        match error {
            flags::FlagError::Unknown(name, _) => FlagError::Unknown(name),
            flags::FlagError::UnknownShort(letter, _) => FlagError::Unknown(letter.to_string()),
            flags::FlagError::NeedsArgument(flag) => FlagError::NoValue(flag),
            flags::FlagError::Invalid { flag, value, .. } => FlagError::Bool { flag, value },
            flags::FlagError::Leftover { argument, .. } | flags::FlagError::Syntax(argument) => {
                FlagError::NoFlag(argument)
            }
        }
    }

    pub(super) fn invalid(flag: &'static str, value: &str) -> Self {
        FlagError::Invalid { flag, value: value.to_owned() }
    }
}

/// The reason a server URL is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlFault {
    /// The scheme is missing.
    #[error("URL must contain a scheme")]
    NoScheme,
    /// The scheme is unsupported.
    #[error("URL scheme must be http or https: {0}")]
    Scheme(String),
    /// The URL has a path.
    #[error("URL must not contain a path: {0}")]
    Path(String),
    /// The port is missing.
    #[error("URL address does not have the form \"host:port\": {0}")]
    NoPort(String),
}
