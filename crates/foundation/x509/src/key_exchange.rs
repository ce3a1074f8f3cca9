//! The key exchange groups for TLS: those of rustls, and P-521, which Go offers too.

use aws_lc_rs::{
    agreement::{self, ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey},
    rand::SystemRandom,
};
use rustls::{
    Error, NamedGroup, PeerMisbehaved,
    crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, aws_lc_rs as builtin},
};

/// Returns the cryptography for TLS clients and servers.
pub fn provider() -> CryptoProvider {
    let mut provider = builtin::default_provider();
    provider.kx_groups.extend([builtin::kx_group::SECP256R1MLKEM768, &P521]);
    provider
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
