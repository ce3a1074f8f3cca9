//! The generators, transformers and validators of a kustomization. Their configurations name files too.

use std::{io, path::Path};

use apimachinery::{
    Value,
    codec::yaml,
    fields::{items, text},
};

use super::{Entry, Stage};
use crate::{
    input::Reader,
    kustomization::{self, PLUGIN_FIELDS},
    outcome::Rule,
};

/// With any other field, a kustomization of configurations could change the paths in them.
const HARMLESS: [&str; 9] = [
    "apiVersion",
    "commonAnnotations",
    "commonLabels",
    "kind",
    "metadata",
    "namePrefix",
    "nameSuffix",
    "namespace",
    "resources",
];
const GENERATORS: [&str; 3] = ["ConfigMapGenerator", "IAMPolicyGenerator", "SecretGenerator"];

impl Stage<'_> {
    /// Keeps built-in plugins that fetch nothing. Those that name files are put inline, with the checked paths.
    pub(super) fn plugin(&mut self, file: &Path, written: &str) -> io::Result<Entry> {
        let (configurations, same) = if self.is_inline(file, written)? {
            (parse(file, written)?, written.to_owned())
        } else {
            let path = self.checked(file, written)?;
            (self.configurations(&path)?, self.way_to(&path)?)
        };
        let left_out = format!("the plugin {}", written.lines().next().unwrap_or_default());
        let Some(configurations) = configurations else {
            self.omit(file, left_out);
            return Ok(Entry::Removed);
        };
        let (before, mut has_paths, mut documents) = (self.omitted.len(), false, Vec::new());
        for original in configurations {
            let mut edited = original.clone();
            self.localize_paths(file, &mut edited, PLUGIN_FIELDS)?;
            has_paths |= edited != original;
            // Its default is the name of the directory, which a copy does not have.
            if text(&edited, &["kind"]) == "ValueAddTransformer" && text(&edited, &["value"]).is_empty() {
                edited
                    .set(&["value"], file.parent().and_then(Path::file_name).unwrap_or_default().display().to_string());
            }
            documents.push(String::from_utf8_lossy(&yaml::encode(&edited)).into_owned());
        }
        let inline = documents.join("---\n");
        if !has_paths {
            Ok(Entry::Same(same))
        } else if self.omitted.len() == before && self.is_inline(file, &inline)? {
            Ok(Entry::Changed(inline))
        } else {
            self.omit(file, left_out);
            Ok(Entry::Removed)
        }
    }

    /// Returns the configurations in a file or a directory, or `None` if it is not known what they would read.
    fn configurations(&self, path: &Path) -> io::Result<Option<Vec<Value>>> {
        if !path.is_dir() {
            return read(path);
        }
        let Some((file, content)) = self.kustomization(&path.canonicalize()?)? else { return read(path) };
        if content.as_object().into_iter().flatten().any(|(name, _)| !HARMLESS.contains(&name.as_str())) {
            return Ok(None);
        }
        let mut all = Vec::new();
        for written in items(&content, &["resources"]).iter().filter_map(Value::as_str) {
            let part = self.checked(&file, written)?;
            if kustomization::is_remote(written) || part.is_dir() {
                return Ok(None);
            }
            let Some(more) = read(&part)? else { return Ok(None) };
            all.extend(more);
        }
        Ok(Some(all))
    }
}

fn read(file: &Path) -> io::Result<Option<Vec<Value>>> {
    let content =
        kustomization::read_text(file).map_err(|why| io::Error::other(format!("{}: {why}", file.display())))?;
    parse(file, &content)
}

fn parse(file: &Path, content: &str) -> io::Result<Option<Vec<Value>>> {
    let input = Reader::default().read_rendered(file, content.into()).map_err(io::Error::other)?;
    // kustomize might read such a text in another way.
    let mut findings = input.documents.iter().flat_map(|document| &document.findings);
    if !input.refused.is_empty() || findings.any(|found| matches!(found.rule, Rule::Syntax | Rule::DuplicateField)) {
        let why = "a plugin's configuration has a syntax error or a duplicate key, or lacks its apiVersion or kind";
        return Err(io::Error::other(format!("{}: {why}", file.display())));
    }
    let all: Vec<_> = input.documents.into_iter().map(|document| document.value).collect();
    Ok(all.iter().all(is_built_in).then_some(all))
}

fn is_built_in(configuration: &Value) -> bool {
    let kind = text(configuration, &["kind"]);
    text(configuration, &["apiVersion"]) == "builtin" && (kind.ends_with("Transformer") || GENERATORS.contains(&kind))
}
