//! An allocation bitmap for a range, stored in one object and updated by compare-and-swap. It uses upstream's format,
//! so both implementations can share a store.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::{json, protobuf},
    meta::Status,
    object,
};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use parking_lot::Mutex;
use registry::Backing;
use storage::growth::Purpose;
use storage::{Error as StoreError, Expect, Revision, Store, compressed};

use super::metrics::Usage;

/// The maximum number of attempts when updates conflict.
const MAX_ATTEMPTS: usize = 256;

/// The reason a specific number could not be allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    /// The number is already allocated.
    Taken,
    /// The number is out of range.
    Outside,
}

/// An allocation bitmap over a range of numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bits {
    /// The range string in the stored object.
    range: String,
    first: u128,
    taken: Vec<bool>,
    /// The count of leading numbers reserved for explicit requests until the rest are exhausted.
    aside: usize,
}

impl Bits {
    /// Creates an empty bitmap of `size` numbers starting at `first`.
    pub(super) fn new(range: String, first: u128, size: usize, aside: usize) -> Self {
        Bits { range, first, taken: vec![false; size], aside: aside.min(size) }
    }

    fn slot(&self, number: u128) -> Option<usize> {
        let slot = number.checked_sub(self.first).and_then(|slot| usize::try_from(slot).ok());
        slot.filter(|slot| *slot < self.taken.len())
    }

    fn number(&self, slot: usize) -> u128 {
        self.first.saturating_add(u128::try_from(slot).unwrap_or(u128::MAX))
    }

    pub(super) fn take(&mut self, number: u128) -> Result<(), Refused> {
        let slot = self.slot(number).ok_or(Refused::Outside)?;
        if std::mem::replace(&mut self.taken[slot], true) { Err(Refused::Taken) } else { Ok(()) }
    }

    pub(super) fn has(&self, number: u128) -> bool {
        self.slot(number).is_some_and(|slot| self.taken[slot])
    }

    /// Releases a number. Out-of-range numbers are ignored.
    pub(super) fn release(&mut self, number: u128) {
        if let Some(slot) = self.slot(number) {
            self.taken[slot] = false;
        }
    }

    /// Allocates any free number, or returns `None` if the range is full.
    pub(super) fn take_next(&mut self, random: u64) -> Option<u128> {
        let upper = around(self.aside, self.taken.len(), random);
        let slot = upper.chain(around(0, self.aside, random)).find(|slot| !self.taken[*slot])?;
        self.taken[slot] = true;
        Some(self.number(slot))
    }

    /// Returns the allocated numbers.
    pub(super) fn taken(&self) -> impl Iterator<Item = u128> {
        self.taken.iter().enumerate().filter(|(_, taken)| **taken).map(|(slot, _)| self.number(slot))
    }

    /// Encodes the bitmap as a big-endian integer without leading zeros. The lowest bit is the start of the range.
    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0u8; self.taken.len().div_ceil(8)];
        for (slot, _) in self.taken.iter().enumerate().filter(|(_, taken)| **taken) {
            bytes[slot / 8] |= 1 << (slot % 8);
        }
        while bytes.last() == Some(&0) {
            bytes.pop();
        }
        bytes.reverse();
        bytes
    }

    /// Allocates the numbers set in an encoded bitmap whose range starts at `first`. Numbers outside this range are
    /// dropped.
    fn take_all(&mut self, first: u128, bytes: &[u8]) {
        for (at, byte) in bytes.iter().rev().enumerate() {
            for bit in (0..8).filter(|bit| byte & (1 << bit) != 0) {
                let slot = u128::try_from(at * 8 + bit).unwrap_or(u128::MAX);
                let _ = self.take(first.saturating_add(slot));
            }
        }
    }
}

/// Iterates over the slots from `first` up to `end`, starting at a random one.
fn around(first: usize, end: usize, random: u64) -> impl Iterator<Item = usize> {
    let size = u64::try_from(end - first).unwrap_or(u64::MAX).max(1);
    let start = first + usize::try_from(random % size).unwrap_or(0);
    (start..end).chain(first..start)
}

