//! What is wrong with an aggregated server, and what to change. docs/guides/aggregated-apis.md has the same table.

use http::StatusCode;
use outbound::{SendError, SendErrorKind, ServiceRef};

/// The characters of a problem's description, much of which a server may have chosen.
const MAX_QUOTED: usize = 600;

/// A failed request of the aggregator's own, or a document that it cannot use.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    pub(crate) text: String,
    /// What the server said in a refusal. It answers a privileged user, so this is for the log and not for the condition.
    pub(crate) response: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cause {
    /// The Service has no address that may be dialed.
    Unroutable,
    /// No client can be built from the APIService.
    Bundle,
    Transport(SendErrorKind),
    Timeout,
    Status(StatusCode),
    Document,
}

impl Problem {
    /// Creates a problem whose description is one bounded line.
    pub(crate) fn new(cause: Cause, description: impl ToString) -> Self {
        Problem { cause, text: one_line(&description.to_string()), response: String::new() }
    }

    pub(crate) fn refusal(status: StatusCode, response: &str) -> Self {
        Problem { response: one_line(response), ..Problem::new(Cause::Status(status), status.as_u16()) }
    }

    pub(crate) fn document(description: impl ToString) -> Self {
        Problem::new(Cause::Document, description)
    }

    /// Puts what was being done before the description.
    pub(crate) fn context(self, what: &str) -> Self {
        Problem { text: format!("{what}: {}", self.text), ..self }
    }

    /// Returns the description, followed by the remedy.
    pub(crate) fn explained(&self, service: &ServiceRef) -> String {
        format!("{}; {}", self.text, self.cause.remedy().replace("$NAME", &service.server_name()))
    }
}

fn one_line(description: &str) -> String {
    let mut characters = description.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut text: String = characters.by_ref().take(MAX_QUOTED).collect();
    if characters.next().is_some() {
        text.push_str("...");
    }
    text
}

impl From<SendError> for Problem {
    fn from(error: SendError) -> Self {
        Problem::new(Cause::Transport(error.kind()), error)
    }
}

impl Cause {
    fn remedy(self) -> &'static str {
        match self {
            Cause::Unroutable => {
                "the Service needs the port in spec.service.port, and endpoints with --enable-aggregator-routing, or a \
                 cluster IP or an external name without it"
            }
            Cause::Bundle => "set spec.caBundle to the PEM certificate of the backend's CA, in base64",
            Cause::Transport(SendErrorKind::Connect) => {
                "check that the backend runs, that spec.service.port and the Service's targetPort lead to its HTTPS port, \
                 and that this machine reaches that address"
            }
            Cause::Transport(SendErrorKind::NoTls) => {
                "the backend does not speak TLS there: point spec.service.port and the Service's targetPort at its HTTPS \
                 port"
            }
            Cause::Transport(SendErrorKind::ServerCertificate) => {
                "the backend's serving certificate must be current, name $NAME, and be signed by a CA in spec.caBundle"
            }
            Cause::Transport(SendErrorKind::ClientCertificate) => {
                "the backend refused this server's client certificate (--proxy-client-cert-file): it must trust \
                 requestheader-client-ca-file from the ConfigMap kube-system/extension-apiserver-authentication"
            }
            Cause::Transport(_) => "the backend ended the connection: check its log, and whether it restarts",
            Cause::Timeout => {
                "check that the backend is not overloaded, and that no firewall or network policy drops traffic to it; a \
                 machine that reaches pod IPs but no cluster IPs needs --enable-aggregator-routing"
            }
            Cause::Status(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                "the backend must accept this server's client certificate as a front proxy: bind the role \
                 kube-system/extension-apiserver-authentication-reader to its service account, and check its \
                 --requestheader-* flags"
            }
            Cause::Status(StatusCode::NOT_FOUND) => {
                "check that spec.service names the right backend, and that it serves spec.group in spec.version"
            }
            Cause::Status(StatusCode::INTERNAL_SERVER_ERROR) => {
                "check the backend's log, and that its service account has the cluster role system:auth-delegator"
            }
            Cause::Status(_) => "check the backend's log",
            Cause::Document => "check that spec.service names the right backend, and correct or upgrade that",
        }
    }
}

/// Returns the remedy for a reason that concerns the Service, whose condition has only upstream's message.
pub(crate) fn service_remedy(reason: &str) -> Option<&'static str> {
    match reason {
        "ServiceNotFound" => {
            Some("create that Service, correct spec.service, or delete an APIService that is left over")
        }
        "ServicePortError" => Some("set spec.service.port to one of the Service's ports"),
        "EndpointsNotFound" => Some("give the Service a selector or an EndpointSlice"),
        "MissingEndpoints" => {
            Some("check that the Service's selector matches pods that are ready and have its targetPort")
        }
        _ => None,
    }
}
