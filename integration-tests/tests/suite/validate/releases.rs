//! HelmReleases and charts of the tree, with the real helm and kustomize.

use super::{
    tree::{Tree, job, placed, web},
    widgets,
};

pub(super) const RENDER: &str = "--render --schema-location=.schemas/any.json";

/// Returns a tree with a chart, which is hidden so that only releases lead to it.
pub(super) fn shop() -> Tree {
    let tree = Tree::new(
        "
== .schemas/any.json
{\"type\": \"object\", \"x-kubernetes-preserve-unknown-fields\": true}
== .web/Chart.yaml
{apiVersion: v2, name: web, version: 1.0.0}
== .web/values.yaml
{web: {size: 1, policy: Always}}
== .web/small.yaml
{web: {size: -9}}",
    );
    tree.write(
        ".web/templates/web.yaml",
        &web("{{ .Values.web.size }}", "imagePullPolicy: '{{ .Values.web.policy }}'"),
    );
    tree
}

pub(super) fn object(version: &str, kind: &str, body: &str) -> String {
    format!("{{apiVersion: {version}, kind: {kind}, metadata: {{name: web, namespace: shop}}, {body}}}")
}

pub(super) fn release(spec: &str) -> String {
    object("helm.toolkit.fluxcd.io/v2", "HelmRelease", &format!("spec: {{{spec}}}"))
}

pub(super) fn local(spec: &str) -> String {
    release(&format!("chart: {{spec: {{chart: .web, sourceRef: {{kind: GitRepository, name: flux-system}}}}}}, {spec}"))
}

#[test]
#[ignore = "needs Helm"]
fn values_merge_in_fluxs_order() {
    let tree = shop();
    let data = "data: {values.yaml: 'web: {size: -1}', later: 'web: {size: -2}', size: '-4'}";
    tree.write("values.yml", &object("v1", "ConfigMap", data));
    for (second, inline, expected) in [
        ("valuesKey: gone, optional: true", "policy: Never", ".web/templates/web.yaml:5 error: -1"),
        ("valuesKey: later", "", ".web/templates/web.yaml:5 error: -2"),
        ("valuesKey: later", "size: -3", ".web/templates/web.yaml:5 error: -3"),
        ("valuesKey: size, targetPath: web.size", "size: -3", ".web/templates/web.yaml:5 error: -4"),
        ("valuesKey: gone", "", "a.yaml:1 error: does not exist"),
        ("valuesKey: size", "", "a.yaml:1 error: not a mapping"),
    ] {
        let from = format!("[{{kind: ConfigMap, name: web}}, {{kind: ConfigMap, name: web, {second}}}]");
        tree.write("a.yaml", &local(&format!("valuesFrom: {from}, values: {{web: {{{inline}}}}}")));
        tree.finds(RENDER, &[expected]);
    }
    tree.write("a.yaml", &local("").replace("chart: .web", "chart: .web, valuesFiles: [.web/small.yaml]"));
    tree.finds(RENDER, &[".web/templates/web.yaml:5 error: -9"]);
}

#[test]
#[ignore = "needs Helm"]
fn release_has_fluxs_name_and_labels() {
    let tree = shop();
    tree.write(".web/templates/a.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: '{{ .Release.Name }}'}}");
    tree.write(".web/templates/test.yaml", &job("''", "helm.sh/hook: test"));
    tree.write("a.yaml", &local("targetNamespace: live, commonMetadata: {labels: {team: red}}"));
    let (status, said) = tree.run(&format!("validate {RENDER} --print --skip=HelmRelease"));
    for words in ["name: live-web", "namespace: live", "team: red", "helm.toolkit.fluxcd.io/namespace: shop"] {
        assert!(status == 0 && said.contains(words), "{words}: {said}");
    }
    tree.write("a.yaml", &local("test: {enable: true}"));
    tree.finds(RENDER, &[".web/templates/test.yaml:null error: Required"]);
    tree.write("a.yaml", &local("releaseName: --help"));
    tree.finds(RENDER, &["a.yaml:1 error: release name"]);
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn post_renderers_apply_in_order() {
    let tree = shop();
    let step = |op: &str, size: i32| {
        let patch = format!(r#"[{{"op": "{op}", "path": "/spec/replicas", "value": {size}}}]"#);
        format!("{{kustomize: {{patches: [{{target: {{kind: Deployment}}, path: ignored.yaml, patch: '{patch}'}}]}}}}")
    };
    for (last, expected) in [
        (step("replace", 2), &[][..]),
        (step("replace", -2), &[".web/templates/web.yaml:5 error: -2"]),
        (step("test", 5), &["a.yaml:1 error: cannot be rendered"]),
    ] {
        tree.write("a.yaml", &local(&format!("postRenderers: [{}, {last}]", step("replace", -1))));
        tree.finds(RENDER, expected);
    }
}

#[test]
#[ignore = "needs Helm"]
fn secret_values_never_reach_helm() {
    let tree = shop();
    let data = "stringData: {values.yaml: 'web: {size: 86420, policy: hunter2}', word: hunter2}";
    tree.write("secret.yaml", &object("v1", "Secret", data));
    let from = "[{kind: Secret, name: web}, {kind: Secret, name: web, valuesKey: word, targetPath: word}]";
    tree.write("a.yaml", &local(&format!("valuesFrom: {from}")));
    for template in [
        "{{ fail (toYaml .Values | upper) }}",
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: '{{ .Values.word | upper }}-{{ .Values.web.size }}'}}",
    ] {
        tree.write(".web/templates/a.yaml", template);
        let (status, said) = tree.run(&format!("validate {RENDER} --verbose"));
        assert!(status == 0 && said.contains("not fully checked"), "{said}");
        assert!(said.contains("UNKNOWN--VALUE"), "Helm did not get a stand-in: {said}");
        assert!(!said.to_lowercase().contains("hunter") && !said.contains("86420"), "{said}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn missing_values_excuse_only_gaps() {
    let tree = shop();
    tree.write(".web/templates/web.yaml", &web("-1", "env: [{name: '{{ .Values.name }}'}]"));
    tree.write("a.yaml", &local("valuesFrom: [{kind: Secret, name: web}]"));
    tree.finds(
        RENDER,
        &[
            "a.yaml:1 unchecked: without the Secret",
            ".web/templates/web.yaml:1 unchecked: the Secret",
            ".web/templates/web.yaml:5 error: -1",
            ".web/templates/web.yaml:null unchecked: Required",
        ],
    );
}

#[test]
#[ignore = "needs Helm"]
fn capabilities_have_known_crds() {
    let tree = shop();
    let (wrong, crd) =
        (object("example.com/v1", "Widget", "spec: {size: large}"), widgets("{size: {type: integer}}", ""));
    let guarded = "{{ if not (.Capabilities.APIVersions.Has `example.com/v1/Widget`) }}{{ fail `no CRD` }}{{ end }}";
    tree.write(".web/templates/a.yaml", &format!("{guarded}\n{wrong}"));
    tree.write("a.yaml", &local(""));
    tree.finds(RENDER, &["a.yaml:null unchecked: as if the cluster had"]);
    tree.write(".operator/crds/a.yaml", &crd);
    let refused = [".web/templates/a.yaml:2 error: integer"];
    tree.finds(&format!("{RENDER} --with=.operator/crds"), &refused);
    tree.write(".operator/Chart.yaml", "{apiVersion: v2, name: operator, version: 1.0.0}");
    tree.write("b.yaml", &local("").replace("web", "operator"));
    tree.finds(RENDER, &refused);
}

#[test]
#[ignore = "needs Helm"]
fn failure_keeps_its_cause() {
    let tree = shop();
    tree.write("a.yaml", &local(""));
    tree.write(".web/templates/secret.yaml", "a: {{ .Values.secret.path }}");
    tree.finds(RENDER, &["a.yaml:1 error: nil pointer"]);
}

#[test]
#[ignore = "needs Helm"]
fn repeated_label_leaves_no_gap() {
    let tree = shop();
    tree.write("a.yaml", &local(""));
    tree.write(
        ".web/templates/a.yaml",
        "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {a: b, a: b}}}",
    );
    tree.finds(RENDER, &[".web/templates/a.yaml:1 warning: duplicate"]);
}

#[test]
#[ignore = "needs Helm"]
fn hooks_may_share_a_name() {
    let duplicate = &["a.yaml:3 error: duplicate object"][..];
    for (first, second, expected) in [
        ("helm.sh/hook: pre-install", "helm.sh/hook: post-install", &[][..]),
        ("argocd.argoproj.io/hook: PreSync", "argocd.argoproj.io/hook: PostSync", &[]),
        ("helm.sh/hook: pre-install", "helm.sh/hook: post-install, helm.sh/hook-delete-policy: hook-failed", duplicate),
        ("helm.sh/hook: pre-install", "", duplicate),
    ] {
        Tree::new(&format!("\n== a.yaml\n{}\n---\n{}", job("a", first), job("b", second))).finds("a.yaml", expected);
    }
}

#[test]
#[ignore = "needs Helm, kustomize"]
fn only_a_flag_assumes_post_build() {
    let tree = shop();
    let spec = "spec: {path: apps, sourceRef: {kind: GitRepository, name: flux-system}}";
    tree.write("cluster/a.yaml", &object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", spec));
    tree.write("apps/a.yaml", &local("").replace("name: web", "name: kustomize-mutating-webhook"));
    tree.write("apps/b.yaml", &placed(&web("${SIZE}", "")));
    tree.finds(RENDER, &["apps/b.yaml:5 error: cannot unmarshal"]);
    tree.finds(&format!("{RENDER} --assume-post-build"), &["apps/b.yaml:1 unchecked: ${SIZE}"]);
}
