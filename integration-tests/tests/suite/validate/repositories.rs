//! What GitOps repositories hold, as far as no other program is needed.

use std::fs::File;

use integration_tests::isolated;

use super::{
    tree::{Tree, job, placed, said, web},
    widgets,
};

const ADMISSION: &str = "apiVersion: admissionregistration.k8s.io/v1";

#[test]
fn patches_are_skipped_and_duplicates_judged() {
    let tree = Tree::new(
        "
== a/kustomization.yaml
{resources: [web.yaml], patches: [{path: more.yaml}]}
== a/more.yaml
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 3}}",
    );
    tree.write("a/web.yaml", &web("1", ""));
    tree.write("b/web.yaml", &web("-1", ""));
    tree.finds(".", &["b/web.yaml:3 warning: duplicate object", "b/web.yaml:5 error: greater than"]);
    let (status, said) = said(tree.command("validate --render a").env("PATH", ""));
    assert!(status == 0 && said.contains("PATH has no kustomize") && said.contains("0 valid"), "{said}");
}

#[test]
fn only_unknown_values_are_excused() {
    let tree = Tree::new(
        "
== secret.yaml
apiVersion: v1
kind: Secret
metadata: {name: Login}
type: kubernetes.io/dockerconfigjson
stringData: {.dockerconfigjson: 'ENC[AES256_GCM,data:AA]'}
data: {a: 'ENC[AES256_GCM,data:AA]'}
sops: {mac: a}",
    );
    tree.finds("secret.yaml", &["secret.yaml:1 unchecked: SOPS", "secret.yaml:3 error: RFC 1123"]);
    tree.write("web.yaml", &web("${N:=${M:=-1}}", "ports: [{containerPort: '${PORT}'}], args: ['$${SHELL}']"));
    tree.finds("web.yaml --substitute=N=2", &["web.yaml:1 unchecked: with ${PORT} were"]);
    tree.finds("web.yaml --substitute=PORT=80", &["web.yaml:5 error: greater than"]);
}

#[test]
fn recreated_jobs_may_change() {
    let immutable = &["new.yaml:1 error: immutable"][..];
    for (marks, expected) in [
        ("", immutable),
        ("helm.sh/hook: pre-upgrade", &[]),
        ("helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: hook-failed", immutable),
        ("argocd.argoproj.io/hook: PreSync", &[]),
        ("kustomize.toolkit.fluxcd.io/force: enabled", &[]),
    ] {
        Tree::new(&format!("\n== old.yaml\n{}\n== new.yaml\n{}", job("a", marks), job("b", marks)))
            .finds("new.yaml --against old.yaml", expected);
    }
}

#[test]
fn server_side_apply_keeps_defaults() {
    let tree =
        Tree::new(&format!("\n== old.yaml\n{0}\n== new.yaml\n{0}\n  strategy: {{type: Recreate}}", web("1", "")));
    tree.finds("new.yaml --against old.yaml", &[]);
    tree.finds("new.yaml --against old.yaml --apply-mode=helm3", &[]);
    tree.finds("new.yaml --against old.yaml --apply-mode=server-side", &["new.yaml:10 error: may not be specified"]);
}

