//! A renderer's failure is excused by what its input lacks, whatever the renderer says.

use super::tree::{Tree, job, web};

const CHART: &str = "\n== Chart.yaml\n{apiVersion: v2, name: a, version: 1.0.0}";

#[test]
#[ignore = "needs Helm"]
fn charts_may_demand_values() {
    let tree = Tree::new(CHART);
    for (template, severity) in [
        ("a: {{ required `parse error` .Values.a | b64enc }}", "unchecked"),
        ("{{ fail `no such file` }}", "unchecked"),
        ("{{ include `execution error` . }}", "error"),
        ("a: [{{ required `a` 1 }}", "error"),
        ("{{ fail `a` }}{{ end }}", "error"),
    ] {
        tree.write("templates/a.yaml", template);
        tree.finds("--render", &[&format!("Chart.yaml:null {severity}: cannot be rendered")]);
    }
}

#[test]
#[ignore = "needs Helm"]
fn environments_may_only_lack_values() {
    let tree = Tree::new(CHART);
    tree.write("values.schema.json", r#"{"properties": {"a": {"type": "object", "required": ["b"]}}}"#);
    tree.write("values-live.yaml", "a: {c: 1}");
    tree.write("values-test.yaml", "a: 1");
    tree.finds("--render", &["values-live.yaml:null unchecked: further", "values-test.yaml:null error: object"]);
}

#[test]
#[ignore = "needs Helm"]
fn dependencies_excuse_no_syntax_error() {
    let tree = Tree::new(&CHART.replace('}', ", dependencies: [{name: db, version: 1.0.0, repository: '@a'}]}"));
    tree.write("values.yaml", "db: {a: b}");
    for (template, expected) in [
        ("{{ include `parse error` . }}", "Chart.yaml:null unchecked: without what"),
        ("{{ end }}", "Chart.yaml:null error: end"),
        (&job("'{{ .Values.db.image }}'", ""), "templates/a.yaml:null unchecked: Required"),
        (&job("'{{ .Values.image }}'", ""), "templates/a.yaml:null error: Required"),
    ] {
        tree.write("templates/a.yaml", template);
        tree.finds("--render", &["Chart.yaml:null unchecked: dependency db", expected]);
    }
}

#[test]
#[ignore = "needs kustomize"]
fn remote_bases_excuse_only_targets() {
    let patch = "patches: [{patch: '{apiVersion: v1, kind: Pod, metadata: {name: a}}'}]";
    let tree = Tree::new(&format!("\n== base/web.yaml\n{}", web("1", "")));
    for (base, overlay, severity) in [
        ("", patch, "unchecked"),
        ("", "configMapGenerator: [{name: a, behavior: merge}]", "unchecked"),
        (patch, "", "error"),
        ("", "is missing: a", "error"),
        ("", "patches: [{pacth: a}]", "error"),
    ] {
        tree.write("base/kustomization.yaml", &format!("resources: [web.yaml]\n{base}"));
        tree.write("a/kustomization.yaml", &format!("resources: [../base, 'https://example.invalid/a']\n{overlay}"));
        let failure = format!("a/kustomization.yaml:null {severity}: cannot be rendered");
        tree.finds("--render", &["a/kustomization.yaml:null unchecked: remote source", &failure]);
    }
}

#[test]
#[ignore = "needs kustomize"]
fn unused_patch_may_have_removed_api() {
    let tree = Tree::new("\n== a.yaml\n{apiVersion: extensions/v1beta1, kind: Ingress, metadata: {name: a}}");
    tree.finds("--render", &["a.yaml:1 error: removed"]);
    tree.write("kustomization.yaml", "kind: Kustomization");
    tree.finds("--render", &["a.yaml:1 unchecked: no kustomization uses"]);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs Helm"]
fn memory_limit_has_no_excuse() {
    let tree = Tree::new(CHART);
    tree.write("templates/a.yaml", "# {{ repeat 4300000000 `a` | len }}");
    tree.finds("--render", &["Chart.yaml:null error: out of memory"]);
}

#[test]
#[ignore = "needs kustomize"]
fn deleted_objects_do_not_collide() {
    let tree = Tree::new("\n== kustomization.yaml\nresources: [a.yaml, base]");
    let namespace = |name: &str| format!("apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}");
    let patches =
        ["a", "remote"].map(|name| format!("{{patch: '{{$patch: delete, {}}}'}}", namespace(name))).join(", ");
    tree.write("base/kustomization.yaml", &format!("resources: [a.yaml, 'https://a.invalid/b']\npatches: [{patches}]"));
    for file in ["a.yaml", "base/a.yaml"] {
        tree.write(file, &format!("{{{}}}", namespace("a")));
    }
    let (status, said) = tree.run("validate --render");
    assert!(status == 0 && said.contains("without what was left out"), "{said}");
}

#[test]
#[ignore = "needs kustomize"]
fn variables_of_a_complete_base_are_no_error() {
    let tree = Tree::new(
        "
== kustomization.yaml
resources: [base, 'https://a.invalid/b']
replicas: [{name: remote, count: 2}]
== base/kustomization.yaml
resources: [a.yaml]
vars: [{name: A, objref: {apiVersion: v1, kind: ConfigMap, name: a}}]
== base/a.yaml
{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}",
    );
    let (status, said) = tree.run("validate --render");
    assert!(status == 0 && said.contains("without what was left out"), "{said}");
}
