//! The backup file: a ustar archive of a manifest, keys, a snapshot, and the SHA-256 sums of them all, in that order.
//!
//! The reader accepts only what the writer produces (regular files with known names, and zeros between them), so no
//! archive can write outside the target, and no damaged byte goes unnoticed.

pub(super) mod rewrite;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufReader, Read, Write},
    ops::Range,
    os::unix::fs::FileExt as _,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use configuration::record::{ENCRYPTION, Record};
use data_encoding::HEXLOWER;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use storage::embedded::Snapshot;
use tar::Header;

use super::{
    Observer,
    files::{Files, FlagFile, Listing, MAX_BYTES, MAX_FILES, is_safe_name},
    keys::KeyPair,
};

const MANIFEST: &str = "manifest.json";
const SNAPSHOT: &str = "store.snapshot";
const SUMS: &str = "SHA256SUMS";
const KIND: &str = "kube-apiserver backup";
/// The format that this version writes, and the newest that it reads.
pub const FORMAT: u64 = 1;
const BLOCK: usize = 512;
/// The bytes read at a time.
const PIECE: u64 = 256 << 10;
/// The largest manifest or list of sums, in bytes.
const MAX_TEXT: u64 = 4 << 20;

/// The description of a backup. Readers ignore unknown fields.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    kind: String,
    format: u64,
    /// The version of the program that wrote it.
    pub version: String,
    /// The time in RFC 3339.
    pub created: String,
    pub host: String,
    /// The server's flags that differed from their defaults, as `/flagz` shows them.
    flags: BTreeMap<String, String>,
    /// Earlier releases wrote none.
    #[serde(flatten)]
    record: Option<Record>,
    #[serde(flatten)]
    pub listing: Listing,
}

/// What a backup has left out if its data directory had no record. Earlier releases wrote the same words.
pub(super) const NO_RECORD: &str =
    "the files of any server flags that `backup` was not given, because the data directory has no flags.json";

impl Manifest {
    pub(super) fn new(record: Record, listing: Listing, created: Timestamp) -> Self {
        Manifest {
            kind: KIND.to_owned(),
            format: FORMAT,
            version: configuration::VERSION.to_owned(),
            created: format!("{created:.0}"),
            host: platform::host::name().to_owned(),
            flags: record.shown(),
            record: Some(record),
            listing,
        }
    }

    /// Returns whether the command line is the server's, and not just what `backup` happened to be given.
    pub(super) fn has_flags(&self) -> bool {
        let authorizes = |(flag, _): (&str, &str)| ["authorization-mode", "authorization-config"].contains(&flag);
        !self.listing.left_out.iter().any(|what| what == NO_RECORD) || self.record().arguments().any(authorizes)
    }

    /// Returns the server's command line.
    pub(super) fn record(&self) -> Record {
        self.record.clone().unwrap_or_else(|| {
            let mut files = BTreeMap::<_, Vec<_>>::new();
            for FlagFile { flag, path, .. } in &self.listing.files {
                files.entry(flag.clone()).or_default().push(path.clone());
            }
            Record::of_shown(&self.flags, &files)
        })
    }
}

/// Streams a backup to `out`. Blocks.
pub(super) fn write(out: &mut dyn Write, files: Files, mut snapshot: Snapshot, observe: Observer<'_>) -> Result<()> {
    let now = Timestamp::now();
    let manifest = Manifest::new(files.record, files.listing, now);
    let mut writer = Writer { out, sums: String::new(), time: now.as_second().try_into().unwrap_or(0) };
    writer.add(MANIFEST, &serde_json::to_vec_pretty(&manifest)?)?;
    for (name, content) in &files.contents {
        writer.add(name, content)?;
    }
    let (size, mut sum) = (snapshot.size(), Context::new(&SHA256));
    writer.begin(SNAPSHOT, size)?;
    while let Some(piece) = snapshot.next_piece()? {
        observe("writing the backup", piece.len() as u64)?;
        sum.update(&piece);
        writer.out.write_all(&piece)?;
    }
    writer.end(SNAPSHOT, size, sum)?;
    Ok(writer.finish()?)
}

