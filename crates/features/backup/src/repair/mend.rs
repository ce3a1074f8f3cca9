//! Replaces the damaged and missing files of a repaired data directory with a backup's.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::{Component, Path, PathBuf},
};

use anyhow::Result;
use configuration::record::{ENCRYPTION, RECORD, Record};
use pki::{REVOKED, Revocations};
use platform::owner::Owner;

use super::{Repair, Search};
use crate::{
    PKI,
    archive::Contents,
    cannot,
    create::stopped_files,
    damage::{self, Difference},
    files::{self, Files, read_root_keys},
    inventory::Inventory,
    keys::{KeyFile, KeyPair, are_all_gone},
    parent, references,
};

/// Mends the files, and adds a line for each. Returns where the encryption configuration now is, if there is one.
pub(super) fn files(
    repair: &Repair<'_>,
    saved: Option<&Contents>,
    inventory: &Inventory,
    search: &mut Search<'_>,
    lines: &mut Vec<String>,
) -> Result<Option<PathBuf>> {
    let mut mender = Mender { repair, saved, inventory, lines };
    let record = mender.record()?;
    // Only a backup's record has flags that the command lacks.
    let further = record.iter().flat_map(Record::arguments).filter(|(flag, _)| !repair.flags.is_given(flag));
    let flags = repair.flags.with_arguments(further.chain(repair.flags.arguments()));
    let contents = read_root_keys(repair.old);
    let pairs = KeyPair::needed(&flags, &contents);
    for pair in &pairs {
        mender.key(pair, are_all_gone(&pairs, repair.old), search)?;
    }
    mender.key(&KeyPair::service_ca(&contents), false, search)?;
    mender.revocations()?;
    mender.flag_files(&stopped_files(&flags, repair.old)?)
}

struct Mender<'a> {
    repair: &'a Repair<'a>,
    saved: Option<&'a Contents>,
    inventory: &'a Inventory,
    lines: &'a mut Vec<String>,
}

