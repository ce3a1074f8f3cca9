//! `--admission-control-config-file`: finds each plugin's configuration, inline or in a file of its own.

use std::path::{Path, PathBuf};

use apimachinery::{
    Value,
    config::{DocumentError, Untyped, list, nearest, object, pointer, root, suggestion, text},
    schema::{Schema, Shape},
};
use generic_server::config_files;

use super::{manifests, plugin_files};

const VERSIONS: [&str; 2] = ["apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1"];
const KIND: &str = "AdmissionConfiguration";
/// The source location of upstream's scheme, as shown in its errors.
const REGISTRY: &str = "pkg/server/options/admission.go:51";

/// The configuration of one plugin.
pub(super) struct Section {
    pub(super) plugin: &'static str,
    /// The file that holds it.
    pub(super) path: PathBuf,
    /// The document, or its syntax error, which each plugin reports in its own words.
    pub(super) file: Result<Untyped, DocumentError>,
}

/// Returns the configurations of the `running` plugins, and warns of all other entries.
pub(super) fn read(path: &Path, known: &[&'static str], running: &[&'static str]) -> Result<Vec<Section>, String> {
    let in_file = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
    let content = config_files::read(path)?;
    let file = Untyped::parse(&content).map_err(|why| in_file(&why))?;
    config_files::warn(path, file.warnings());
    if file.kind != KIND || !VERSIONS.contains(&file.api_version.as_str()) {
        return unversioned(path, &file, running).ok_or_else(|| match file.typed() {
            Ok(file) => in_file(&file.unregistered(REGISTRY)),
            Err(why) => in_file(&why),
        });
    }
    let version = file.api_version.rsplit('/').next().unwrap_or_default();
    let config = file.clone().shaped(&shape(version)).map_err(|why| in_file(&why))?;
    let entries = config.get("plugins").and_then(Value::as_array).unwrap_or_default();
    let (mut sections, mut seen) = (Vec::new(), Vec::new());
    for (index, entry) in entries.iter().enumerate() {
        let name = entry.str_at(&["name"]).unwrap_or_default();
        let warn = |cause: String| config_files::warn(path, [file.warning(&format!("plugins[{index}]"), cause)]);
        let Some(plugin) = running.iter().copied().find(|running| *running == name) else {
            if let Some(meant) = unconfigured_near_miss(name, known, running, entries) {
                let cause = format!("unknown plugin {name:?}; did you mean {meant:?}? It would run with its defaults");
                return Err(in_file(&file.warning(&format!("plugins[{index}]"), cause)));
            }
            warn(match known.contains(&name) {
                true => format!("{name} is configured but not enabled; see --enable-admission-plugins"),
                false => format!("unknown plugin {name:?} is ignored{}", suggestion(name, known.iter().copied())),
            });
            continue;
        };
        if seen.contains(&plugin) {
            warn(format!("only the first entry for {name} counts, and this one is ignored"));
            continue;
        }
        seen.push(plugin);
        match (entry.get("configuration"), entry.str_at(&["path"])) {
            (None, None) => warn(format!("{name} has neither a configuration nor a path, and runs with its defaults")),
            _ if !manifests::is_for(name) && !plugin_files::is_for(name) => {
                warn(format!("{name} takes no configuration, and this one is ignored"));
            }
            (Some(_), own) => {
                if own.is_some() {
                    warn(format!("{name} has a configuration, so its path is ignored"));
                }
                let file = file.embedded("plugins", index, Some("configuration"));
                sections.push(Section { plugin, path: path.to_owned(), file });
            }
            (None, Some(own)) => sections.extend(referenced(plugin, path.parent().unwrap_or(path).join(own))?),
        }
    }
    Ok(sections)
}

/// Returns the plugin that an entry's name was meant to be, if that plugin runs and has no entry of its own. Differs:
/// upstream ignores the entry, which lifts the restrictions in it.
fn unconfigured_near_miss(
    name: &str,
    known: &[&'static str],
    running: &[&'static str],
    entries: &[Value],
) -> Option<&'static str> {
    // Old files configure this removed plugin, whose name begins with PodSecurity's.
    if name == "PodSecurityPolicy" {
        return None;
    }
    // As in `PodSecurityAdmission`.
    let extended = || known.iter().copied().find(|plugin| name.starts_with(plugin));
    let meant = nearest(name, known.iter().copied()).or_else(extended)?;
    let takes_configuration = manifests::is_for(meant) || plugin_files::is_for(meant);
    let has_entry = entries.iter().any(|entry| entry.str_at(&["name"]) == Some(meant));
    (takes_configuration && running.contains(&meant) && !has_entry).then_some(meant)
}

/// Reads a plugin's own file; `None` if it leaves the plugin's defaults.
fn referenced(plugin: &'static str, path: PathBuf) -> Result<Option<Section>, String> {
    let content = config_files::read(&path).map_err(|why| format!("{plugin}: {why}"))?;
    if content.is_empty() && ["PodSecurity", "PodNodeSelector"].contains(&plugin) {
        tracing::warn!("{}: the file is empty, so {plugin} runs with its defaults", path.display());
        return Ok(None);
    }
    let is_unversioned = plugin_files::UNVERSIONED.iter().any(|(name, _)| *name == plugin);
    let file = if is_unversioned { Untyped::parse_yaml(&content) } else { Untyped::parse(&content) };
    config_files::warn(&path, file.iter().flat_map(Untyped::warnings));
    Ok(Some(Section { plugin, path, file }))
}

/// Reads the older form, in which the file is itself the configuration of ImagePolicyWebhook and PodNodeSelector.
/// Returns `None` if it configures neither.
fn unversioned(path: &Path, file: &Untyped, running: &[&'static str]) -> Option<Vec<Section>> {
    let mut configured =
        plugin_files::UNVERSIONED.iter().filter(|(_, key)| file.document.get(key).is_some()).peekable();
    configured.peek()?;
    let mut sections = Vec::new();
    for &(plugin, key) in configured {
        if running.contains(&plugin) {
            sections.push(Section { plugin, path: path.to_owned(), file: Ok(file.clone()) });
        } else {
            config_files::warn(
                path,
                [file.warning(key, format!("{plugin} is configured but not enabled; see --enable-admission-plugins"))],
            );
        }
    }
    Some(sections)
}

/// Returns the file's schema for a version.
fn shape(version: &str) -> Schema {
    let plugin = [text("name"), text("path"), pointer("configuration", Schema::of(Shape::Any))];
    let plugin = object(format!("{version}.AdmissionPluginConfiguration"), plugin);
    root(format!("{version}.{KIND}"), [list("plugins", plugin)])
}
