//! The certificates that a call revokes although its author may not mean to.

use anyhow::Result;
use flags::Parsed;
use pki::Revocations;

use super::certificates;

/// Returns a warning for each of them, given the list before and after the call.
pub(super) fn find(flags: &Parsed, before: &Revocations, after: &Revocations) -> Result<Vec<String>> {
    let (users, mut found) = (flags.list("user"), Vec::new());
    // Beside another target, the flag looks like kubectl's, which says who is asking.
    if ["user", "certificate", "id"].iter().any(|flag| flags.is_given(flag)) {
        for (path, certificate) in flags.list("kubeconfig").iter().zip(certificates(flags, "kubeconfig")?) {
            if !users.contains(&certificate.user) && !before.covers(&certificate) {
                found.push(format!(
                    "this also locks out {:?}, whose certificate {} is in {path}; --kubeconfig names a certificate to \
                     revoke, and the command needs no credentials",
                    certificate.user, certificate.id
                ));
            }
        }
    }
    if flags.is_given("except") {
        for (user, old) in before.users() {
            let Some(new) = after.users().get(user) else { continue };
            for id in old.except.difference(&new.except).filter(|id| !old.certificates.contains(*id)) {
                found.push(format!(
                    "this also locks out the certificate {id} of {user:?}, which the previous revocation spared; to \
                     keep it, pass every certificate that stays valid with --except in one call"
                ));
            }
        }
    }
    Ok(found)
}
