//! Brings the files that a schema refers to into the schema itself.

use std::collections::{BTreeSet, HashMap};

use apimachinery::{Value, meta::go_url::GoUrl};

use super::{
    download::{Downloader, is_same_server},
    fetch, file_path, is_url,
};
use crate::error::CheckError;

/// The member of a schema that holds the other files, by their places.
const FILES: &str = "x-referenced-files";
/// The most files that are read for one schema.
const MAX_FILES: usize = 256;

/// The files that have been read, each with the places that it refers to. Schemas share them.
#[derive(Default)]
pub(super) struct References(HashMap<String, (Option<Value>, BTreeSet<String>)>);

impl References {
    /// Returns a schema whose references lead into itself. Those to a missing file or to another server lead nowhere.
    pub(super) async fn bundle(
        &mut self,
        downloader: &Downloader<'_>,
        place: &str,
        mut schema: Value,
    ) -> Result<Value, CheckError> {
        let (mut due, mut seen) = (BTreeSet::new(), BTreeSet::new());
        redirect(&mut schema, place, "#", &mut due);
        let from = (!is_url(place)).then(|| file_path(place));
        while let Some(place) = due.pop_first().filter(|_| seen.len() < MAX_FILES) {
            if !self.0.contains_key(&place) {
                let (mut file, mut further) = (fetch(downloader, from, &place).await?, BTreeSet::new());
                if let Some(file) = &mut file {
                    redirect(file, &place, &pointer(&place), &mut further);
                }
                self.0.insert(place.clone(), (file, further));
            }
            let (file, further) = &self.0[&place];
            if let Some(file) = file {
                schema.set(&[FILES, &place], file.clone());
            }
            seen.insert(place);
            due.extend(further.difference(&seen).cloned());
        }
        Ok(schema)
    }
}

fn pointer(place: &str) -> String {
    format!("#/{FILES}/{}", place.replace('~', "~0").replace('/', "~1"))
}

/// Rewrites the references of the file at `place`, whose pointer is `own`, and collects the files that they name.
fn redirect(node: &mut Value, place: &str, own: &str, named: &mut BTreeSet<String>) {
    if let Some(reference) = node.str_at(&["$ref"]).map(str::to_owned) {
        let (file, fragment) = reference.split_once('#').unwrap_or((&reference, ""));
        if file.is_empty() {
            node.set(&["$ref"], format!("{own}{fragment}"));
        } else if let Some(target) = resolve(place, file) {
            node.set(&["$ref"], pointer(&target) + fragment);
            named.insert(target);
        }
    }
    if let Some(members) = node.as_object_mut() {
        members.iter_mut().for_each(|(_, member)| redirect(member, place, own, named));
    } else if let Some(items) = node.as_array_mut() {
        items.iter_mut().for_each(|item| redirect(item, place, own, named));
    }
}

/// A download leads only to its own server, and a file only to files.
fn resolve(place: &str, reference: &str) -> Option<String> {
    if is_url(place) {
        let base = GoUrl::parse(place).ok()?;
        let user = base.user.map(|user| format!("{user}@")).unwrap_or_default();
        let target = base.join(&GoUrl::parse(reference).ok()?).replacen("://", &format!("://{user}"), 1);
        return is_same_server(place, &target).then_some(target);
    }
    let target = file_path(place).with_file_name(reference).canonicalize().ok()?;
    target.is_file().then(|| target.display().to_string())
}
