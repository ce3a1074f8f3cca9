//! Reads a resource's values from the store, a page at a time.

use apimachinery::{
    Value,
    codec::{cbor, json},
};
use registry::Lister;
use storage::{Error, KeyValue, compressed};

/// The number of values in the first page.
const FIRST_PAGE: usize = 16;
/// The most values in a later page.
const MAX_PAGE: usize = 1000;
/// The size that later pages aim for, in bytes.
const PAGE_BYTES: usize = 8 << 20;

/// A pass over a resource's stored values, in the order of their keys. Each page is read at the latest revision.
pub struct StoredPages<'a> {
    lister: &'a Lister,
    start: Option<String>,
    limit: usize,
    is_done: bool,
}

impl<'a> StoredPages<'a> {
    /// Begins a pass. The lister's cache is not started.
    pub fn new(lister: &'a Lister) -> Self {
        StoredPages { lister, start: None, limit: FIRST_PAGE, is_done: false }
    }

    /// Returns the next values, decrypted, or `None` after the last.
    pub async fn next_page(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        if self.is_done {
            return Ok(None);
        }
        let page = self.lister.stored_page(self.start.clone(), self.limit).await?;
        let Some(last) = page.items.last() else { return Ok(None) };
        let largest = page.items.iter().map(|stored| compressed::unpacked_size(&stored.value)).max().unwrap_or(0);
        self.start = Some(format!("{}\0", last.key));
        self.limit = (PAGE_BYTES / largest.max(1)).clamp(1, MAX_PAGE);
        self.is_done = page.remaining == 0;
        Ok(Some(page.items))
    }
}

/// Decodes a stored custom resource without its schema. Returns `None` if it is damaged or cannot be decrypted.
pub fn decode_stored(value: &[u8]) -> Option<Value> {
    let plain = compressed::unpack(value).ok()?;
    let value: &[u8] = &plain;
    let object =
        if value.starts_with(cbor::SELF_DESCRIBED) { cbor::decode(value).ok()? } else { json::decode(value).ok()? };
    object.str_at(&["apiVersion"])?;
    Some(object)
}
