//! Verifies RSASSA-PSS signatures with SHA-256 and a salt of any length (RFC 8017, sections 8.1.2 and 9.1.2).
//!
//! By default, Go signs with the longest salt that fits, and so does a kubelet. aws-lc-rs verifies only a salt of the
//! hash's length. All inputs are public, so the arithmetic need not take constant time.

use std::ops::RangeInclusive;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use x509_parser::num_bigint::BigUint;

const MODULUS_BITS: RangeInclusive<u64> = 2048..=8192;
/// The exponents that Go accepts, if they are odd.
const EXPONENTS: RangeInclusive<u64> = 3..=(1 << 31) - 1;
const TRAILER: u8 = 0xbc;

/// Returns whether the signature is valid. The key is in the DER of PKCS #1.
pub(crate) fn verify(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let Some((modulus, exponent)) = parse_key(key) else { return false };
    let number = BigUint::from_bytes_be(signature);
    let is_key =
        MODULUS_BITS.contains(&modulus.bits()) && modulus.bit(0) && EXPONENTS.contains(&exponent) && exponent % 2 == 1;
    if !is_key || signature.len() as u64 != modulus.bits().div_ceil(8) || number >= modulus {
        return false;
    }
    let (encoded, bits) = (number.modpow(&exponent.into(), &modulus), modulus.bits() - 1);
    if encoded.bits() > bits {
        return false;
    }
    let mut encoded = encoded.to_bytes_le();
    encoded.resize(bits.div_ceil(8) as usize, 0);
    encoded.reverse();
    is_encoding_of(&encoded, bits, message)
}

/// Returns the modulus and the exponent. Unlike x509-parser, yasna refuses what is not DER, as Go does.
fn parse_key(key: &[u8]) -> Option<(BigUint, u64)> {
    let members = yasna::parse_der(key, |key| {
        key.read_sequence(|members| Ok((members.next().read_bigint_bytes()?, members.next().read_u64()?)))
    });
    let ((modulus, is_positive), exponent) = members.ok()?;
    is_positive.then(|| (BigUint::from_bytes_be(&modulus), exponent))
}

/// Returns whether a number of at most these bits is the message's EMSA-PSS encoding.
fn is_encoding_of(encoded: &[u8], bits: u64, message: &[u8]) -> bool {
    let Some((&TRAILER, rest)) = encoded.split_last() else { return false };
    let (masked, hash) = rest.split_at(rest.len() - SHA256_OUTPUT_LEN);
    let mask = (0_u32..).flat_map(|counter| sha256(&[hash, &counter.to_be_bytes()]));
    let mut block: Vec<u8> = masked.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
    block[0] &= 0xff >> (bits.next_multiple_of(8) - bits);
    // The block is zeros, a one, and the salt.
    let zeros = block.iter().take_while(|byte| **byte == 0).count();
    let Some((1, salt)) = block[zeros..].split_first() else { return false };
    sha256(&[&[0; 8], &sha256(&[message]), salt]) == hash
}

fn sha256(parts: &[&[u8]]) -> Vec<u8> {
    digest(&SHA256, &parts.concat()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::STANDARD};

    use super::*;

    /// Each line has a key, and OpenSSL's signatures of `message` with salts of 0, 20, 32 and the most bytes.
    const SAMPLES: &str = include_str!("../tests/pss.txt");

    #[test]
    fn any_salt_is_accepted_and_any_change_is_not() {
        for line in SAMPLES.lines() {
            let parts: Vec<Vec<u8>> = line.split(' ').map(|part| STANDARD.decode(part).unwrap()).collect();
            let (key, signatures) = parts.split_first().unwrap();
            assert_eq!(signatures.len(), 4);
            for signature in signatures {
                assert!(verify(key, b"message", signature));
                assert!(!verify(key, b"other", signature));
                assert!(!verify(&[key.as_slice(), &[0]].concat(), b"message", signature));
                assert!(!verify(key, b"message", &[&[0][..], signature].concat()));
                assert!(!verify(key, b"message", &vec![0xff; signature.len()]));
                for at in (0..signature.len()).step_by(61) {
                    let mut changed = signature.clone();
                    changed[at] ^= 1;
                    assert!(!verify(key, b"message", &changed), "byte {at}");
                }
            }
        }
    }

    #[test]
    fn each_byte_of_the_encoding_is_checked() {
        let parts: Vec<Vec<u8>> = SAMPLES.split(' ').take(3).map(|part| STANDARD.decode(part).unwrap()).collect();
        let modulus = parse_key(&parts[0]).unwrap().0;
        let encoded = BigUint::from_bytes_be(&parts[2]).modpow(&65_537_u32.into(), &modulus).to_bytes_be();
        assert!(is_encoding_of(&encoded, 2047, b"message"));
        for at in 0..encoded.len() {
            let mut changed = encoded.clone();
            changed[at] ^= 1;
            assert!(!is_encoding_of(&changed, 2047, b"message"), "byte {at}");
        }
    }
}
