//! Finds the feature gates and API versions that a repository enables on its API servers.
//!
//! The files of Talos, kubeadm, k3s and their like are often templates, so they are read as indented text.

use std::path::{Path, PathBuf};

use crate::{git, input, kustomization::read_text};

const FLAGS: [&str; 2] = ["feature-gates", "runtime-config"];
const EXTENSIONS: [&str; 9] = ["j2", "nix", "tf", "tftpl", "tfvars", "tmpl", "tpl", "yaml", "yml"];

/// A feature gate or an API version that a file enables.
pub struct ClusterFlag {
    /// `feature-gates` or `runtime-config`.
    pub name: &'static str,
    /// One `NAME=true`, which this server may not know.
    pub value: String,
    /// The file, relative to the repository's root.
    pub file: PathBuf,
}

/// Returns what is enabled in the repository that a directory is in.
pub fn cluster_flags(directory: &Path) -> Vec<ClusterFlag> {
    let Some(root) = git::root(directory).or_else(|| directory.canonicalize().ok()) else { return Vec::new() };
    let mut found = Vec::new();
    for file in input::files(&root) {
        let is_candidate = file.extension().is_some_and(|end| EXTENSIONS.iter().any(|known| end == *known));
        let text = if is_candidate { read_text(&root.join(&file)).unwrap_or_default() } else { String::new() };
        // A server that a manifest or a chart describes is not the one that they are applied to.
        if FLAGS.iter().any(|flag| text.contains(flag))
            && !text.contains("\nmetadata:")
            && !file.ancestors().any(|parent| root.join(parent).join("Chart.yaml").exists())
        {
            found.extend(enabled(&text).into_iter().map(|(name, value)| ClusterFlag {
                name,
                value,
                file: file.clone(),
            }));
        }
    }
    found
}

/// Returns the flags that stand in a section, a line or a kind of document whose name has "API server".
fn enabled(text: &str) -> Vec<(&'static str, String)> {
    let lines = text.lines().filter_map(|line| line.split('#').next()).filter(|line| !line.trim().is_empty());
    let lines: Vec<_> = lines.filter(|line| !line.trim_start().starts_with("{%")).collect();
    // The least indentation of the lines in that section.
    let (mut section, mut found) = (None, Vec::new());
    for (index, line) in lines.iter().enumerate() {
        let indentation = line.len() - line.trim_start_matches([' ', '\t', '-']).len();
        section = section.filter(|least| indentation >= *least && !line.starts_with("---"));
        if section.is_none() && line.to_lowercase().replace(['-', '_'], "").contains("apiserver") {
            section = Some(if line.starts_with("kind:") { 0 } else { indentation + 1 });
        }
        for flag in FLAGS.into_iter().filter(|_| section.is_some()) {
            let Some((_, rest)) = line.split_once(flag) else { continue };
            // kubeadm has the name on one line, and the value on the next.
            let rest = if rest.contains('=') { rest } else { lines.get(index + 1).unwrap_or(&"") };
            let words = rest.split([' ', ',', '"', '\'', '[', ']', '}']).map(|word| word.trim_start_matches('='));
            let own = words.take_while(|word| !word.starts_with("--")).filter(|word| word.ends_with("=true"));
            found.extend(
                own.filter(|word| word.contains('/') == (flag == FLAGS[1])).map(|word| (flag, word.to_owned())),
            );
        }
    }
    found
}
