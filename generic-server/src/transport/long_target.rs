//! Carries request targets that are too long for an [`http::Uri`] past hyper. Before hyper reads a request, its target
//! is moved to a header and replaced by a path that nothing serves. Afterwards it becomes the extension [`LongTarget`],
//! so a service that does not know the extension never acts on part of a target.

use std::sync::{Arc, LazyLock};

use http::{HeaderName, Request, Uri, uri::PathAndQuery};

use super::{hpack, refuse::MAX_HEADER_BYTES};

/// The longest `Uri`.
const MAX_URI: usize = 65_534;
/// The most parameters and list items in a long query. They are parsed before authentication, and this many fit in a
/// `Uri`, so a long target costs no more memory than its bytes.
const MAX_ITEMS: usize = 32_768;

const PLACEHOLDER: &str = "/uri-too-long/";

static HEADER: LazyLock<HeaderName> = LazyLock::new(hpack::private_name);

/// The target of a request, if its URI is only a placeholder.
#[derive(Clone, Debug)]
pub(crate) struct LongTarget(Arc<str>);

impl LongTarget {
    /// Returns the query.
    pub(crate) fn query(&self) -> &str {
        self.0.split_once('?').unwrap_or_default().1
    }

    /// Returns the request's URI without its query, or `None` if the target is too long to serve.
    pub(crate) fn uri(&self, placeholder: &Uri) -> Option<Uri> {
        let (path, query) = self.0.split_once('?')?;
        let items: usize = ["&", ",", "%2C", "%2c"].iter().map(|separator| query.matches(separator).count()).sum();
        with_target(placeholder, path).filter(|_| items < MAX_ITEMS)
    }
}

fn with_target(uri: &Uri, target: &str) -> Option<Uri> {
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(target).ok().filter(|_| target.starts_with('/'))?);
    Uri::from_parts(parts).ok()
}

/// Takes a moved target out of the request's headers.
pub(super) fn restore<B>(request: &mut Request<B>) {
    let Some(target) = request.headers_mut().remove(&*HEADER) else { return };
    let target = String::from_utf8_lossy(target.as_bytes());
    match with_target(request.uri(), &target) {
        Some(uri) => *request.uri_mut() = uri,
        None => drop(request.extensions_mut().insert(LongTarget(target.into()))),
    }
}

/// Moves the path of an HTTP/2 header block, if it may be too long. Returns `None` if the block is unchanged.
pub(super) fn moved_in_block(block: &[u8]) -> Option<Vec<u8>> {
    // Huffman's shortest code has five bits.
    const SHORTEST: usize = MAX_URI * 5 / 8;
    if block.len() < SHORTEST {
        return None;
    }
    let path = hpack::literals(block).find(|field| field.is_named(&hpack::PATH) && field.value.len() > SHORTEST)?;
    // Indexing a value that exceeds the table empties the table. The placeholder must do the same.
    let padding = if path.is_indexed { 4096 } else { 0 };
    let mut moved = block[..path.value.start].to_vec();
    hpack::push_string(&mut moved, format!("{PLACEHOLDER}{}", "-".repeat(padding)).as_bytes());
    moved.extend_from_slice(&block[path.value.end..]);
    hpack::push_name(&mut moved, &HEADER);
    moved.extend_from_slice(&block[path.value]);
    Some(moved)
}

/// Holds back an HTTP/1.1 request line until it is complete.
#[derive(Debug, Default)]
pub(super) struct RequestLine {
    held: Vec<u8>,
    is_complete: bool,
}

impl RequestLine {
    /// Returns what hyper is to read in place of the next bytes, or `None` if they are unchanged.
    pub(super) fn moved(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        if self.is_complete {
            return None;
        }
        self.is_complete = bytes.contains(&b'\n') || self.held.len() > MAX_HEADER_BYTES;
        if self.is_complete && self.held.is_empty() && bytes.len() <= MAX_URI {
            return None;
        }
        self.held.extend_from_slice(bytes);
        let read = if self.is_complete { std::mem::take(&mut self.held) } else { Vec::new() };
        Some(moved_in_head(&read).unwrap_or(read))
    }
}

fn moved_in_head(head: &[u8]) -> Option<Vec<u8>> {
    let (line, rest) = head.split_at(head.iter().position(|byte| *byte == b'\n')? + 1);
    let mut words = line.splitn(3, |byte| *byte == b' ');
    let (method, target, version) = (words.next()?, words.next()?, words.next()?);
    let name = HEADER.as_str().as_bytes();
    (target.len() > MAX_URI && target.iter().all(u8::is_ascii_graphic))
        .then(|| [method, b" ", PLACEHOLDER.as_bytes(), b" ", version, name, b": ", target, b"\r\n", rest].concat())
}
