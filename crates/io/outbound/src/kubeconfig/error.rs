//! Kubeconfig errors, with client-go's messages.

use std::path::PathBuf;

use apimachinery::{codec::yaml::YamlError, json::JsonError, meta::go_text::quote};

use crate::tls::ClientError;

/// An error loading a kubeconfig file or a file that it refers to.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum KubeconfigError {
    /// The file cannot be read.
    #[error("open {}: {why}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The OS error message.
        why: String,
    },
    /// The file's content is invalid.
    #[error("error loading config file {}: {fault}", quote(&path.display().to_string()))]
    Load {
        /// The file.
        path: PathBuf,
        /// The problem found.
        fault: KubeconfigFault,
    },
    /// A referenced file cannot be read.
    #[error("{}: {why}", path.display())]
    Content {
        /// The referenced file.
        path: PathBuf,
        /// The OS error message.
        why: String,
    },
    /// A token file is empty.
    #[error("read empty token from file {}", quote(&.0.display().to_string()))]
    EmptyToken(PathBuf),
    /// The token, or username and password, cannot be sent in a header. The message omits them.
    #[error("the token has characters that are invalid in an HTTP header")]
    Credentials,
    /// The impersonated identity cannot be encoded in headers.
    #[error("{name}: {why}")]
    Impersonation {
        /// The header.
        name: String,
        /// Why it is invalid.
        why: String,
    },
    /// No client can be built from the configuration.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// An error in the content of a kubeconfig file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KubeconfigFault {
    /// The file starts like JSON but is not valid JSON.
    #[error("couldn't get version/kind; json parse error: {0}")]
    Json(JsonError),
    /// The file is not valid YAML.
    #[error(transparent)]
    Yaml(YamlError),
    /// The document is not an object. Holds the message of Go's decoder.
    #[error("{0}")]
    NoObject(String),
    /// The document has the wrong kind.
    #[error(
        "no kind {} is registered for version {} in scheme \"pkg/client-go/tools/clientcmd/api/latest/latest.go:50\"",
        quote(kind),
        quote(version)
    )]
    UnknownKind {
        /// The kind.
        kind: String,
        /// The apiVersion.
        version: String,
    },
    /// A field has the wrong type.
    #[error("{object}.{field} must be of type {wanted}")]
    Type {
        /// The kind of object: `config`, `cluster`, `user`, `context`.
        object: String,
        /// The field.
        field: String,
        /// The expected type.
        wanted: &'static str,
    },
    /// Two entries of a list have this name.
    #[error("duplicate name {} in list {list}", quote(name))]
    Duplicate {
        /// The name.
        name: String,
        /// The list.
        list: String,
    },
    /// The part of the file in use is invalid.
    #[error("invalid configuration: {0}")]
    Invalid(Box<KubeconfigFault>),
    /// The current context does not exist.
    #[error("context was not found for specified context: {0}")]
    NoContext(String),
    /// No cluster is specified.
    #[error("no configuration has been provided, try setting KUBERNETES_MASTER environment variable")]
    NoCluster,
    /// A cluster has no server.
    #[error("no server found for cluster {}", quote(.0))]
    NoServer(String),
    /// A cluster's server is neither a URL nor a host and port.
    #[error("host must be a URL or a host:port pair: {}", quote(.0))]
    Server(String),
    /// A cluster's URL scheme is neither HTTP nor HTTPS.
    #[error("unsupported protocol scheme {}", quote(.0))]
    Scheme(String),
    /// A cluster is behind a proxy, which connections would bypass.
    #[error("proxy-url of cluster {} is not supported", quote(.0))]
    Proxy(String),
    /// A cluster specifies CAs but also skips certificate verification.
    #[error("specifying a root certificates file with the insecure flag is not allowed")]
    InsecureAuthorities,
    /// Both a file and inline data are set.
    #[error("{data} and {file} are both specified for {object}. {data} will override.")]
    FileAndData {
        /// The field with the content.
        data: String,
        /// The field with the path.
        file: String,
        /// `cluster` or `user`.
        object: String,
    },
    /// A referenced file cannot be opened.
    #[error("unable to read {field} {} for {name} due to open {}: {why}", path.display(), path.display())]
    File {
        /// The field.
        field: String,
        /// The file.
        path: PathBuf,
        /// The cluster or user.
        name: String,
        /// The OS error message.
        why: String,
    },
    /// A user's credentials come from a plugin.
    #[error("{plugin} of user {} is not supported", quote(user))]
    Plugin {
        /// `exec` or `auth-provider`.
        plugin: &'static str,
        /// The user.
        user: String,
    },
    /// A user has both a token and a password.
    #[error("more than one authentication method found for {0}; found [token basicAuth], only one is allowed")]
    SeveralMethods(String),
    /// A user has a certificate and no key.
    #[error("client-key-data or client-key must be specified for {0} to use the clientCert authentication method.")]
    NoKey(String),
    /// A user impersonates a uid, groups or extra values without a username.
    #[error("requesting uid, groups or user-extra for {0} without impersonating a user")]
    ImpersonatesNobody(String),
}

impl KubeconfigFault {
    pub(super) fn invalid(self) -> Self {
        KubeconfigFault::Invalid(Box::new(self))
    }
}
