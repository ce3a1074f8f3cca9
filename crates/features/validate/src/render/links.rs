//! The symbolic links that deployers stop at. Flux's artifacts have none, and Argo CD's must stay in the repository.

use std::path::{Component, Path, PathBuf};

use super::{kustomize::cleaned, tree::Tree};
use crate::kustomization::{self, FIELDS};

/// Returns the first link of the repository on the way to a path.
pub(super) fn on_way_to(tree: &Tree, path: &Path) -> Option<PathBuf> {
    let path = cleaned(path);
    let steps = path.ancestors().take_while(|step| step.starts_with(&tree.root));
    steps.filter(|step| step.is_symlink()).last().map(Path::to_owned)
}

/// Returns the links that a directory's kustomization is or names.
pub(super) fn needed_by(tree: &Tree, directory: &Path) -> Vec<PathBuf> {
    let Some(file) = kustomization::file_in(directory) else { return Vec::new() };
    let mut links = Vec::from_iter(on_way_to(tree, &file));
    let mut content = kustomization::read(&tree.boundary, &file).unwrap_or_default();
    kustomization::edit_paths(&mut content, FIELDS, &mut |_, written| {
        links.extend(on_way_to(tree, &directory.join(written)));
        Some(String::new())
    });
    links
}

/// Returns the links whose targets are absolute, or leave the repository at any step.
pub(super) fn out_of_bounds(tree: &Tree) -> &[PathBuf] {
    let leaves = |link: &PathBuf| {
        let Ok(target) = link.read_link() else { return false };
        let depth = link.components().count() - tree.root.components().count() - 1;
        let end = target.components().try_fold(depth, |depth, step| match step {
            Component::Normal(_) => Some(depth + 1),
            Component::CurDir => Some(depth),
            Component::ParentDir => depth.checked_sub(1),
            Component::RootDir | Component::Prefix(_) => None,
        });
        end.is_none()
    };
    tree.outward_links.get_or_init(|| tree.scan(&tree.root, &|_| true).into_iter().filter(leaves).collect())
}
