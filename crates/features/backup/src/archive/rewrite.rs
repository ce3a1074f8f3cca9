//! Gives a backup another snapshot, so that a restore to a later moment is a restore of a backup like any other.

use std::{
    fs::File,
    io::{Read, Write},
    path::Path,
};

use anyhow::Result;
use aws_lc_rs::digest::{Context, SHA256};
use jiff::Timestamp;

use super::{MANIFEST, PIECE, SNAPSHOT, SUMS, Writer, read};

/// Writes a copy of a backup that has the snapshot in another file, and was `created` at another time. It also
/// takes the `Source::manifest` of a `later` run with the same files. Blocks.
pub fn replace_parts(
    backup: &Path,
    later: Option<&[u8]>,
    snapshot: &Path,
    created: Timestamp,
    out: &mut dyn Write,
) -> Result<()> {
    let mut manifest = read(File::open(backup)?, &mut |_, _| Ok(()))?.manifest;
    if let Some(later) = later {
        manifest = serde_json::from_slice(later)?;
    }
    manifest.created = format!("{created:.0}");
    let mut writer = Writer { out, sums: String::new(), time: created.as_second().try_into().unwrap_or(0) };
    for entry in tar::Archive::new(File::open(backup)?).entries()? {
        let mut entry = entry?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        match name.as_str() {
            MANIFEST => writer.add(MANIFEST, &serde_json::to_vec_pretty(&manifest)?)?,
            SNAPSHOT => copy(&mut writer, SNAPSHOT, snapshot.metadata()?.len(), &mut File::open(snapshot)?)?,
            SUMS => {}
            _ => copy(&mut writer, &name, entry.size(), &mut entry)?,
        }
    }
    Ok(writer.finish()?)
}

fn copy(writer: &mut Writer<'_>, name: &str, size: u64, content: &mut dyn Read) -> Result<()> {
    let (mut piece, mut sum) = (vec![0; PIECE as usize], Context::new(&SHA256));
    writer.begin(name, size)?;
    while let length @ 1.. = content.read(&mut piece)? {
        sum.update(&piece[..length]);
        writer.out.write_all(&piece[..length])?;
    }
    Ok(writer.end(name, size, sum)?)
}
