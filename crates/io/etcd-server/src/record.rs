//! The stored value format: etcd's metadata for a key version, followed by the client's value.

use bytes::{BufMut, Bytes, BytesMut};

/// The metadata of one version of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// The revision that wrote it.
    pub(crate) revision: i64,
    /// The revision that created the key; 0 marks a tombstone.
    pub(crate) create_revision: i64,
    /// The number of writes since the key was created.
    pub(crate) version: i64,
    /// The attached lease, or 0 for none.
    pub(crate) lease: i64,
    /// The underlying store's revision, which locates the value.
    pub(crate) position: u64,
}

/// The size of the header before the client's value, in bytes.
const HEAD: usize = 4 * 8;

impl Version {
    /// Returns whether the key exists in this version.
    pub(crate) fn exists(&self) -> bool {
        self.create_revision != 0
    }

    /// Encodes the version and the client's value for storage. Deletes are stored too, since history can be requested
    /// later.
    pub(crate) fn encode(&self, value: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(HEAD + value.len());
        for number in [self.revision, self.create_revision, self.version, self.lease] {
            out.put_i64_le(number);
        }
        out.extend_from_slice(value);
        out.freeze()
    }

    /// Decodes the output of [`Version::encode`]. Returns `None` if it is too short.
    pub(crate) fn decode(position: u64, stored: &Bytes) -> Option<(Version, Bytes)> {
        let head = stored.get(..HEAD)?;
        let number = |at: usize| {
            let bytes = head[at * 8..at * 8 + 8].try_into().expect("eight bytes");
            i64::from_le_bytes(bytes)
        };
        let version =
            Version { revision: number(0), create_revision: number(1), version: number(2), lease: number(3), position };
        Some((version, stored.slice(HEAD..)))
    }
}

/// Extracts the client's value from a stored record.
pub(crate) fn value_of(stored: &Bytes) -> Bytes {
    stored.slice(HEAD.min(stored.len())..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_reads_back_with_its_value() {
        let version = Version { revision: 9, create_revision: 7, version: 2, lease: -3, position: 11 };
        let stored = version.encode(b"value");
        assert_eq!(Version::decode(11, &stored), Some((version, Bytes::from_static(b"value"))));
        assert_eq!(value_of(&stored), "value");
        assert_eq!(Version::decode(11, &stored.slice(..31)), None);
        assert!(version.exists() && !Version::default().exists());
    }
}