/// A bitmap in the store.
pub(super) struct Map {
    store: Arc<dyn Store>,
    key: String,
    free: Bits,
    /// Parses the first number from a stored range string.
    first: fn(&str) -> Option<u128>,
    /// Without it, each of this server's writes would make all its other requests start over.
    writer: tokio::sync::Mutex<()>,
    /// How many numbers were allocated when this server last changed or repaired the bitmap, or tried to.
    allocated: Mutex<Option<usize>>,
}

impl Map {
    /// Creates a handle to the named bitmap. `free` defines its range.
    pub(super) fn new(backing: &Backing, name: &str, free: Bits, first: fn(&str) -> Option<u128>) -> Self {
        Map {
            store: backing.store.clone(),
            key: format!("{}/ranges/{name}", backing.root),
            free,
            first,
            writer: Default::default(),
            allocated: Mutex::default(),
        }
    }

    /// Returns the empty bitmap for the range.
    pub(super) fn free(&self) -> &Bits {
        &self.free
    }

    /// Returns the range and its last known usage, without reading the store.
    pub(super) fn usage(&self) -> Option<(String, Usage)> {
        let allocated = (*self.allocated.lock())?;
        Some((self.free.range.clone(), Usage { allocated, size: self.free.taken.len() as u128 }))
    }

    fn note_usage(&self, bits: &Bits) {
        *self.allocated.lock() = Some(bits.taken().count());
    }

    /// Reads the allocations. A different stored range is mapped onto the configured one.
    pub(super) async fn read(&self) -> Result<Bits, Status> {
        self.stored().await.map(|(bits, ..)| bits)
    }

    /// Returns the allocations, the object's revision, and whether its range differs from the configured one.
    async fn stored(&self) -> Result<(Bits, Option<Revision>, bool), Status> {
        let mut bits = self.free.clone();
        let (found, _) = self.store.get(&self.key).await.map_err(unavailable)?;
        let Some(found) = found else { return Ok((bits, None, true)) };
        if storage::embedded::is_damaged(&found.value) {
            // No client can delete this key, and the repair loop rebuilds a missing one from the services.
            self.store.delete(&self.key, found.mod_revision).await.map_err(unavailable)?;
            return Ok((bits, None, true));
        }
        let plain = compressed::unpack(&found.value).map_err(Status::internal_error)?;
        let (range, taken) = parse(&plain).map_err(Status::internal_error)?;
        let first = (self.first)(&range);
        let first = first.ok_or_else(|| Status::internal_error(format!("the stored range is {range:?}")))?;
        bits.take_all(first, &taken);
        Ok((bits, Some(found.mod_revision), range != self.free.range))
    }

    /// Applies and persists a change, retrying on conflict. `change` also receives whether the bitmap exists in the
    /// store.
    pub(super) async fn change<T, E: From<Status>>(
        &self,
        change: impl FnMut(&mut Bits, bool) -> Result<T, E>,
    ) -> Result<T, E> {
        self.write(false, change).await
    }

    /// Like `change`, but always writes the object if it is missing or has a different range.
    pub(super) async fn repair(&self, mut change: impl FnMut(&mut Bits)) -> Result<(), Status> {
        let change = |bits: &mut Bits, _| {
            change(bits);
            Ok(())
        };
        self.write(true, change).await
    }

