//! The limits of a settings file that was found in the tree, which a pull request may have written.

use std::{
    io,
    path::{Path, PathBuf},
};

use apimachinery::{Value, codec::yaml};

use super::{Settings, SettingsSource};
use crate::{
    boundary::Boundary,
    catalogue::{Catalogue, is_url},
    error::CheckError,
    kustomization::{folded, read_text},
};

impl Settings {
    /// Checks that the file's `flags`, as they were parsed, read nothing but its repository and the allowed paths.
    /// They may name URLs only if the file is from a revision that the user has chosen.
    ///
    /// # Errors
    /// A flag would widen what is read.
    pub fn check_reach(&self, flags: &[(&str, &str)], source: &SettingsSource) -> Result<(), CheckError> {
        let boundary = super::boundary_of(&self.file, &source.allowed);
        for &(flag, value) in flags {
            let path = Path::new(value);
            let checked = match flag {
                "allow-read" | "confine-renderers" | "pull-charts" => {
                    Err(io::Error::other("only a file that --config names may set it"))
                }
                "with" => boundary.check(path),
                "against" if path.exists() => boundary.check(path),
                "schema-location" if is_url(value) && source.revision.is_none() => Err(io::Error::other(
                    "only a file that --config names, or that --config-revision reads, may set it to a URL",
                )),
                "schema-location" => Catalogue::local_part(value).map_or(Ok(()), |path| boundary.check(path)),
                "admission-control-config-file" => check_admission(&boundary, path),
                _ => Ok(()),
            };
            checked.map_err(|why| CheckError(format!("{}: --{flag}: {why}", self.file.display())))?;
        }
        Ok(())
    }

    /// Returns whether a path leads into the file's repository or the `allowed` paths.
    pub fn reaches(&self, path: &Path, allowed: &[PathBuf]) -> bool {
        super::boundary_of(&self.file, allowed).contains(path)
    }
}

/// Checks an AdmissionConfiguration, and the files of its plugins.
fn check_admission(boundary: &Boundary, file: &Path) -> io::Result<()> {
    let content = read_admission(boundary, file)?;
    for path in members(&content, "path").into_iter().filter_map(Value::as_str).filter(|path| !path.is_empty()) {
        read_admission(boundary, &file.with_file_name(path))?;
    }
    Ok(())
}

fn read_admission(boundary: &Boundary, file: &Path) -> io::Result<Value> {
    boundary.check(file)?;
    let refused = |why: String| io::Error::other(format!("{}: {why}", file.display()));
    let text = read_text(file).map_err(refused)?;
    let mut decoded = yaml::decode_first(text.as_bytes()).map_err(|error| refused(error.to_string()))?;
    decoded.warnings.extend(decoded.ignored_rest());
    // The server must not find anything in it that is not seen here.
    if let Some(why) = decoded.duplicates.or(decoded.warnings.into_iter().next().map(|warning| warning.cause)) {
        return Err(refused(why));
    }
    for field in ["kubeConfigFile", "staticManifestsDir"] {
        if !members(&decoded.value, &folded(field)).is_empty() {
            return Err(refused(format!("it has a {field}, so the command line must name it")));
        }
    }
    Ok(decoded.value)
}

/// Returns the members of a name, at any depth.
fn members<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let mut found: Vec<_> = value.as_array().into_iter().flatten().flat_map(|item| members(item, name)).collect();
    for (key, member) in value.as_object().into_iter().flatten() {
        if folded(key) == name {
            found.push(member);
        }
        found.extend(members(member, name));
    }
    found
}
