//! Workspace structure: dependencies point one way.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

/// The layers, bottom up: each one's folder in `crates`, and the other folders that belong to it.
const LAYERS: [(&str, &[&str]); 6] = [
    ("foundation", &["tools"]),
    ("io", &[]),
    ("framework", &["generic-server"]),
    ("servers", &["aggregator", "kube-core", "apiextensions", "generic-server/samples"]),
    ("features", &[]),
    ("program", &["", "integration-tests"]),
];

/// Crates, and what they must not need in the binary, directly or not.
const INDEPENDENT: [(&[&str], &[&str]); 7] = [
    (&["aggregator", "kube-core", "apiextensions"], &["aggregator", "kube-core", "apiextensions"]),
    (&["registry"], &["authn", "authz"]),
    (&["storage"], &["outbound"]),
    (&["outbound", "authn", "authz"], &["storage"]),
    (&["pki"], &["configuration", "kube-core"]),
    (&["revocation", "controllers", "simulation"], &["configuration"]),
    (&["configuration", "pki", "revocation", "backup", "continuous-backup"], &["controllers", "simulation"]),
];

/// Returns the position of the layer that has a package's directory.
fn layer_of(directory: &Path) -> usize {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the checkout");
    let directory = directory.strip_prefix(root).expect("a path in the checkout");
    let has = |(name, others): &(&str, &[&str]), folder: &Path| {
        folder == Path::new("crates").join(name) || others.iter().any(|other| folder == Path::new(other))
    };
    // Only the binary's own package is at the root.
    let mut folders = directory.ancestors().filter(|folder| *folder == directory || *folder != Path::new(""));
    let layer = folders.find_map(|folder| LAYERS.iter().position(|layer| has(layer, folder)));
    layer.unwrap_or_else(|| panic!("{} is in no layer's folder", directory.display()))
}

/// Returns the workspace's packages, as cargo describes them.
fn packages() -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .output()
        .expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    metadata["packages"].as_array().expect("packages").clone()
}

#[test]
fn no_crate_depends_on_a_higher_layer() {
    for package in packages() {
        let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
        let layer = layer_of(manifest.parent().expect("a directory"));
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let is_higher = dependency["path"].as_str().is_some_and(|path| layer_of(Path::new(path)) > layer);
            assert!(!is_higher, "{} must not depend on {}", package["name"], dependency["name"]);
        }
    }
}

/// Returns the direct dependencies of each crate in the binary, as its default features build it.
fn shipped_graph() -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--edges=no-dev", "--prefix=depth", "--format= {p}", "--package=kube-apiserver"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let (mut graph, mut path) = (BTreeMap::<String, BTreeSet<String>>::new(), Vec::<String>::new());
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let mut words = line.split(' ');
        path.truncate(words.next().and_then(|depth| depth.parse().ok()).expect("a depth"));
        let name = words.next().expect("a name").to_owned();
        if let Some(parent) = path.last() {
            graph.entry(parent.clone()).or_default().insert(name.clone());
        }
        path.push(name);
    }
    graph
}

#[test]
fn independent_crates_stay_apart() {
    let graph = shipped_graph();
    for name in INDEPENDENT.iter().flat_map(|(names, others)| names.iter().chain(*others)) {
        assert!(graph.contains_key(*name), "the binary has no crate {name}");
    }
    for (names, others) in INDEPENDENT {
        for (name, other) in names.iter().flat_map(|name| others.iter().map(move |other| (name, other))) {
            assert_eq!(path_between(&graph, name, other), None, "these crates must stay apart");
        }
    }
}

/// `--v` applies to every crate that the log's filter does not name.
#[test]
fn log_filter_names_the_dependencies_that_log() {
    let filter = include_str!("../../../generic-server/src/logging/mod.rs");
    let ours = packages();
    for (name, dependencies) in shipped_graph() {
        if dependencies.contains("tracing")
            && ours.iter().all(|package| package["name"] != *name)
            && !name.starts_with("tracing")
        {
            let target = name.replace('-', "_");
            let is_named = filter.contains(&format!("\"{target}\"")) || filter.contains(&format!("\"{target}::\""));
            assert!(is_named, "add {target} to LIBRARIES in generic-server/src/logging/mod.rs");
        }
    }
}