    async fn write<T, E: From<Status>>(
        &self,
        repairs: bool,
        mut change: impl FnMut(&mut Bits, bool) -> Result<T, E>,
    ) -> Result<T, E> {
        let _writer = self.writer.lock().await;
        for _ in 0..MAX_ATTEMPTS {
            let (before, revision, is_foreign) = self.stored().await?;
            self.note_usage(&before);
            let mut bits = before.clone();
            let done = change(&mut bits, revision.is_some())?;
            if bits == before && !(repairs && is_foreign) {
                return Ok(done);
            }
            let object = object! {
                "kind" => "RangeAllocation", "apiVersion" => "v1", "metadata" => object! {},
                "range" => bits.range.as_str(), "data" => BASE64.encode(bits.to_bytes()),
            };
            let expect = revision.map_or(Expect::Absent, Expect::Revision);
            match Purpose::Server.of(self.store.put(&self.key, Bytes::from(json::encode(&object)), expect, None)).await
            {
                Ok(_) => {
                    self.note_usage(&bits);
                    return Ok(done);
                }
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(unavailable(error).into()),
            }
        }
        Err(Status::service_unavailable(format!("{} is changed too often", self.key)).into())
    }
}

/// A bitmap is changed before its service is written, so the client may retry whatever became of the change.
fn unavailable(error: StoreError) -> Status {
    Status::service_unavailable(error.to_string()).with_retry_after(1)
}

/// Parses the range and bits of a stored JSON or protobuf object.
fn parse(stored: &[u8]) -> Result<(String, Vec<u8>), String> {
    let object = if stored.starts_with(b"k8s\0") {
        protobuf::decode(stored).map_err(|e| e.to_string())?
    } else {
        json::decode(stored).map_err(|e| e.to_string())?
    };
    let range = object.str_at(&["range"]).unwrap_or_default().to_owned();
    let data = object.get("data").and_then(Value::as_str).unwrap_or_default();
    Ok((range, apimachinery::codec::base64::decode(data).map_err(|e| e.to_string())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_forms_are_read() {
        let json = br#"{"kind":"RangeAllocation","apiVersion":"v1","range":"30000-32767","data":"Ag=="}"#;
        assert_eq!(parse(json), Ok(("30000-32767".to_owned(), vec![2])));
        let object = object! {
            "kind" => "RangeAllocation", "apiVersion" => "v1", "range" => "10.0.0.0/24", "data" => "Ag==",
        };
        let bytes = protobuf::encode(&object).expect("a known kind");
        assert_eq!(parse(&bytes), Ok(("10.0.0.0/24".to_owned(), vec![2])));
        assert!(parse(br#"{"data":"?"}"#).is_err());
    }

    #[test]
    fn bits_are_one_big_endian_number() {
        let empty = Bits::new("30000-32767".into(), 30000, 2768, 0);
        let mut bits = empty.clone();
        for number in [30000, 30009, 32705] {
            bits.take(number).expect("free");
        }
        let bytes = bits.to_bytes();
        assert_eq!((bytes.len(), bytes[0], bytes[337], bytes[338]), (339, 2, 2, 1));
        assert_eq!(empty.to_bytes(), Vec::<u8>::new());
        let mut read = empty;
        read.take_all(30000, &bytes);
        assert_eq!(read, bits);
        let mut narrower = Bits::new("30009-30020".into(), 30009, 12, 0);
        narrower.take_all(30000, &bytes);
        assert_eq!(narrower.taken().collect::<Vec<_>>(), [30009]);
    }

    #[test]
    fn numbers_are_taken_once_and_those_set_aside_go_last() {
        let mut bits = Bits::new("30000-30031".into(), 30000, 32, 16);
        assert_eq!((bits.take(29999), bits.take(30032)), (Err(Refused::Outside), Err(Refused::Outside)));
        assert_eq!((bits.take(30020), bits.take(30020)), (Ok(()), Err(Refused::Taken)));
        let rest: Vec<u128> = std::iter::from_fn(|| bits.take_next(4)).collect();
        assert_eq!((rest.len(), rest[0]), (31, 30021));
        assert!(rest[15..].iter().all(|number| *number < 30016));
        bits.release(30003);
        assert_eq!((bits.has(30003), bits.has(30004), bits.has(1)), (false, true, false));
        assert_eq!((bits.take_next(9), bits.take_next(9)), (Some(30003), None));
    }
}
