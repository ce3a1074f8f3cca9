//! Tells the refused tokens that this cluster has issued from those of strangers. It reads only what is in memory.

use apimachinery::meta::Timestamp;
use authn::{Refusal, jwt::Token};

use super::{
    TokenSettings,
    claims::{Claims, OwnClaims, Reference},
    legacy::{self, Legacy},
    lookup::{Kind, Lookup},
    username,
};

/// Explains a token that was refused. Returns `None` if it is a stranger's, or if its refusal is routine.
pub(super) fn explain(token: &Token<'_>, settings: &TokenSettings, lookup: &Lookup) -> Option<Refusal> {
    let now = Timestamp::now().seconds();
    let claims = Claims::of(&token.claims).ok()?;
    let OwnClaims { namespace, account, pod, .. } = &claims.own;
    let exists = |kind, it: &Reference| lookup.is_cached(&lookup.bound(kind, namespace, &it.name, &it.uid), now);
    // Containers often outlive their pod's object for a moment.
    if pod.as_ref().is_some_and(|pod| !exists(Kind::Pod, pod)) {
        return None;
    }
    let is_legacy = claims.issuer == legacy::ISSUER;
    let (user, has_account) = if is_legacy {
        let legacy = Legacy::of(&token.claims, &claims.subject).ok()?;
        (legacy.user().name, lookup.is_cached(&legacy.account(lookup), now))
    } else {
        (username(namespace, &account.name).into(), exists(Kind::Account, account))
    };
    let is_for_server =
        claims.audiences.is_empty() || settings.audiences.iter().any(|it| claims.audiences.contains(it));
    let has_own_issuer = is_legacy || settings.issuers.contains(&claims.issuer);
    let is_current = claims.validity.check(now).is_ok();
    // Old tokens name no key, so theirs may be a missing one.
    let is_signed = settings.keys.has_signed(token).filter(|is_signed| *is_signed || !token.key_id().is_empty());
    let cause = match is_signed {
        // Without the key, the account's UID is the evidence. No stranger knows it, and no other cluster has it.
        None if has_account && has_own_issuer && is_for_server && is_current => {
            "The token cannot be verified, because its signing key is not among those of \
             --service-account-key-file or the external signer."
        }
        None | Some(false) => return None,
        Some(true) if !has_own_issuer => "The token's issuer is not among those of --service-account-issuer.",
        Some(true) if !is_for_server => "The token's audience is not among those of --api-audiences.",
        Some(true) if !is_current => "The token has expired, or a server's clock is wrong.",
        Some(true) if !has_account => "The token's service account was deleted or replaced.",
        Some(true) => "The token's Secret or node was deleted, replaced or marked as invalid.",
    };
    Some(Refusal::new(user, cause))
}