impl Mender<'_> {
    /// Writes the recorded flags. Returns them if they come from the backup.
    fn record(&mut self) -> Result<Option<Record>> {
        let Repair { old, new, .. } = *self.repair;
        let own = Record::load(old);
        if let Ok(Some(own)) = &own {
            return own.save(new).map(|()| None).map_err(cannot("write to", new));
        }
        let manifest = self.saved.map(|saved| &saved.manifest).filter(|manifest| manifest.has_flags());
        let saved = manifest.map(|manifest| manifest.record().moved(old, |_, _| None));
        if let Some(saved) = &saved {
            saved.save(new).map_err(cannot("write to", new))?;
            self.lines.push(format!("from backup: {RECORD}"));
        } else if own.is_err() {
            self.lines.push(format!("lost: {RECORD}: pass the server's flags to each command until its next start"));
        }
        Ok(saved)
    }

    fn key(&mut self, own: &KeyPair, are_all_gone: bool, search: &mut Search<'_>) -> Result<()> {
        let (key, none) = (own.key, BTreeMap::new());
        let contents = self.saved.map_or(&none, |saved| &saved.files);
        let is_hit = self.inventory.is_lacking(own) || own.private == KeyFile::Damaged || are_all_gone;
        let older = match self.inventory.expected(own) {
            Some(lost) if is_hit && KeyPair::of(key, contents).private.fingerprint() != Some(lost) => {
                search.key(key, lost)
            }
            _ => None,
        };
        let contents = older.as_ref().unwrap_or(contents);
        let saved = KeyPair::of(key, contents);
        let mut kept = own.private.fingerprint();
        // The backup may be older than a replacement of the key.
        let fits = |saved: &&str| self.inventory.expected(own).is_none_or(|expected| expected == *saved);
        if let Some(fingerprint) = saved.private.fingerprint().filter(fits).filter(|_| is_hit || own.is_absent()) {
            self.replace_key_file(key.private, contents.get(key.private))?;
            self.lines.push(format!("from backup: {}", key.private));
            kept = Some(fingerprint);
        } else if is_hit {
            if own.damage().is_some() {
                self.replace_key_file(key.private, None)?;
                kept = None;
            }
            let (name, signed) = (key.private, key.signed);
            self.lines.push(format!("lost: {name}: {signed} depend on it; pass a backup that has it as --from-backup"));
        }
        let is_right = |file: &KeyFile| kept.map_or(*file != KeyFile::Damaged, |_| file.fingerprint() == kept);
        if is_right(&own.public) {
            return Ok(());
        }
        let content = contents.get(key.public).filter(|_| is_right(&saved.public));
        self.lines.push(match content {
            Some(_) => format!("from backup: {}", key.public),
            None if key.is_optional() => format!("lost: {}: the certificate command makes it anew", key.public),
            None => format!("lost: {}: the server makes it anew", key.public),
        });
        self.replace_key_file(key.public, content)
    }

    /// Adds the backup's revocations, and drops a damaged list. The server adds those in the store when it starts.
    fn revocations(&mut self) -> Result<()> {
        let mut list = match Revocations::load(self.repair.old) {
            Ok(list) => list,
            Err(_) => {
                self.replace_key_file(REVOKED, None)?;
                let advice = "after the next start, repeat any revocation that `revoke --list` lacks";
                self.lines.push(format!("lost: {REVOKED}: {advice}"));
                Revocations::default()
            }
        };
        let saved = self.saved.and_then(|saved| Revocations::decode(saved.files.get(REVOKED)?).ok());
        if saved.is_some_and(|saved| list.merge(&saved)) {
            self.replace_key_file(REVOKED, Some(&list.encode().into_bytes()))?;
            self.lines.push(format!("from backup: {REVOKED}"));
        }
        Ok(())
    }

    /// Writes or removes a file in the new `pki/`.
    fn replace_key_file(&self, name: &str, content: Option<&Vec<u8>>) -> Result<()> {
        let Repair { old, new, .. } = *self.repair;
        let (dir, path) = (new.join(PKI), new.join(name));
        // What a link leads to belongs to the old directory, which must not change.
        if dir.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
            fs::remove_file(&dir).map_err(cannot("remove", &dir))?;
            for entry in fs::read_dir(old.join(PKI)).into_iter().flatten().flatten() {
                self.copy(&entry.path(), &dir.join(entry.file_name()))?;
            }
        }
        if let Ok(found) = path.symlink_metadata() {
            let removed = if found.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(cannot("remove", &path))?;
        }
        content.map_or(Ok(()), |content| write(&path, content))
    }

    /// Copies a file, if the service's user can read it.
    fn copy(&self, from: &Path, to: &Path) -> Result<()> {
        let is_allowed = Owner::of(self.repair.old).is_none_or(|owner| owner.can_read(from));
        files::read(from).ok().filter(|_| is_allowed).map_or(Ok(()), |content| write(to, &content))
    }

    fn flag_files(&mut self, files: &Files) -> Result<Option<PathBuf>> {
        for origin in &files.origins {
            let is_key = |place: &Path| place.starts_with(self.repair.new.join(PKI));
            if let Some(place) = self.place(origin).filter(|it| !is_key(it) && it.symlink_metadata().is_err()) {
                self.copy(origin, &place)?;
            }
        }
        let mut encryption = files.record.files().into_iter().find(|(flag, _)| *flag == ENCRYPTION).map(|it| it.1);
        let is_used = |content: &[u8]| files.record.encryption_hash == Some(reload::hash(content));
        let mut differences = damage::missing(files, self.inventory);
        differences.extend(damage::differences(files, self.inventory, self.repair.start_errors));
        // Several flags may name one file.
        differences.sort_by_key(|difference| difference.damage.is_none());
        let mut seen = BTreeSet::new();
        for Difference { flag, path, damage } in differences.iter().filter(|it| seen.insert(it.path.clone())) {
            let (shown, is_encryption) = (path.display(), flag == ENCRYPTION);
            if is_encryption && files::read(path).is_ok_and(|content| is_used(&content)) {
                continue; // the server has reloaded it
            }
            // A key with a flipped bit is still a valid key, so the one that the server used last is preferred.
            let saved = self.saved_file(flag, path);
            let saved = saved.filter(|(_, content)| damage.is_some() || is_encryption && is_used(content));
            let Some((name, content)) = saved else {
                self.lines.push(match damage {
                    Some(why) => format!("lost: {shown}: write this file of --{flag} again: {why}"),
                    None => format!("changed: {shown}: it is not as it was at the last start, and is kept"),
                });
                continue;
            };
            let (place, note) = match self.place(path) {
                Some(place) => (place, String::new()),
                None => {
                    let name = format!("from-backup/{}", name.replace('/', "-"));
                    (self.repair.new.join(&name), format!(": copy it there from {name} in the new directory"))
                }
            };
            anyhow::ensure!(!parent(&place).is_symlink(), "{} is a link", parent(&place).display());
            write(&place, &content)?;
            let hashes = self.inventory.files.get(flag);
            let is_last = is_used(&content) || hashes.is_some_and(|all| all.contains(&reload::hash(&content)));
            let age = if is_last { "" } else { "; it may lack later changes" };
            self.lines.push(format!("from backup: {shown}{note}{age}"));
            encryption = if is_encryption { Some(place) } else { encryption };
        }
        Ok(encryption)
    }

    /// Returns where a file of the old directory belongs in the new one, unless it lies outside or behind a link.
    fn place(&self, path: &Path) -> Option<PathBuf> {
        let Repair { old, new, .. } = *self.repair;
        let root = path.ancestors().find(|dir| dir.canonicalize().is_ok_and(|dir| dir == old))?;
        let rest = path.strip_prefix(root).ok()?;
        let is_plain = rest.components().all(|part| matches!(part, Component::Normal(_)));
        (is_plain && !rest.ancestors().skip(1).any(|dir| new.join(dir).is_symlink())).then(|| new.join(rest))
    }

    /// Returns the name and content of the backup's copy of a flag's file.
    fn saved_file(&self, flag: &str, path: &Path) -> Option<(String, Vec<u8>)> {
        let Contents { manifest, files, .. } = self.saved?;
        // The file has another path if the data directory was moved or restored since.
        let candidates = manifest.listing.contents(files).filter(|(file, _)| {
            file.flag == flag && (file.path.file_name() == path.file_name() || path.ends_with(&file.name))
        });
        let (file, content) = candidates.max_by_key(|(file, _)| (file.path == path, path.ends_with(&file.name)))?;
        let is_restored = file.path != path && path.ends_with(&file.name);
        let restored = |named: &Path| {
            manifest.listing.name_of(flag, named).filter(|_| is_restored).map(|name| self.repair.old.join(name))
        };
        let rewritten = references::rewrite(&manifest.record(), flag, &file.path, content, restored);
        Some((file.name.clone(), rewritten.unwrap_or_else(|| content.to_vec())))
    }
}

/// Writes a file for its owner alone. A link in its place is replaced, and not followed.
fn write(path: &Path, content: &[u8]) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(parent(path)).map_err(cannot("create", parent(path)))?;
    Ok(pki::write_if_changed(path, content)?)
}