struct Writer<'a> {
    out: &'a mut dyn Write,
    sums: String,
    time: u64,
}

impl Writer<'_> {
    fn add(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        let mut sum = Context::new(&SHA256);
        sum.update(content);
        self.begin(name, content.len() as u64)?;
        self.out.write_all(content)?;
        self.end(name, content.len() as u64, sum)
    }

    fn begin(&mut self, name: &str, size: u64) -> io::Result<()> {
        let mut header = Header::new_ustar();
        header.set_path(name)?;
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time);
        header.set_cksum();
        self.out.write_all(header.as_bytes())
    }

    fn end(&mut self, name: &str, size: u64, sum: Context) -> io::Result<()> {
        self.sums += &sum_line(name, sum);
        self.out.write_all(&[0; BLOCK][..padding(size)])
    }

    fn finish(mut self) -> io::Result<()> {
        let sums = std::mem::take(&mut self.sums);
        self.add(SUMS, sums.as_bytes())?;
        self.out.write_all(&[0; 2 * BLOCK])
    }
}

/// Returns a line as sha256sum(1) prints it.
fn sum_line(name: &str, sum: Context) -> String {
    format!("{}  {name}\n", HEXLOWER.encode(sum.finish().as_ref()))
}

fn padding(size: u64) -> usize {
    (size.wrapping_neg() % BLOCK as u64) as usize
}

/// Returns whether a file begins as a backup does.
pub(super) fn is_backup(file: &File) -> bool {
    let mut name = [0; MANIFEST.len() + 1];
    file.read_exact_at(&mut name, 0).is_ok() && name.strip_suffix(&[0]) == Some(MANIFEST.as_bytes())
}

/// What [`read`] found.
pub(super) struct Contents {
    pub(super) manifest: Manifest,
    /// Where in the file the snapshot is.
    pub(super) snapshot: Range<u64>,
    /// The encryption configuration.
    pub(super) encryption: Option<Vec<u8>>,
    /// The contents of the keys and configuration files by name.
    pub(super) files: BTreeMap<String, Vec<u8>>,
}

impl Contents {
    /// Returns the fingerprints of the intact root keys.
    pub(super) fn root_keys(&self) -> BTreeSet<String> {
        let pairs = pki::ROOT_KEYS.iter().map(|key| KeyPair::of(key, &self.files));
        pairs.filter_map(|pair| pair.private.fingerprint().map(str::to_owned)).collect()
    }
}