/// Checks that module imports are acyclic in each crate, from its top directory down.
#[test]
fn modules_form_layers() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    for package in packages() {
        // That package has only tests.
        if package["name"] != "operator-tests" {
            let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
            assert_layered(&manifest.with_file_name("src"), "crate::");
        }
    }
    assert_layered(&root.join("kube-core/src/groups"), "groups::");
}

/// Fails if a directory's modules, referenced through `prefix`, have an import cycle.
fn assert_layered(source: &Path, prefix: &str) {
    let imports = imports_in(source, prefix);
    for module in imports.keys() {
        let cycle = path_between(&imports, module, module);
        assert_eq!(cycle, None, "modules of {} import each other", source.display());
    }
}

/// Maps each top-level module to the other modules its files reference.
fn imports_in(source: &Path, prefix: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut files = Vec::new();
    collect(source, &mut files);
    let module_of = |file: &Path| -> Vec<String> {
        let inner = file.strip_prefix(source).expect("it is below").with_extension("");
        let parts = inner.iter().map(|part| part.to_string_lossy().into_owned());
        parts.filter(|part| part != "mod").collect()
    };
    let modules: BTreeSet<String> = files.iter().filter_map(|file| module_of(file).into_iter().next()).collect();
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in &files {
        let module = module_of(file);
        let [top, ..] = module.as_slice() else { continue };
        if matches!(top.as_str(), "lib" | "main") {
            continue;
        }
        let text = fs::read_to_string(file).expect("a source file");
        let code: String =
            text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join(" ");
        let to_root = [prefix.to_owned(), format!("crate::{prefix}"), "super::".repeat(module.len())];
        let named = to_root.iter().flat_map(|prefix| named_after(&code, prefix));
        let others = named.filter(|name| name != top && modules.contains(name));
        imports.entry(top.clone()).or_default().extend(others);
    }
    imports
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path()) {
        if entry.is_dir() {
            collect(&entry, files);
        } else if entry.extension().is_some_and(|extension| extension == "rs") {
            files.push(entry);
        }
    }
}

/// Returns the names that follow a path prefix: a single name, or the top-level names of a braced list.
fn named_after(code: &str, prefix: &str) -> Vec<String> {
    let mut names = Vec::new();
    for (at, _) in code.match_indices(prefix) {
        if code[..at].ends_with([':', '_']) || code[..at].ends_with(|c: char| c.is_alphanumeric()) {
            continue;
        }
        let rest = &code[at + prefix.len()..];
        let word =
            |text: &str| text.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next().map(str::to_owned);
        let Some(list) = rest.strip_prefix('{') else {
            names.extend(word(rest));
            continue;
        };
        let (mut depth, mut start) = (0, 0);
        for (i, c) in list.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => {
                    names.extend(word(&list[start..i]));
                    break;
                }
                '}' => depth -= 1,
                ',' if depth == 0 => {
                    names.extend(word(&list[start..i]));
                    start = i + 1;
                }
                _ => {}
            }
        }
    }
    names
}

/// Returns a path of at least one step through a graph, as `a -> b -> c`.
fn path_between(graph: &BTreeMap<String, BTreeSet<String>>, from: &str, to: &str) -> Option<String> {
    let mut open = vec![vec![from.to_owned()]];
    let mut seen = BTreeSet::new();
    while let Some(path) = open.pop() {
        for next in graph.get(path.last().expect("it begins with `from`")).into_iter().flatten() {
            let mut longer = path.clone();
            longer.push(next.clone());
            if next == to {
                return Some(longer.join(" -> "));
            }
            if seen.insert(next.clone()) {
                open.push(longer);
            }
        }
    }
    None
}

/// Runs a checking script in `tools`, and fails with what it reports.
fn assert_passes(script: &str, arguments: &[&str]) {
    let script = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tools")).join(script);
    let output = Command::new("python3").arg(script).args(arguments).output().expect("python3 runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn names_of_fields_exist() {
    assert_passes("check-names", &[]);
}

#[test]
fn the_counterparts_of_upstreams_rules_exist() {
    assert_passes("upstream-rules", &[]);
}