#[test]
fn webhook_may_add_what_is_missing() {
    let tree = Tree::new(&format!("
== with/hook.yaml
{ADMISSION}
kind: MutatingWebhookConfiguration
metadata: {{name: a}}
webhooks:
- {{name: a.example.com, admissionReviewVersions: [v1], sideEffects: None, clientConfig: {{service: {{name: a, namespace: a}}}},
   rules: [{{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [widgets]}}]}}
== a.yaml
{{apiVersion: example.com/v1, kind: Widget, metadata: {{name: a}}, spec: {{b: 1}}}}"));
    tree.write("with/crd.yaml", &widgets("{a: {type: string}}, required: [a]", ""));
    tree.finds(
        "a.yaml --with with",
        &["a.yaml:1 unchecked: not called", "a.yaml:1 unchecked: Required", "a.yaml:1 error: spec.b"],
    );
}

#[test]
fn exported_usage_may_be_the_workloads_own() {
    let tree = Tree::new("
== quota.yaml
{apiVersion: v1, kind: ResourceQuota, metadata: {name: a, uid: a}, spec: {hard: {pods: '4'}}, status: {used: {pods: '3'}}}");
    for (replicas, expected) in [("4", "web.yaml:7 unchecked: its own"), ("5", "web.yaml:7 error: exceeded quota")] {
        tree.write("web.yaml", &web(replicas, ""));
        tree.finds("web.yaml --with quota.yaml", &[expected]);
    }
}

#[test]
fn policies_see_what_controllers_add() {
    let policy = |kind: &str, reference: &str| {
        format!(
            "
{ADMISSION}
kind: ValidatingAdmissionPolicy
metadata: {{name: a}}
spec:
  matchConstraints: {{resourceRules: [{{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}}]}}
  validations: [{{expression: '!has(object.spec.hostname)'}}]
  {kind}
---
{ADMISSION}
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: a}}
spec: {{policyName: a, validationActions: [Deny], {reference}}}"
        )
    };
    let indexed = job("a", "").replace("{template", "{completionMode: Indexed, completions: 2, template");
    let tree = Tree::new(&format!("\n== a.yaml\n{indexed}\n== policy.yaml{}", policy("", "")));
    tree.finds("a.yaml --with policy.yaml", &["a.yaml:1 error: hostname"]);
    tree.write(
        "policy.yaml",
        &policy("paramKind: {apiVersion: v1, kind: ConfigMap}", "paramRef: {name: a, parameterNotFoundAction: Deny}"),
    );
    tree.finds("a.yaml --with policy.yaml", &["a.yaml:1 unchecked: unless the cluster has the parameter"]);
}

#[test]
fn settings_hold_flags_and_exceptions() {
    let tree = Tree::new(
        "
== .kube-apiserver-validate.yaml
flags: {strict: false, skip: [Secret]}
units: [{path: a}]
exceptions:
- {group: apps, kind: Deployment, name: web, rule: validation, reason: known}
- {group: '', kind: Deployment, reason: stale}",
    );
    for name in ["a/web.yaml", "b/web.yaml"] {
        tree.write(name, &web("-1", "typo: 1"));
    }
    let notes = tree.finds(".", &["a/web.yaml:9 warning: typo"])["notes"].to_string();
    assert!(notes.contains("nothing: stale") && notes.contains("--skip Secret") && !notes.contains("known"), "{notes}");
    tree.finds(". --strict", &["a/web.yaml:9 error: typo"]);
    for (text, words) in
        [("exceptions: [{kind: Pod}]", "reason"), ("flags: {strikt: true}", "--strict"), ("unit: []", "unknown field")]
    {
        tree.write(".kube-apiserver-validate.yaml", text);
        let (status, said) = tree.run("validate .");
        assert!(status == 2 && said.contains(words), "{said}");
    }
}

#[test]
fn printed_objects_repeat() {
    let tree = Tree::new(
        "
== a.yaml
{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {type: NodePort, ports: [{port: 1}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: a}]}}",
    );
    tree.write("job.yaml", &job("a", ""));
    assert_eq!(tree.run("validate --print ."), (0, tree.run("validate --print .").1));
}

