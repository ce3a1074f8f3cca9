//! Key and value limits that all backends enforce.

use crate::{Error, Expect};

/// The maximum key length, in bytes.
pub(crate) const MAX_KEY: usize = 4096;

/// The value size that every backend takes, in bytes: etcd's default request limit (1.5 MiB) minus room for the rest of the request.
pub const MAX_VALUE: usize = 1536 * 1024 - 8 * 1024;

/// The maximum value size of the local stores, in bytes: etcd's default request limit. etcd enforces its own.
pub const MAX_LOCAL_VALUE: usize = 1536 * 1024;

/// What a local store allows a value beyond [`MAX_LOCAL_VALUE`] when it replaces another, in bytes. The caller keeps
/// this room for the writes that precede a deletion.
pub(crate) const HEADROOM: usize = 4096;

/// Rejects a key that is empty, too long, or contains a NUL byte (the embedded store's separator).
pub(crate) fn check_key(key: &str) -> Result<(), Error> {
    if key.is_empty() {
        return Err(Error::InvalidKey("a key must not be empty".into()));
    }
    if key.len() > MAX_KEY {
        return Err(Error::InvalidKey(format!("a key of {} bytes is longer than {MAX_KEY}", key.len())));
    }
    if memchr::memchr(0, key.as_bytes()).is_some() {
        return Err(Error::InvalidKey("a key must not contain a NUL byte".into()));
    }
    Ok(())
}

/// Rejects a value larger than [`MAX_LOCAL_VALUE`].
pub fn check_value(value: &[u8]) -> Result<(), Error> {
    if value.len() > MAX_LOCAL_VALUE {
        return Err(Error::TooLarge { size: value.len(), limit: MAX_LOCAL_VALUE });
    }
    Ok(())
}

/// Like [`check_value`], but a value that replaces another may use the [`HEADROOM`].
pub(crate) fn check_put(value: &[u8], expect: Expect) -> Result<(), Error> {
    let fits = expect != Expect::Absent && value.len() <= MAX_LOCAL_VALUE + HEADROOM;
    if fits { Ok(()) } else { check_value(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_bounds() {
        let check = |key: &str, ok: bool| assert_eq!(check_key(key).is_ok(), ok, "{key:.20}");
        check("", false);
        check("/registry/pods/default/web", true);
        check("a\0b", false);
        check(&"k".repeat(MAX_KEY), true);
        check(&"k".repeat(MAX_KEY + 1), false);
    }

    #[test]
    fn values_have_a_bound() {
        assert!(check_value(&vec![0; MAX_LOCAL_VALUE]).is_ok());
        assert!(matches!(check_value(&vec![0; MAX_LOCAL_VALUE + 1]), Err(Error::TooLarge { .. })));
    }
}
