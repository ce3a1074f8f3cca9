//! Rendering, revisions and exports, with the real kubectl, helm and git.

use std::{net::TcpListener, process::Command};

use integration_tests::Server;

use super::tree::{Tree, job, placed, said, web};

#[test]
#[ignore = "needs kustomize"]
fn overlays_are_judged_apart() {
    let remote = TcpListener::bind("127.0.0.1:0").expect("a port");
    let tree = Tree::new(&format!(
        "
== base/kustomization.yaml
resources: [web.yaml, 'http://{}/more.yaml']
== empty/kustomization.yaml
kind: Kustomization
== broken/kustomization.yaml
resources: [gone.yaml]
== test/kustomization.yaml
resources: [../base]
== live/kustomization.yaml
{{resources: [../base], namePrefix: live-, patches: [{{path: more.yaml}}]}}
== live/more.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec: {{replicas: -1}}",
        remote.local_addr().expect("an address")
    ));
    tree.write("base/web.yaml", &web("1", "typo: 1"));
    let typo = "base/web.yaml:9 error: typo";
    tree.finds(
        "--render .",
        &[
            typo,
            typo,
            "live/more.yaml:4 error: greater than",
            "base/kustomization.yaml:null unchecked: remote source",
            "broken/kustomization.yaml:null error: gone.yaml",
        ],
    );
    assert!(remote.set_nonblocking(true).is_ok() && remote.accept().is_err());
}

#[test]
#[ignore = "needs kustomize"]
fn flux_kustomizations_form_a_cluster() {
    let tree = Tree::new(
        "
== cluster/all.yaml
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: web}
spec:
  path: ./apps
  sourceRef: {kind: GitRepository, name: flux-system}
  targetNamespace: shop
  postBuild: {substituteFrom: [{kind: ConfigMap, name: settings}]}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {ROOT: 'true'}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: baseline}}}",
    );
    tree.write("apps/web.yaml", &web("${N:=1}", "securityContext: {privileged: '${ROOT}'}"));
    tree.finds("--render --skip=Kustomization", &["apps/web.yaml:7 error: privileged"]);
    tree.finds("--render --skip=Kustomization --substitute=ROOT=false", &[]);
}

#[test]
#[ignore = "needs Helm"]
fn charts_get_their_values() {
    let tree = Tree::new(
        "
== app.yaml
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: web}
spec: {source: {path: chart, helm: {valuesObject: {size: -2}}}}
== chart/Chart.yaml
{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{name: db, version: 1.0.0, repository: '@stable'},
  {name: lib, version: 1.0.0, repository: 'file://../lib'}]}
== chart/ci/small-values.yaml
size: -1
== chart/templates/old.yaml
{{ if not (.Capabilities.APIVersions.Has `apiregistration.k8s.io/v1`) }}{{ fail `too old` }}{{ end }}
== lib/Chart.yaml
{apiVersion: v2, name: lib, version: 1.0.0, type: library}
== lib/templates/_size.tpl
{{ define `size` }}{{ .Values.size }}{{ end }}",
    );
    tree.write("chart/templates/web.yaml", &web("{{ include `size` . }}", ""));
    tree.finds(
        "--render --skip=Application",
        &[
            "chart/templates/web.yaml:5 error: -1",
            "chart/templates/web.yaml:5 error: -2",
            "chart/Chart.yaml:null unchecked: dependency db",
        ],
    );
}

#[test]
#[ignore = "needs git, kustomize"]
fn revision_is_rendered_alike() {
    let tree = Tree::new("\n== .gitignore\nout\n== out/a.yaml\n{apiVersion: v1, kind: Nothing}");
    for name in ["a", "b"] {
        tree.write(&format!("{name}/kustomization.yaml"), "resources: [job.yaml]");
        tree.write(&format!("{name}/job.yaml"), &job(name, ""));
    }
    for line in ["init", "add .", "-c user.name=a -c user.email=a@example.com commit -m a"] {
        assert_eq!(said(Command::new("git").args(line.split(' ')).current_dir(&tree.0)).0, 0);
    }
    tree.finds("--render . --against HEAD", &[]);
    tree.finds("out", &["out/a.yaml:1 error: no such kind"]);
    tree.write("b/job.yaml", &job("a", ""));
    tree.finds("--render . --against HEAD", &["b/job.yaml:1 error: immutable"]);
    tree.finds("b --against HEAD", &["b/job.yaml:1 error: immutable"]);
    assert_eq!(tree.run("validate b --against nothing").0, 2);
}