/// Checks the structure and every sum of a backup. Blocks.
pub(super) fn read(file: impl Read, observe: Observer<'_>) -> Result<Contents> {
    let mut reader = Reader { file: BufReader::new(file), offset: 0, observe };
    let (name, size) = reader.header()?;
    ensure!(name == MANIFEST, "it is not a backup: it does not begin with {MANIFEST}");
    let (text, sum) = reader.text(size)?;
    let manifest = parse_manifest(&text)?;
    let (mut sums, mut names, mut snapshot) = (vec![sum_line(MANIFEST, sum)], BTreeSet::new(), None);
    let (listing, mut files, mut room) = (&manifest.listing, BTreeMap::new(), MAX_BYTES as u64);
    let stated = loop {
        let (name, size) = reader.header()?;
        if name == SUMS {
            break reader.text(size)?.0;
        }
        ensure!(name == SNAPSHOT || is_safe_name(&name), "it has an entry with an unsafe or unknown path: {name:?}");
        ensure!(names.insert(name.clone()), "it is corrupt: it has {name} twice");
        ensure!(names.len() <= MAX_FILES + 1, "it is corrupt: it has too many entries");
        let sum = if name == SNAPSHOT {
            snapshot = Some(reader.offset..reader.offset.saturating_add(size));
            reader.content(size, &mut |_| Ok(()))?
        } else {
            room = room.checked_sub(size).context("it is corrupt: its keys and configuration files are too large")?;
            let content: &mut Vec<u8> = files.entry(name.clone()).or_default();
            reader.content(size, &mut |piece| Ok(content.write_all(piece)?))?
        };
        sums.push(sum_line(&name, sum));
    };
    let mut stated = stated.split_inclusive(|byte| *byte == b'\n');
    if let Some(line) = sums.iter().find(|line| stated.next() != Some(line.as_bytes())) {
        bail!("it is corrupt: the checksum of {} does not match", line[64..].trim());
    }
    ensure!(stated.next().is_none(), "it is corrupt: {SUMS} lists a file that is missing");
    reader.end()?;
    if let Some(file) = listing.files.iter().chain(&listing.referred).find(|file| !names.contains(&file.name)) {
        bail!("it is corrupt: {:?} is missing", file.name);
    }
    if let Some(file) = listing.all().find(|file| !is_safe_name(&file.name)) {
        bail!("its {MANIFEST} has an unsafe or unknown path: {:?}", file.name);
    }
    let snapshot = snapshot.with_context(|| format!("it is corrupt: {SNAPSHOT} is missing"))?;
    let encryption = listing.contents(&files).find(|(file, _)| file.flag == ENCRYPTION).map(|(_, it)| it.to_vec());
    Ok(Contents { manifest, snapshot, encryption, files })
}

fn parse_manifest(text: &[u8]) -> Result<Manifest> {
    let corrupt = |error| anyhow!("it is corrupt: {MANIFEST}: {error}");
    // A newer format may have other fields.
    let any: serde_json::Value = serde_json::from_slice(text).map_err(corrupt)?;
    ensure!(any["kind"] == KIND, "it is not a backup: its {MANIFEST} is another program's");
    if let Some(format) = any["format"].as_u64().filter(|format| *format > FORMAT) {
        bail!("a newer version wrote it (format {format}, this version reads up to {FORMAT}); upgrade kube-apiserver");
    }
    serde_json::from_value(any).map_err(corrupt)
}

struct Reader<'a, R> {
    file: BufReader<R>,
    offset: u64,
    observe: Observer<'a>,
}