#[test]
fn reports_suit_their_readers() {
    let tree = Tree::new(
        "\n== out.txt\n# Source: shop/templates/a.yaml\n{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, '{0}': 1}",
    );
    tree.write("charts/shop/templates/a.yaml", "");
    let piped = |line| said(tree.command(line).stdin(File::open(tree.0.path().join("out.txt")).expect("a file"))).1;
    assert!(piped("validate -o github").starts_with("::error file=charts/shop/templates/a.yaml,title"));
    assert!(piped("validate -o sarif").contains("{{0}}"));
    assert!(piped("validate -o junit").contains(r#"validate" tests="1" failures="1" errors="0">"#));
    assert!(piped("validate -n 8").contains("not a number of workers"));
}

#[test]
fn link_behaves_as_kubeconform() {
    let tree = Tree::new(&format!("\n== a.yaml\n{0}\n---\n{0}", web("1", "typo: 1")));
    tree.write("variable.yaml", &web("'${COUNT}'", ""));
    tree.write(
        "encrypted.yaml",
        "{apiVersion: v1, kind: Secret, metadata: {name: a}, data: {a: 'ENC[b]'}, sops: {mac: c}}",
    );
    tree.write("cut.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}\n...\ndata: 1");
    tree.write("class.yaml", "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {priorityClassName: a, containers: [{name: a, image: a}]}}");
    tree.write("newest.yaml", "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {podNetwork: Default, containers: [{name: a, image: a}]}}");
    let link = tree.0.path().join("kubeconform");
    std::os::unix::fs::symlink(integration_tests::binary(), &link).expect("a link");
    for (line, status, words) in [
        (
            "-n 8 -summary a.yaml",
            0,
            "Summary: 2 resources found in 1 file - Valid: 2, Invalid: 0, Errors: 0, Skipped: 0\n",
        ),
        ("-summary variable.yaml encrypted.yaml cut.yaml", 0, "Valid: 0, Invalid: 0, Errors: 0, Skipped: 3\n"),
        ("-summary class.yaml", 0, "Valid: 1, "),
        ("-n=8 -strict a.yaml", 1, "a.yaml - Deployment web is invalid: "),
        ("-strict -output json a.yaml", 1, r#""path": "/spec/template/spec/containers/0/typo""#),
        ("-kubernetes-version 1.20.0 -output tap a.yaml", 0, "ok 2 - a.yaml (apps/v1/Deployment//web)\n1..2\n"),
        ("-strict -summary newest.yaml", 0, "Valid: 1, "),
        ("-strict -kubernetes-version 1.37.0 newest.yaml", 1, r#"unknown field "spec.podNetwork""#),
        ("b.yaml", 1, "b.yaml - failed validation: lstat b.yaml: no such file or directory\n"),
        ("-xyz", 1, "flag provided but not defined: -xyz\nUsage: "),
    ] {
        let said = said(isolated(&link).args(line.split(' ')).current_dir(&tree.0));
        assert!(said.0 == status && said.1.contains(words), "{line}: {said:?}");
    }
}

#[test]
fn generated_artifacts_are_followed() {
    let tree = Tree::new(
        "
== k8s/cluster/all.yaml
apiVersion: source.extensions.fluxcd.io/v1beta1
kind: ArtifactGenerator
metadata: {name: all}
spec: {artifacts: [{name: apps, copy: [{from: '@repo/apps/**', to: '@artifact/'}]}]}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: web}
spec: {path: ./web, sourceRef: {kind: ExternalArtifact, name: apps}, postBuild: {substitute: {SIZE: '-1'}}}",
    );
    tree.write("k8s/apps/web/a.yaml", &placed(&web("${SIZE}", "")));
    tree.finds("--render --skip=Kustomization,ArtifactGenerator", &["k8s/apps/web/a.yaml:5 error: -1"]);
    let all = std::fs::read_to_string(tree.0.path().join("k8s/cluster/all.yaml")).expect("the file");
    tree.write("k8s/cluster/all.yaml", &all.replace(", postBuild: {substitute: {SIZE: '-1'}}", ""));
    tree.finds("--render --skip=Kustomization,ArtifactGenerator", &["k8s/apps/web/a.yaml:5 error: cannot unmarshal"]);
    tree.write("hook.yaml", "{apiVersion: kyverno.io/v1, kind: Policy, metadata: {name: a}, spec: {add: postBuild}}");
    tree.finds("--render --skip=Kustomization,ArtifactGenerator,Policy", &["k8s/apps/web/a.yaml:1 unchecked: ${SIZE}"]);
}

#[test]
fn gates_come_from_the_servers_configuration() {
    const RENDER: &str = "--render --kubernetes-version=1.36"; // later releases have the gate on
    let tree = Tree::new(
        "
== a.yaml
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {minReplicas: 0, maxReplicas: 1,
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a},
  metrics: [{type: External, external: {metric: {name: a}, target: {type: Value, value: '1'}}}]}}",
    );
    let refused = &["a.yaml:1 error: HPAScaleToZero"][..];
    for (text, expected) in [
        ("apiServer: {}\nkubelet:\n  feature-gates: GATES", refused),
        ("apiServer:\n  # feature-gates: GATES", refused),
        ("cluster:\n  apiServer:\n    extraArgs:\n      feature-gates: GATES", &[]),
        ("kind: KubeAPIServerConfig\nextraArgs:\n  feature-gates: GATES", &[]),
        ("apiServer:\n  extraArgs:\n  - name: feature-gates\n    value: 'GATES'", &[]),
        ("kube-apiserver-arg:\n- feature-gates=GATES", &[]),
    ] {
        tree.write("nodes/control.yaml.j2", &text.replace("GATES", "HPAScaleToZero=true,Gone=true"));
        assert_eq!(tree.finds(RENDER, expected)["notes"].to_string().contains("control.yaml.j2"), expected.is_empty());
    }
    tree.finds(&format!("{RENDER} --feature-gates="), refused);
}

#[test]
fn operator_begins_cluster_without_other_branches() {
    let tree = Tree::new("
== fleet/flux.yaml
{apiVersion: fluxcd.controlplane.io/v1, kind: FluxInstance, metadata: {name: a}, spec: {sync: {path: live}}}
== fleet/live/a/team.yaml
{apiVersion: kustomize.toolkit.fluxcd.io/v1, kind: Kustomization, metadata: {name: a}, spec: {sourceRef: {kind: GitRepository, name: a}}}
---
{apiVersion: source.toolkit.fluxcd.io/v1, kind: GitRepository, metadata: {name: a}, spec: {url: a/fleet, ref: {branch: team}}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: a, namespace: default}, spec: {hard: {pods: '1'}}}");
    tree.write("fleet/live/b/web.yaml", &placed(&web("2", "")));
    tree.finds(
        "--render fleet --skip=FluxInstance,GitRepository",
        &[
            "fleet/live/b/web.yaml:7 error: exceeded quota",
            "fleet/live/a/team.yaml:1 unchecked: not in this repository",
            "fleet/live/a/team.yaml:1 unchecked: no CustomResourceDefinition",
        ],
    );
}
