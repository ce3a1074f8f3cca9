//! Exempts the certificates of signing requests that were approved after their user was revoked.
//!
//! Signers backdate, so for five minutes their new certificates look older than the revocation. The request tells them
//! apart, whichever program has signed it. The requests also show the fingerprints of their certificates.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::base64,
    meta::{TimeForm, Timestamp},
};
use pki::{ClientCertificate, Revocations};
use registry::Lister;
use storage::cache::{CacheEntry, Everything, Followed, Object, Scope, WatchEvent};

use super::RevokedCertificates;

/// For how many seconds a revoked certificate may still have been accepted.
const PROPAGATION: i64 = 5;
/// The number of a user's exemptions beyond which requests add none, so that they cannot fill the list.
const MAX_EXEMPTIONS: usize = 100;

pub(crate) async fn follow(revoked: Arc<RevokedCertificates>, requests: Arc<Lister>) {
    let mut changes = revoked.subscribe();
    let examine = |object: &Arc<Object>| {
        if let Ok(request) = requests.decode(&object.json())
            && let Some(signed) = Signed::of(&request)
        {
            revoked.edit(|list| signed.is_newer_than_revocation(list) && list.exempt(&signed.certificate));
            revoked.learn(&signed.certificate);
        }
    };
    let mut follower = requests.cache().follow(Scope::All, Arc::new(Everything));
    loop {
        let snapshot = tokio::select! {
            next = follower.next() => match next {
                Some(Followed::Reset(snapshot)) => snapshot,
                Some(Followed::Event(event)) => {
                    if let WatchEvent::Object { object, .. } = &event {
                        examine(object);
                    }
                    continue;
                }
                None => return,
            },
            // A revocation may arrive after a request that is newer.
            _ = changes.changed() => {
                let Ok(snapshot) = requests.cache().synced() else { continue };
                snapshot
            }
        };
        let all: Vec<_> = snapshot.range(requests.prefix(), None).filter_map(CacheEntry::object).cloned().collect();
        for object in all {
            examine(&object);
            tokio::task::yield_now().await;
        }
    }
}

/// A request that has its certificate. Times are Unix seconds.
struct Signed {
    certificate: ClientCertificate,
    created: i64,
    approved: i64,
    /// Whether the user asked for it, as a kubelet does to renew its certificate.
    is_renewal: bool,
}

impl Signed {
    fn of(request: &Value) -> Option<Self> {
        let time = |text: &str| Timestamp::parse(text, TimeForm::Seconds).ok().map(Timestamp::seconds);
        let pem = base64::decode(request.str_at(&["status", "certificate"])?).ok()?;
        let certificate = ClientCertificate::from_pem(&pem)?;
        let conditions = request.at(&["status", "conditions"])?.as_array()?;
        let approval = conditions.iter().find(|condition| condition.str_at(&["type"]) == Some("Approved"))?;
        Some(Signed {
            created: time(request.str_at(&["metadata", "creationTimestamp"])?)?,
            approved: time(approval.str_at(&["lastTransitionTime"])?)?,
            is_renewal: request.str_at(&["spec", "username"]) == Some(certificate.user.as_str()),
            certificate,
        })
    }

    fn is_newer_than_revocation(&self, list: &Revocations) -> bool {
        let Some(cutoff) = list.cutoff_for(&self.certificate) else { return false };
        let may_be_by_revoked = self.is_renewal && self.created <= cutoff.saturating_add(PROPAGATION);
        let has_room = list.users()[&self.certificate.user].except.len() < MAX_EXEMPTIONS;
        // The approval rules out a signer whose clock is ahead, and the certificate's own time an old one in a new request.
        self.approved > cutoff && self.certificate.issued_at() > cutoff && !may_be_by_revoked && has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_requests_are_exempt() {
        let mut list = Revocations::default();
        list.revoke_user("jane", 1000);
        for (what, created, approved, issued, is_renewal, expect) in [
            ("later", 1001, 1001, 1001, false, true),
            ("approved later", 900, 1001, 1001, false, true),
            ("the same second", 1000, 1000, 1000, false, false),
            ("a signer that is ahead", 990, 990, 1100, false, false),
            ("an old certificate in a new request", 1010, 1010, 990, false, false),
            ("a renewal in the last seconds", 1003, 1003, 1003, true, false),
            ("a later renewal", 1006, 1006, 1006, true, true),
        ] {
            let (id, user, groups) = (String::new(), "jane".to_owned(), Vec::new());
            let certificate = ClientCertificate {
                id,
                fingerprint: None,
                user,
                groups,
                not_before: issued - 300,
                not_after: 0,
                is_ca: false,
            };
            let signed = Signed { certificate, created, approved, is_renewal };
            assert_eq!(signed.is_newer_than_revocation(&list), expect, "{what}");
        }
    }
}