#[test]
#[ignore = "needs kubectl"]
fn export_has_parameters_but_no_secret() {
    let server = Server::start();
    for (kind, name, data) in [("ConfigMap", "open", "data: {most: '2'}"), ("Secret", "shut", "data: {most: OTk5}")] {
        let objects = format!("
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{name: {name}}}
spec:
  paramKind: {{apiVersion: v1, kind: {kind}}}
  matchConstraints: {{resourceRules: [{{apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: ['*']}}]}}
  validations: [{{expression: 'object.spec.replicas <= int(params.data.most)'}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: {name}}}
spec: {{policyName: {name}, validationActions: [Deny], paramRef: {{name: a, parameterNotFoundAction: Deny}}}}
---
{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}, {data}}}");
        server.kubectl_with(&["apply", "-f", "-"], &objects);
    }
    let tree = Tree::new(&format!(
        "\n== web.yaml\n{}\n== config\n{}",
        web("3", ""),
        server.kubectl(&["config", "view", "--flatten"])
    ));
    let output = tree
        .command("validate --export")
        .env("KUBECONFIG", "config")
        .env("HOME", tree.0.path())
        .output()
        .expect("it runs");
    let exported = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !exported.contains("OTk5"), "{output:?}");
    tree.write("cluster.yaml", &exported);
    tree.finds("web.yaml --with cluster.yaml", &["web.yaml:1 error: 'open'", "web.yaml:1 unchecked: 'shut'"]);
}

#[test]
#[ignore = "needs kubectl"]
fn export_names_what_is_forbidden() {
    let server = Server::start();
    server.kubectl(&["create", "clusterrole", "a", "--verb=list", "--resource=namespaces"]);
    server.kubectl(&["create", "clusterrolebinding", "a", "--clusterrole=a", "--user=anna"]);
    let config = server.kubectl(&["config", "view", "--flatten"]).replace("\n  user:\n", "\n  user:\n    as: anna\n");
    let tree = Tree::new(&format!("\n== config\n{config}"));
    let (status, said) = said(tree.command("validate --export").env("KUBECONFIG", "config").env("HOME", tree.0.path()));
    assert!(status == 0 && said.contains("storageclasses.storage.k8s.io, which the user may not list"), "{said}");
}

#[test]
#[ignore = "needs Helm"]
fn application_sets_are_expanded() {
    let tree = Tree::new(
        "
== set.yaml
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: all}
spec:
  generators:
  - matrix:
      generators:
      - git: {directories: [{path: 'apps/*'}, {path: apps/old, exclude: true}]}
      - list: {elements: [{web: {size: -1}}, {web: {size: 1}}]}
  - git: {files: [{path: 'apps/*/config.json'}]}
  - pullRequest: {}
  template:
    metadata: {name: '{{.path.basename}}-{{.name}}'}
    spec: {source: {path: '{{ .path.path }}', helm: {values: 'size: {{.web.size}}'}}}
== apps/web/config.json
{\"web\": {\"size\": -2}}",
    );
    for name in ["web", "old"] {
        tree.write(&format!("apps/{name}/Chart.yaml"), "{apiVersion: v2, name: a, version: 1.0.0}");
        tree.write(&format!("apps/{name}/templates/a.yaml"), &web("{{ .Values.size }}", ""));
    }
    tree.finds(
        "--render",
        &[
            "apps/web/templates/a.yaml:5 error: -1",
            "apps/web/templates/a.yaml:5 error: -2",
            "set.yaml:4 unchecked: pullRequest generator",
            "set.yaml:2 unchecked: no CustomResourceDefinition",
        ],
    );
}

#[test]
#[ignore = "needs kustomize"]
fn first_kustomization_gets_its_own_patch() {
    let tree = Tree::new("
== new/cluster/sync.yaml
{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: a}, spec: {path: cluster}}
== new/cluster/kustomization.yaml
resources: [sync.yaml, web.yaml]
patches: [{target: {kind: Kustomization}, patch: '[{\"op\": \"add\", \"path\": \"/spec/postBuild\", \"value\": {\"substitute\": {\"SIZE\": \"-1\"}}}]'}]");
    tree.write("new/cluster/web.yaml", &placed(&web("${SIZE}", "")));
    tree.finds("--render new --skip=Kustomization", &["new/cluster/web.yaml:5 error: -1"]);
    // Flux does not know Helm's hooks.
    tree.write("old.yaml", &placed(&job("a", "helm.sh/hook: pre-upgrade")));
    tree.write("new/cluster/web.yaml", &placed(&job("b", "helm.sh/hook: pre-upgrade")));
    tree.finds("--render new --skip=Kustomization --against old.yaml", &["new/cluster/web.yaml:1 error: immutable"]);
}

#[test]
#[ignore = "needs kustomize"]
fn what_cannot_be_built_is_no_error() {
    let tree = Tree::new(
        "
== scaffold/kustomization.yaml
namespace: {{ .name }}-system
== extra/kustomization.yaml
{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, resources: [web.yaml]}",
    );
    tree.write("extra/web.yaml", &web("-1", "typo: 1"));
    tree.finds(
        "--render",
        &[
            "scaffold/kustomization.yaml:null unchecked: a template",
            "extra/web.yaml:5 unchecked: may change",
            "extra/web.yaml:9 error: typo",
        ],
    );
}
