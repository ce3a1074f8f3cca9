//! Reports servers with deprecated kinds of certificates in metrics and the audit log, so that operators can find them.

use std::sync::Arc;

use prometheus::{IntCounter, Registry};
use server_local::ServerLocal;
use x509::{Flaws, X509Error};

/// The component that calls the server.
#[derive(Clone, Copy, Debug)]
pub enum Asker {
    /// Webhook calls.
    Webhooks,
    /// Requests proxied to aggregated servers.
    Aggregator,
}

/// The counters, by caller, of certificates without names and certificates signed with SHA-1.
static FAMILIES: ServerLocal<[[IntCounter; 2]; 2]> = ServerLocal::new(|| {
    let counter = |asker: &str, name: &str, help: &str| {
        IntCounter::new(format!("apiserver_{asker}_x509_{name}_total"), help).expect("constant names are valid")
    };
    ["webhooks", "kube_aggregator"].map(|asker| {
        [
            counter(asker, "missing_san", "Requests to servers whose certificates have no SAN extension."),
            counter(asker, "insecure_sha1", "Requests to servers whose certificates are signed with SHA-1."),
        ]
    })
});

pub(crate) fn register(registry: &Registry) {
    for family in FAMILIES.get().iter().flatten() {
        // Another server in the same process (in tests) may have registered its own.
        let _ = registry.register(Box::new(family.clone()));
    }
}

/// The flaws observed in one server's certificates.
#[derive(Clone)]
pub struct ServerCertificates {
    asker: Asker,
    pub(crate) shown: Arc<Flaws>,
    /// The label under which their expiry is reported, if it is.
    pub(crate) host: Option<String>,
    pub(crate) service: Option<Arc<ServiceLookup>>,
}

/// The Service that presents the certificates.
pub(crate) struct ServiceLookup {
    pub(crate) server_name: String,
    pub(crate) endpoints: Endpoints,
}

/// Returns the hosts and ports that calls may dial, or `None` while the Services are not loaded.
type Endpoints = Box<dyn Fn() -> Option<Vec<(String, u16)>> + Send + Sync>;

impl ServerCertificates {
    /// Creates an instance that has seen no certificates.
    pub fn new(asker: Asker) -> Self {
        ServerCertificates { asker, shown: Arc::default(), host: None, service: None }
    }

    /// Also reports when the certificates expire, in metrics with this `host` label.
    #[must_use]
    pub(crate) fn with_expiry(self, host: String) -> Self {
        ServerCertificates { host: Some(host), ..self }
    }

    /// Records a response, and reports problems with the server's certificates as audit annotations.
    pub fn answered(&self, host: &str, annotate: impl FnMut(String, &'static str)) {
        self.count(host, [self.shown.is_nameless(), self.shown.is_sha1()], annotate);
    }

    /// Records a failed request, which such a certificate may have caused.
    pub fn failed(&self, host: &str, why: &str, annotate: impl FnMut(String, &'static str)) {
        self.count(host, [X509Error::tells_nameless(why), X509Error::tells_sha1(why)], annotate);
    }

    fn count(&self, host: &str, flaws: [bool; 2], mut annotate: impl FnMut(String, &'static str)) {
        for (place, _) in flaws.into_iter().enumerate().filter(|(_, there)| *there) {
            let (id, why) = KINDS[place];
            tracing::info!(host, reason = why, "server certificate has no SAN or a SHA-1 signature; reissue it");
            annotate(format!("{id}.invalid-cert.kubernetes.io/{host}"), why);
            FAMILIES.get()[self.asker as usize][place].inc();
        }
    }
}

/// The annotation name and message for each problem.
const KINDS: [(&str, &str); 2] = [
    ("missing-san", "relies on a legacy Common Name field instead of the SAN extension for subject validation"),
    ("insecure-sha1", "uses an insecure SHA-1 signature"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_tell_of_certificates_that_are_believed_no_more() {
        let server = ServerCertificates::new(Asker::Webhooks);
        let told = |why: &str| {
            let mut told = Vec::new();
            server.failed("a.example", why, |key, _| told.push(key));
            told
        };
        let nameless =
            "tls: failed to verify certificate: x509: certificate relies on legacy Common Name field, use SANs instead";
        assert_eq!(told(nameless), ["missing-san.invalid-cert.kubernetes.io/a.example"]);
        let sha1 = "x509: certificate signed by unknown authority (possibly because of \"x509: cannot verify signature: \
                    insecure algorithm SHA1-RSA\" while trying to verify candidate authority certificate \"ca\")";
        assert_eq!(told(sha1), ["insecure-sha1.invalid-cert.kubernetes.io/a.example"]);
        let md5 = sha1.replace("SHA1", "MD5");
        assert!(told(&md5).is_empty() && told("connection refused").is_empty());
    }
}
