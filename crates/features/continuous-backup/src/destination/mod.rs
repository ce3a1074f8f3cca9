//! Where a backup is kept. Every call blocks, and none relies on conditional writes.

mod credentials;
mod directory;
mod responses;
mod s3;
mod transport;

use std::{
    fmt,
    io::{self, Read, Write},
    ops::Range,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use percent_encoding::percent_decode_str;

use crate::names::Hash;

/// The most bytes that one request carries. S3 takes 10,000 such parts.
const PART: u64 = 8 << 20;
/// The pauses before a read is tried again, in milliseconds.
const RETRY_PAUSES: [u64; 3] = [100, 500, 2000];

/// Objects by name. Names are relative to the URL, and have slashes.
pub(crate) trait Destination: Send + Sync {
    /// Stores an object of `size` bytes durably. Readers see all of it or none.
    fn put(&self, name: &str, content: &mut dyn Read, size: u64) -> Result<()>;

    /// Reads bytes that an object has, or returns `None` if it does not exist.
    fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>>;

    /// Passes the name and size of each object below a directory to `visit`, in any order.
    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<()>;

    /// Deletes objects, which need not exist.
    fn delete(&self, names: Vec<String>) -> Result<()>;

    /// Returns the local directory, if it is one.
    fn directory(&self) -> Option<&Path> {
        None
    }
}

/// Reads a URL, and for S3 the environment. Makes no request. Errors do not quote the URL, which may hold a password.
pub(crate) fn open(url: &str) -> Result<Box<dyn Destination>> {
    const FORMS: &str = "expected s3://BUCKET/PREFIX or file:///ABSOLUTE/PATH";
    let (scheme, rest) = url.split_once("://").context(FORMS)?;
    ensure!(
        !(rest.contains(['?', '#']) || scheme == "s3" && rest.contains('@')),
        "the URL takes no credentials or options; set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and \
         AWS_ENDPOINT_URL instead"
    );
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let path = percent_decode_str(path).decode_utf8().context(FORMS)?;
    let is_bucket = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    match scheme {
        "file" if host.is_empty() && !path.is_empty() => Ok(Box::new(directory::Directory(PathBuf::from(&*path)))),
        "s3" if is_bucket => Ok(Box::new(s3::Bucket::new(host, &path)?)),
        _ => bail!(FORMS),
    }
}

/// The context of an error that several attempts to read this object have met. A store with checksums reports damage
/// in this way, and so does one that has archived the object, but it may also be an outage.
#[derive(Debug)]
pub(crate) struct Unreadable(String);

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot read {}", self.0)
    }
}

impl dyn Destination {
    /// Copies an object to `out`, and returns its hash, or `None` if it does not exist. The error may be [`Unreadable`].
    pub(crate) fn download(&self, name: &str, size: u64, out: &mut dyn Write) -> Result<Option<Hash>> {
        let mut sum = Context::new(&SHA256);
        for start in (0..size).step_by(PART as usize) {
            let part = retried(&mut || self.get(name, start..size.min(start + PART)));
            let Some(part) = part.with_context(|| Unreadable(name.to_owned()))? else { return Ok(None) };
            sum.update(&part);
            out.write_all(&part).context("cannot write a temporary file")?;
        }
        Ok(Some(Hash::finish(sum)))
    }

    /// Stores an object, and reads it back.
    pub(crate) fn upload(&self, name: &str, content: &mut dyn Read, size: u64, hash: Hash) -> Result<()> {
        self.put(name, content, size).context("cannot write")?;
        ensure!(
            self.download(name, size, &mut io::sink())? == Some(hash),
            "{name} does not read back as it was written"
        );
        Ok(())
    }

    /// Like `upload`, from memory.
    pub(crate) fn upload_bytes(&self, name: &str, content: &[u8]) -> Result<()> {
        self.upload(name, &mut &*content, content.len() as u64, Hash::of(content))
    }
}

/// Repeats a read that fails, a few times.
pub(crate) fn retried<T>(read: &mut dyn FnMut() -> Result<T>) -> Result<T> {
    for pause in RETRY_PAUSES {
        match read() {
            Ok(done) => return Ok(done),
            Err(_) => thread::sleep(Duration::from_millis(pause)),
        }
    }
    read()
}