impl<R: Read> Reader<'_, R> {
    fn fill(&mut self, buffer: &mut [u8]) -> Result<()> {
        self.file.read_exact(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => anyhow!("it is truncated"),
            _ => error.into(),
        })?;
        self.offset += buffer.len() as u64;
        Ok((self.observe)("verifying checksums", buffer.len() as u64)?)
    }

    /// Returns the name and size of the next entry.
    fn header(&mut self) -> Result<(String, u64)> {
        let (mut header, at) = (Header::new_old(), self.offset);
        self.fill(header.as_mut_bytes())?;
        ensure!(header.as_bytes() != &[0; BLOCK], "it is corrupt: {SUMS} is missing");
        let stated = header.cksum().ok();
        header.set_cksum();
        let size = header.entry_size().ok().filter(|_| stated.is_some() && stated == header.cksum().ok());
        let size = size.with_context(|| format!("it is corrupt: the tar header at byte {at} is invalid"))?;
        let name = String::from_utf8_lossy(&header.path_bytes()).into_owned();
        ensure!(header.entry_type().is_file(), "its entry {name:?} is a link or otherwise not a regular file");
        Ok((name, size))
    }

    /// Passes an entry's content to `take` piece by piece, and returns its sum.
    fn content(&mut self, size: u64, take: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<Context> {
        let (mut buffer, mut sum, mut left) = (vec![0; size.min(PIECE) as usize], Context::new(&SHA256), size);
        while left > 0 {
            let piece = &mut buffer[..left.min(PIECE) as usize];
            self.fill(piece)?;
            sum.update(piece);
            take(piece)?;
            left -= piece.len() as u64;
        }
        self.zeros(padding(size))?;
        Ok(sum)
    }

    fn text(&mut self, size: u64) -> Result<(Vec<u8>, Context)> {
        ensure!(size <= MAX_TEXT, "it is corrupt: the entry at byte {} is too large", self.offset);
        let mut text = Vec::new();
        let sum = self.content(size, &mut |piece| Ok(text.write_all(piece)?))?;
        Ok((text, sum))
    }

    fn zeros(&mut self, count: usize) -> Result<()> {
        let (mut bytes, at) = (vec![0; count], self.offset);
        self.fill(&mut bytes)?;
        ensure!(bytes.iter().all(|byte| *byte == 0), "it is corrupt: unexpected data after byte {at}");
        Ok(())
    }

    /// Reads the end marker. Tape tools may add zeros to it.
    fn end(mut self) -> Result<()> {
        self.zeros(2 * BLOCK)?;
        for byte in self.file.bytes() {
            ensure!(byte? == 0, "it is corrupt: unexpected data after byte {}", self.offset);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(format: u64, names: &[&str]) -> Vec<u8> {
        let manifest = serde_json::json!({"kind": KIND, "format": format, "version": "", "created": "", "host": "",
            "flags": {}, "files": [], "leftOut": [], "later": true});
        let mut bytes = Vec::new();
        let mut writer = Writer { out: &mut bytes, sums: String::new(), time: 0 };
        writer.add(MANIFEST, manifest.to_string().as_bytes()).unwrap();
        names.iter().for_each(|name| writer.add(name, b"content").unwrap());
        writer.finish().unwrap();
        bytes
    }

    fn refusal(bytes: &[u8]) -> Option<String> {
        read(bytes, &mut |_, _| Ok(())).err().map(|error| error.to_string())
    }

    #[test]
    fn any_damage_is_detected() {
        let mut bytes = archive(FORMAT, &["pki/ca.key", SNAPSHOT]);
        assert_eq!(refusal(&bytes), None);
        for at in 0..bytes.len() {
            assert_eq!(refusal(&bytes[..at]).as_deref(), Some("it is truncated"), "{at}");
            bytes[at] ^= 1;
            assert!(refusal(&bytes).is_some(), "{at}");
            bytes[at] ^= 1;
        }
        bytes.push(1);
        assert!(refusal(&bytes).is_some());
    }

    #[test]
    fn unexpected_entries_are_refused() {
        let check = |bytes: &[u8], expect: &str| {
            let refusal = refusal(bytes).expect(expect);
            assert!(refusal.contains(expect), "{refusal}");
        };
        check(&archive(FORMAT + 1, &[SNAPSHOT]), "a newer version wrote it");
        check(&archive(FORMAT, &[]), "store.snapshot is missing");
        check(&archive(FORMAT, &[SNAPSHOT, SNAPSHOT]), "twice");
        check(&archive(FORMAT, &["store/FORMAT", SNAPSHOT]), "unsafe or unknown path");
        let edited = |edit: &dyn Fn(&mut Header)| {
            let mut bytes = archive(FORMAT, &["pki/ca.key", SNAPSHOT]);
            let mut header = Header::from_byte_slice(&bytes[2 * BLOCK..3 * BLOCK]).clone();
            edit(&mut header);
            header.set_cksum();
            bytes[2 * BLOCK..3 * BLOCK].copy_from_slice(header.as_bytes());
            bytes
        };
        for name in [b"pki/../../", b"/pki/a.key"] {
            check(&edited(&|header| header.as_old_mut().name[..10].copy_from_slice(name)), "unsafe or unknown path");
        }
        for kind in [tar::EntryType::Symlink, tar::EntryType::Link, tar::EntryType::GNULongName] {
            check(&edited(&|header| header.set_entry_type(kind)), "not a regular file");
        }
    }
}
