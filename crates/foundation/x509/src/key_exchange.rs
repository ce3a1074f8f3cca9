//! The key exchange groups for TLS: those of rustls, and P-521, which Go offers too. Also a server's choice among them.

use std::sync::Arc;

use aws_lc_rs::{
    agreement::{self, ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey},
    rand::SystemRandom,
};
use rustls::{
    Error, NamedGroup, PeerMisbehaved, ServerConfig,
    crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, aws_lc_rs as builtin},
    server::ClientHello,
};

/// Returns the cryptography for TLS clients and servers.
pub fn provider() -> CryptoProvider {
    let mut provider = builtin::default_provider();
    provider.kx_groups.extend([builtin::kx_group::SECP256R1MLKEM768, &P521]);
    provider
}

/// A server's TLS settings, with the key exchange group left to the client unless both sides have a post-quantum one.
///
/// rustls ranks P-384 and P-521 above X25519 and P-256, whatever key the client has sent, and has no option for that. Most
/// clients list all four and send an X25519 key, so they would need a second round trip and a slower curve. Such clients
/// therefore get settings without the large curves.
#[derive(Debug)]
pub struct ServerConfigs {
    all_groups: Arc<ServerConfig>,
    /// `None` if only large curves are allowed.
    without_large_curves: Option<Arc<ServerConfig>>,
}

impl ServerConfigs {
    /// Calls `build` for each set of the provider's groups that a client may get.
    ///
    /// # Errors
    /// Those of `build`.
    pub fn new<E>(
        provider: &CryptoProvider,
        build: impl Fn(Arc<CryptoProvider>) -> Result<ServerConfig, E>,
    ) -> Result<Self, E> {
        let mut reduced = provider.clone();
        reduced.kx_groups.retain(|group| ![NamedGroup::secp384r1, NamedGroup::secp521r1].contains(&group.name()));
        let has_small_curve = reduced.kx_groups.iter().any(|group| !group.name().post_quantum_secure());
        Ok(ServerConfigs {
            all_groups: Arc::new(build(Arc::new(provider.clone()))?),
            without_large_curves: if has_small_curve { Some(Arc::new(build(Arc::new(reduced))?)) } else { None },
        })
    }

    /// Returns the settings for a client. rustls does not show the keys in a hello, but clients send one for the first
    /// curve that they list.
    pub fn for_client(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let has = |config: &ServerConfig, group: NamedGroup| {
            config.crypto_provider().kx_groups.iter().any(|allowed| allowed.name() == group)
        };
        let mut listed = hello.named_groups().unwrap_or_default().iter().copied();
        let first_curve = listed.find(|group| !group.post_quantum_secure() && has(&self.all_groups, *group));
        match (first_curve, &self.without_large_curves) {
            (Some(curve), Some(reduced)) if has(reduced, curve) => Arc::clone(reduced),
            _ => Arc::clone(&self.all_groups),
        }
    }
}

#[derive(Debug)]
struct P521;

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let private = EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new());
        let private = private.map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = private.compute_public_key().map_err(|_| Error::FailedToGetRandomBytes)?;
        Ok(Box::new(Exchange { private, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct Exchange {
    private: EphemeralPrivateKey,
    public: PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        // TLS allows only uncompressed points (RFC 8446, section 4.2.8.2). The library accepts other encodings.
        if peer.first() != Some(&4) {
            return Err(invalid);
        }
        let peer = UnparsedPublicKey::new(&ECDH_P521, peer);
        agreement::agree_ephemeral(self.private, peer, invalid, |secret| Ok(SharedSecret::from(secret)))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p521_agrees_on_valid_points_only() {
        let start = || P521.start().expect("a key");
        let (one, other) = (start(), start());
        let (mut share, other_share) = (one.pub_key().to_vec(), other.pub_key().to_vec());
        let secret = one.complete(&other_share).expect("a secret");
        assert_eq!(secret.secret_bytes().len(), 66);
        assert_eq!(secret.secret_bytes(), other.complete(&share).expect("a secret").secret_bytes());
        assert!(start().complete(&[&[2], &share[1..67]].concat()).is_err(), "compressed");
        share[100] ^= 1;
        assert!(start().complete(&share).is_err(), "not on the curve");
    }
}
