//! Marks stored JSON as normalized, so that readers need not parse it.
//!
//! A seal is a checksum of the JSON and of the rules that normalized it, written after the closing brace as 32 spaces
//! and tabs. Every JSON reader skips it. Any other writer drops it, and an edit or a change of rules breaks it; such a
//! value is merely normalized again.

use apimachinery::schema::builtin::foreign;
use crc32fast::Hasher;

use crate::resource::Resource;

/// Increment this when the built-in types, their defaults or their conversions change within a release, or the way that
/// custom resources are pruned and defaulted. Watches from before such an upgrade then expire.
const EDITION: u8 = 5;

/// The length of a seal, in bytes.
pub(super) const LEN: usize = u32::BITS as usize;

/// Returns a checksum of this build's rules.
pub(in crate::store) fn edition() -> u32 {
    Seal::new(&[]).rules
}

/// Returns the checksum in a sealed value's seal.
pub(super) fn checksum(sealed: &[u8]) -> u32 {
    sealed.iter().rev().take(LEN).fold(0, |sum, byte| sum << 1 | u32::from(*byte == b'\t'))
}

/// Seals values, and recognizes those sealed under the same rules.
pub(super) struct Seal {
    rules: u32,
}

impl Seal {
    /// Creates the seal of a kind whose defaults depend on these enabled feature gates.
    pub(super) fn new(gates: &[&str]) -> Self {
        let rules = format!("{} {EDITION} {}", env!("CARGO_PKG_VERSION"), gates.join(" "));
        Seal { rules: crc32fast::hash(rules.as_bytes()) }
    }

    /// Creates the seal of a built-in kind. If its type differs between releases, so does its seal.
    pub(super) fn of_built_in(row: &Resource) -> Self {
        let release = foreign::release_of(&row.schema).map(|release| release.to_string());
        let mut rules: Vec<&str> = row.strategy.default_gates();
        rules.extend(release.as_deref());
        Seal::new(&rules)
    }

    /// Creates the seal of a custom resource, given a text that changes whenever one of its schemas does.
    pub(super) fn of_schemas(schemas: &[u8]) -> Self {
        let mut rules = Hasher::new_with_initial(edition());
        rules.update(schemas);
        Seal { rules: rules.finalize() }
    }

    /// Appends the seal to an object's JSON.
    pub(super) fn append(&self, json: &mut Vec<u8>) {
        let seal = self.of(json);
        json.extend_from_slice(&seal);
    }

    /// Returns the JSON of a value whose seal is intact.
    pub(super) fn open<'a>(&self, stored: &'a [u8]) -> Option<&'a [u8]> {
        let (json, seal) = stored.split_last_chunk::<LEN>()?;
        (seal[0].is_ascii_whitespace() && *seal == self.of(json)).then_some(json)
    }

    fn of(&self, json: &[u8]) -> [u8; LEN] {
        let mut hasher = Hasher::new_with_initial(self.rules);
        hasher.update(json);
        let sum = hasher.finalize();
        std::array::from_fn(|bit| if sum >> bit & 1 == 1 { b'\t' } else { b' ' })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_and_other_gates_break_the_seal() {
        let (seal, json) = (Seal::new(&["A"]), br#"{"spec":{"replicas":1}}"#);
        let mut stored = json.to_vec();
        assert_eq!(seal.open(&stored), None);
        seal.append(&mut stored);
        assert_eq!(seal.open(&stored), Some(&json[..]));
        assert_eq!(apimachinery::json::decode(&stored), apimachinery::json::decode(json));
        assert_eq!(Seal::new(&[]).open(&stored), None);
        stored[20] = b'2';
        assert_eq!(seal.open(&stored), None);
    }
}
