//! A container's volumes, as files below a directory that stands for its root.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Component, Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use apimachinery::{
    Value,
    fields::{items, text},
};

use crate::{
    api::Api,
    environment::{Variables, expand},
    workload::{Container, data},
};

/// The kinds of volume whose files come from the API. Any other is an empty directory.
const FROM_API: [&str; 4] = ["secret", "configMap", "downwardAPI", "projected"];
/// The link through which all files of a volume change at once. Programs that watch a kubelet's volumes know it.
const DATA: &str = "..data";

/// Contents and modes, by relative path.
type Files = BTreeMap<PathBuf, (Vec<u8>, u32)>;

pub(crate) struct Mount {
    /// Where the container has it, without the first slash.
    pub(crate) path: PathBuf,
    volume: Value,
    sub_path: PathBuf,
    /// Whether it is a block device, for which an empty file stands.
    is_device: bool,
    files: Files,
    /// The number of times that it has been written.
    version: u64,
}

/// Returns a path that cannot leave the directory which it is joined to.
pub(crate) fn confined(path: &str) -> PathBuf {
    let mut inside = PathBuf::new();
    for part in Path::new(path).components() {
        if let Component::Normal(name) = part {
            inside.push(name);
        } else if part == Component::ParentDir {
            inside.pop();
        }
    }
    inside
}

impl Mount {
    /// Returns a container's mounts, each before those that contain it.
    pub(crate) fn all_of(Container { pod, spec }: &Container, variables: &Variables) -> Vec<Self> {
        let mounts = items(spec, &["volumeMounts"]).iter().chain(items(spec, &["volumeDevices"])).filter_map(|mount| {
            let volume =
                items(pod, &["spec", "volumes"]).iter().find(|volume| volume.get("name") == mount.get("name"))?;
            let sub_path = confined(&(expand(text(mount, &["subPathExpr"]), variables) + text(mount, &["subPath"])));
            let device = mount.str_at(&["devicePath"]);
            let (path, is_device) = (confined(device.unwrap_or(text(mount, &["mountPath"]))), device.is_some());
            Some((
                path.clone(),
                Mount { path, volume: volume.clone(), sub_path, is_device, files: Files::new(), version: 0 },
            ))
        });
        mounts.collect::<BTreeMap<_, _>>().into_values().rev().collect()
    }

    pub(crate) fn name(&self) -> &str {
        text(&self.volume, &["name"])
    }

    /// Returns where the container has it.
    pub(crate) fn real_path(&self) -> PathBuf {
        Path::new("/").join(&self.path)
    }

    pub(crate) fn is_from_api(&self) -> bool {
        FROM_API.iter().any(|kind| self.volume.get(kind).is_some())
    }

    /// Brings its files up to date. As with a kubelet, a mount with a `subPath` is written only once.
    pub(crate) async fn sync(&mut self, api: &Api, container: &Container, root: &Path) -> Result<()> {
        let is_fixed = !self.is_from_api() || !self.sub_path.as_os_str().is_empty();
        if is_fixed && self.version > 0 {
            return Ok(());
        }
        let what = format!("the volume {}", self.name());
        let (files, place) = (self.read(api, container).await.context(what.clone())?, root.join(&self.path));
        if files != self.files || self.version == 0 {
            if is_fixed { write(&place, &files, &self.sub_path) } else { self.swap(&place, &files) }.context(what)?;
            (self.files, self.version) = (files, self.version + 1);
        }
        Ok(())
    }

    async fn read(&self, api: &Api, container: &Container) -> Result<Files> {
        let (volume, mut files) = (&self.volume, Files::new());
        if self.is_device {
            files.insert(PathBuf::new(), (Vec::new(), 0o600));
        }
        let Some(settings) = FROM_API.iter().find_map(|kind| volume.get(kind)) else { return Ok(files) };
        let mut add = |item: &Value, path: &str, content: Vec<u8>| {
            let mode =
                item.get("mode").or(settings.get("defaultMode")).and_then(|mode| u32::try_from(mode.as_i64()?).ok());
            files.insert(confined(path), (content, mode.unwrap_or(0o644) | 0o400));
        };
        let sources = if volume.get("projected").is_some() {
            items(settings, &["sources"])
        } else {
            std::slice::from_ref(volume)
        };
        let sources: Vec<_> = sources.iter().filter_map(Value::as_object).flatten().collect();
        for (kind, source) in sources {
            match (kind.as_str(), items(source, &["items"])) {
                ("name", _) => {}
                ("secret" | "configMap", chosen) => {
                    let all = data(api, &(kind.to_lowercase() + "s"), source, &["data", "binaryData"]).await?;
                    all.iter()
                        .filter(|_| chosen.is_empty())
                        .for_each(|(key, content)| add(source, key, content.clone()));
                    for item in chosen {
                        if let Some(content) = all.get(text(item, &["key"])) {
                            add(item, text(item, &["path"]), content.clone());
                        }
                    }
                }
                ("downwardAPI", fields) => {
                    for item in fields {
                        add(item, text(item, &["path"]), container.downward(api, item).await?.into());
                    }
                }
                ("serviceAccountToken", _) => {
                    let path = text(source, &["path"]);
                    let token = match self.files.get(&confined(path)) {
                        Some((token, _)) => token.clone(),
                        None => container.token(api, source.str_at(&["audience"])).await?.into(),
                    };
                    add(source, path, token);
                }
                _ => bail!("a {kind} source is not supported"),
            }
        }
        Ok(files)
    }

    /// Replaces all files at once, so that no reader sees a new certificate beside an old key.
    fn swap(&self, place: &Path, files: &Files) -> std::io::Result<()> {
        let [old, new] = [self.version, self.version + 1].map(|version| format!("..{version}"));
        write(&place.join(&new), files, Path::new(""))?;
        symlink(new, place.join("..data_tmp"))?;
        fs::rename(place.join("..data_tmp"), place.join(DATA))?;
        for name in files.keys().chain(self.files.keys()).filter_map(|path| path.iter().next()) {
            let (link, target) = (place.join(name), Path::new(DATA).join(name));
            match place.join(&target).exists() {
                true if !link.exists() => symlink(target, link)?,
                false if link.is_symlink() => fs::remove_file(link)?,
                _ => {}
            }
        }
        if self.version > 0 { fs::remove_dir_all(place.join(old)) } else { Ok(()) }
    }
}

/// Writes the file or the directory that is at a path among these files.
fn write(place: &Path, files: &Files, within: &Path) -> std::io::Result<()> {
    for (path, (content, mode)) in files {
        let Ok(rest) = path.strip_prefix(within) else { continue };
        let file: PathBuf = place.iter().chain(rest).collect();
        fs::create_dir_all(file.parent().unwrap_or(place))?;
        fs::write(&file, content)?;
        fs::set_permissions(&file, fs::Permissions::from_mode(*mode))?;
    }
    if place.exists() { Ok(()) } else { fs::create_dir_all(place) }
}
