//! Applies the post-renderers of a HelmRelease to Helm's output, with kustomize.

use std::{collections::HashSet, fs, io, path::Path, process::Command};

use apimachinery::{
    Value, array,
    codec::yaml,
    fields::{items, text},
    json,
    meta::Meta,
    object,
};

use super::{build::take_origin, kustomize, renderer::Renderer, unit::picked};

#[derive(Clone, Debug, Default)]
pub(super) struct PostRenderers {
    /// The fields of a kustomization for each. They name no file.
    steps: Vec<Value>,
    skips_hooks: bool,
}

impl PostRenderers {
    pub(super) fn of(spec: &Value) -> Self {
        let step = |options: &Value| {
            // The first two are the fields of the beta versions.
            let merges = items(options, &["patchesStrategicMerge"]).iter();
            let merges = merges.map(|patch| object! { "patch" => json::encode_text(patch) });
            let operations = items(options, &["patchesJson6902"]).iter().map(|entry| {
                let mut patch = picked(entry, &["target"]);
                patch.set(&["patch"], entry.get("patch").map(json::encode_text));
                patch
            });
            let patches = items(options, &["patches"]).iter().map(|patch| picked(patch, &["patch", "target"]));
            let mut step = picked(options, &["images"]);
            step.set(&["patches"], merges.chain(patches).chain(operations).collect::<Value>());
            step
        };
        PostRenderers {
            steps: items(spec, &["postRenderers"]).iter().filter_map(|one| one.get("kustomize")).map(step).collect(),
            skips_hooks: text(spec, &["postRenderStrategy"]) == "nohooks",
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Returns the changed output, in which each document still names its template.
    pub(super) fn apply(&self, renderer: Renderer<'_>, printed: Vec<u8>, scratch: &Path) -> io::Result<Vec<u8>> {
        if self.is_empty() {
            return Ok(printed);
        }
        let (printed, top) = (String::from_utf8_lossy(&printed), scratch.join("post"));
        let (mut output, mut sources, mut seen) = (String::new(), Vec::new(), HashSet::new());
        fs::create_dir_all(top.join("0"))?;
        for document in format!("\n{printed}").split("\n---\n# Source: ").skip(1) {
            let (source, body) = document.split_once('\n').unwrap_or((document, ""));
            let object = yaml::decode_first(body.as_bytes()).map(|decoded| decoded.value).unwrap_or_default();
            let meta = Meta::of(&object);
            let is_new = seen.insert([text(&object, &["kind"]), meta.namespace(), meta.name()].join("/"));
            // kustomize refuses the hooks that have no name of their own. What is no template is in `crds`.
            let is_hook = meta.annotation("helm.sh/hook").is_some();
            if !source.contains("/templates/") || is_hook && (self.skips_hooks || !is_new || meta.name().is_empty()) {
                output.extend(["---\n# Source: ", document, "\n"]);
            } else {
                fs::write(top.join(format!("0/{}.yaml", sources.len())), format!("{body}\n"))?;
                sources.push(source.to_owned());
            }
        }
        for document in String::from_utf8_lossy(&self.build(renderer, &top, sources.len())?).split("\n---\n") {
            let decoded = yaml::decode_first(format!("{document}\n").as_bytes());
            let mut object = decoded.map_err(|error| io::Error::other(error.to_string()))?.value;
            let index = take_origin(&mut object)
                .and_then(|path| path.strip_prefix("../0/")?.strip_suffix(".yaml")?.parse::<usize>().ok());
            if !object.is_null() {
                let source = index.and_then(|index| sources.get(index)).map_or("", String::as_str);
                output.extend(["---\n# Source: ", source, "\n", &String::from_utf8_lossy(&yaml::encode(&object))]);
            }
        }
        Ok(output.into_bytes())
    }

    /// Builds a chain of overlays, which begins with the numbered files in the directory `0`.
    fn build(&self, renderer: Renderer<'_>, top: &Path, files: usize) -> io::Result<Vec<u8>> {
        let mut resources: Vec<_> = (0..files).map(|index| format!("{index}.yaml")).collect();
        for (index, mut step) in [Value::object()].into_iter().chain(self.steps.iter().cloned()).enumerate() {
            step.set(&["resources"], std::mem::replace(&mut resources, vec![format!("../{index}")]));
            step.set(&["buildMetadata"], array!["originAnnotations"]);
            fs::create_dir_all(top.join(index.to_string()))?;
            fs::write(top.join(format!("{index}/kustomization.yaml")), json::encode_text(&step))?;
        }
        let (program, subcommand) = kustomize::program().ok_or_else(|| io::Error::other("kustomize is missing"))?;
        let mut command = Command::new(program);
        command.arg(subcommand).arg(top.join(self.steps.len().to_string()));
        renderer.output(command, top).map_err(io::Error::other)
    }
}
