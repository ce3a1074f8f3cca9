//! Which files are read.

use std::{fs, os::unix::fs::symlink, path::Path};

use super::*;

const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n";

fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

/// Returns the documents' files with their verdicts, and then the skipped files.
fn visit(root: &Path, paths: &[&str], ignored: &[String]) -> Vec<String> {
    let mut reader = Reader::new(ignored).unwrap();
    let counted = reader.count(&paths.iter().map(|path| root.join(path)).collect::<Vec<_>>()).unwrap();
    let input = reader.load(counted);
    let short = |name: &str| Path::new(name).strip_prefix(root).unwrap().display().to_string();
    let line = |outcome: Outcome| format!("{} {:?}", short(reader.name(outcome.origin)), outcome.verdict);
    let skipped = reader.skipped().iter().map(|(name, reason)| format!("{} {reason:?}", short(name)));
    judged(input, &[]).into_iter().map(line).chain(skipped).collect()
}

#[test]
fn only_clear_non_manifests_are_skipped() {
    for (name, text, expected) in [
        ("a.YML", POD, "Valid"),
        ("a.txt", POD, "NotManifest"),
        ("a.yaml", "", "NotManifest"),
        ("a.yaml", "services: {}", "NotManifest"),
        ("a.yaml", "kind: Deployment\nreplicas: 1", "NotManifest"),
        ("a.yaml", "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster", "NotManifest"),
        ("a.yaml", "apiVersion: v1\nmetadata: {name: a}", "Invalid"),
        ("a.yaml", "metadata: {name: a}\nspec: {}", "Invalid"),
        ("a.yaml", "apiversion: v1\nKind: Pod", "Invalid"),
        ("a.yaml", "a: [", "Invalid"),
        ("a.yaml", " apiVersion: v1\nkind: Pod\nmetadata: {name: a}", "Invalid"),
        ("a.yaml", "# a\n   kind: Pod\n  \"apiVersion\": v1", "Invalid"),
        ("a.yaml", "A pod\n# for tests\napiVersion: v1\nkind: Pod", "Invalid"),
        ("a.yaml", "a: 1\n...\n{apiVersion: v1, kind: Pod}", "Invalid"),
        ("a.yaml", " apiVersion: v1\n kind: List\n items: []\nmetadata: {}", "Invalid"),
        ("a.yaml", " version: 3\nservices: {}", "NotManifest"),
        ("values.yaml", " a: 1\nextra:\n- apiVersion: v1\n  kind: Pod\n  metadata: {}", "NotManifest"),
        ("values-map.yaml", " apiVersion: v1\nkind: ConfigMap\nmetadata: {}", "Invalid"),
        ("a.yaml", "a: {{ .b }}", "Invalid"),
        ("a.json", r#"[{"apiVersion": "v1", "kind": "Pod"}]"#, "Invalid"),
        ("Chart.yaml", "apiVersion: v2\nname: a", "NotManifest"),
        ("kustomization.yaml", "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization", "NotManifest"),
        (
            "kustomization.yaml",
            "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {}",
            "Valid",
        ),
        ("tsconfig.json", "{\"a\": 1 /* \"b\": */}", "NotManifest"),
        ("values.yaml", "kind: Deployment\nspec: {}", "NotManifest"),
        ("values-map.yaml", "apiVersion: v1\nmetadata: {name: a}\ndata: {}", "Invalid"),
        ("values-map.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: [", "Invalid"),
    ] {
        let root = tree(&[(name, text)]);
        assert_eq!(visit(root.path(), &[""], &[]), [format!("{name} {expected}")], "{text}");
    }
}

#[test]
fn each_file_is_read_once() {
    let root =
        tree(&[("b/x.yaml", POD), ("a.yaml", POD), (".git/a.yaml", POD), ("c/d.yaml", POD), ("values.yaml", "a: 1")]);
    let root = root.path();
    symlink(root, root.join("b/loop")).unwrap();
    symlink("a.yaml", root.join("link.yaml")).unwrap();
    symlink("nowhere", root.join("gone.yaml")).unwrap();
    assert_eq!(
        visit(root, &["", "a.yaml", "b", "values.yaml"], &["/c/".to_owned()]),
        ["a.yaml Valid", "b/x.yaml Valid", "gone.yaml Invalid", "values.yaml Invalid", "c Ignored"]
    );
    assert_eq!(visit(root, &[".git"], &[]), [".git/a.yaml Valid"]);
    assert!(matches!(Reader::default().count(&[root.join("none")]), Err(InputError::Path(..))));
}

#[test]
fn templates_alone_are_no_input() {
    let root = tree(&[("Chart.yaml", "name: a"), ("templates/a.yaml", "kind: {{ .kind }}")]);
    assert_eq!(visit(root.path(), &["templates"], &[]), ["templates/a.yaml HelmTemplate"]);
    assert_eq!(visit(root.path(), &["templates/a.yaml"], &[]), ["templates/a.yaml Invalid"]);
    let error = Reader::default().read_some(&[root.path().into()]).err().unwrap().to_string();
    assert!(error.contains("(files skipped: 2); for a chart, use --render, or pipe"), "{error}");
}
