//! Counts the issued certificates whose requests asked for a duration, and those that got it.

use apimachinery::{
    Value,
    codec::{base64, pem},
    meta::Status,
};
use async_trait::async_trait;
use prometheus::{IntCounterVec, Opts};
use registry::{Reservation, Reserve};
use x509::Certificate;

/// The counters. They take part in status writes as a pool does, in order to count only those that are stored.
pub(crate) struct Durations {
    requested: IntCounterVec,
    honored: IntCounterVec,
}

/// The families to count in once the write is stored, and their label.
#[derive(Default)]
struct Issued(Vec<IntCounterVec>, String);

impl Durations {
    pub(crate) fn new(metrics: &prometheus::Registry) -> Self {
        let family = |what: &str, help: &str| {
            let name = format!("apiserver_certificates_registry_csr_{what}_duration_total");
            histograms::register(metrics, IntCounterVec::new(Opts::new(name, help), &["signerName"]))
        };
        Durations {
            requested: family("requested", "Issued certificates whose requests asked for a duration."),
            honored: family("honored", "Issued certificates that have the duration that was asked for."),
        }
    }

    fn issued(&self, new: &Value, old: &Value) -> Option<Issued> {
        let wanted = old.at(&["spec", "expirationSeconds"])?.as_i64().filter(|_| certificate(old).is_none())?;
        let mut families = vec![self.requested.clone()];
        if lifetime(certificate(new)?).is_some_and(|lifetime| is_honored(wanted, lifetime)) {
            families.push(self.honored.clone());
        }
        let signer = old.str_at(&["spec", "signerName"]).filter(|signer| signer.starts_with("kubernetes.io/"));
        Some(Issued(families, signer.unwrap_or("other").to_owned()))
    }
}

fn certificate(request: &Value) -> Option<&str> {
    request.str_at(&["status", "certificate"]).filter(|text| !text.is_empty())
}

/// Returns the seconds for which the first certificate of a chain is valid.
fn lifetime(chain: &str) -> Option<i64> {
    let chain = base64::decode(chain).ok()?;
    let (block, _) = pem::first(&chain)?;
    let (not_before, not_after) = Certificate::parse(&block.der).ok()?.validity();
    Some(not_after - not_before)
}

/// Allows for the five minutes by which signers backdate, and for five percent more.
fn is_honored(wanted: i64, lifetime: i64) -> bool {
    (wanted - lifetime).abs() < 5 * 60 + wanted / 20
}

#[async_trait]
impl Reserve for Durations {
    async fn reserve(
        &self,
        new: &mut Value,
        old: Option<&Value>,
        dry_run: bool,
    ) -> Result<Box<dyn Reservation>, Status> {
        Ok(Box::new(old.filter(|_| !dry_run).and_then(|old| self.issued(new, old)).unwrap_or_default()))
    }

    async fn release(&self, _request: &Value) {}

    fn subresource(&self) -> &str {
        "status"
    }
}

#[async_trait]
impl Reservation for Issued {
    async fn commit(self: Box<Self>) {
        self.0.iter().for_each(|family| family.with_label_values(&[&self.1]).inc());
    }

    async fn roll_back(self: Box<Self>) {}
}
