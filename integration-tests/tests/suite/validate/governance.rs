//! CRDs, policies, webhooks and roles take effect before what they govern, wherever they are in the input.

use std::{io::ErrorKind, net::TcpListener};

use super::{check, check_files, run, widgets};

/// Returns a policy on a core resource, with further lines in its spec, and its binding with further members.
pub(super) fn policy(name: &str, resource: &str, spec: &str, binding: &str) -> String {
    format!(
        "
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: {name}}}
spec: {{policyName: {name}, validationActions: [Deny], {binding}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{name: {name}}}
spec:
  matchConstraints: {{resourceRules: [{{apiGroups: [''], apiVersions: [v1], operations: ['*'], resources: [{resource}]}}]}}
  {spec}
"
    )
}

#[test]
fn every_policy_speaks() {
    let manifests = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: a}} # error: one # error: two # error: at most 0
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: B}} # error: one # error: two # error: at most 0 # error: RFC 1123
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: limit, namespace: policy}, spec: {most: 0}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: policy}} # error: at most 0
---";
    let two = "validations: [{expression: 'false', message: one}, {expression: 'false', message: two}]";
    let limited = "paramKind: {apiVersion: example.com/v1, kind: Widget}
  validations: [{expression: params.spec.most > 0, messageExpression: '\"at most \" + string(params.spec.most)'}]";
    let reference = "paramRef: {name: limit, namespace: policy, parameterNotFoundAction: Deny}";
    let policies = policy("a", "configmaps", two, "") + &policy("b", "configmaps, namespaces", limited, reference);
    check(&format!("{manifests}{}{policies}", widgets("{most: {type: integer}}", "")), &[]);
}

#[test]
fn invalid_governors_leave_nothing_valid() {
    let manifests = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: a}} # unchecked: ValidatingAdmissionPolicy \"a\", which is invalid
---
{apiVersion: v1, kind: Secret, metadata: {name: a}}
---
{apiVersion: admissionregistration.k8s.io/v1alpha1, kind: InitializerConfiguration} # error: no such kind
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}} # error: its CustomResourceDefinition is invalid
---";
    let broken = policy("a", "configmaps", "validations: [{expression: '1 +'}] # error: compilation failed", "");
    let manifests = format!("{manifests}{}{broken}", widgets("{a: {}}", "# error: must not be empty"));
    assert_eq!(check(&manifests, &["--ignore-missing-schemas"])["notFullyChecked"], 1);
}

#[test]
fn webhooks_are_named_and_never_called() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let manifests = "
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: injector}
webhooks:
- {name: inject.example.com, clientConfig: {url: URL}, sideEffects: None, admissionReviewVersions: [v1],
   objectSelector: {matchLabels: {inject: 'yes'}},
   rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods, secrets]}]}
---
{apiVersion: v1, kind: Secret, metadata: {name: a, labels: {inject: 'yes'}}} # unchecked: inject.example.com
---
{apiVersion: v1, kind: Secret, metadata: {name: b}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: a}
spec:
  template: # unchecked: inject.example.com
    metadata: {labels: {inject: 'yes'}}
    spec: {restartPolicy: Never, containers: [{name: a, image: a}]}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: widgets, kind: Widget}
  conversion: {strategy: Webhook, webhook: {clientConfig: {url: URL}, conversionReviewVersions: [v1]}}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
  - {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}
---
{apiVersion: example.com/v2, kind: Widget, metadata: {name: b}} # unchecked: conversion webhook
---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.remote.example.com},
  spec: {group: remote.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: a, name: a}}}
---
{apiVersion: remote.example.com/v1, kind: Gadget, metadata: {name: a}} # unchecked: aggregated server
";
    let url = format!("'https://{}'", listener.local_addr().expect("an address"));
    assert_eq!(check(&manifests.replace("URL", &url), &[])["notFullyChecked"], 4);
    listener.set_nonblocking(true).expect("a socket");
    assert_eq!(listener.accept().expect_err("no call").kind(), ErrorKind::WouldBlock);
}

#[test]
fn print_shows_defaults_and_mutations() {
    let manifests = r#"
{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {password: hunter22}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: a}
spec:
  reinvocationPolicy: Never
  matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]}
  mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: 'Object{immutable: true}'}}]
---
{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: a}, spec: {policyName: a}}
"#;
    let printed = String::from_utf8(run(&[("in.yaml", manifests)], &["--print"]).stdout).expect("text");
    let secret =
        "data:\n  password: aHVudGVyMjI=\nimmutable: true\nkind: Secret\nmetadata:\n  name: a\n  namespace: default\n";
    assert!(printed.starts_with(&format!("---\napiVersion: v1\n{secret}type: Opaque\n---\n")), "{printed}");
    assert_eq!(check(&printed, &[])["valid"], 3);
}

#[test]
fn the_users_roles_must_allow_it_all() {
    let roles = "
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: ci, namespace: shop},
  roleRef: {kind: ClusterRole, name: admin}, subjects: [{kind: Group, name: 'system:serviceaccounts:ci'}]}
";
    let manifests = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: shop}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: B}} # error: cannot get # error: cannot create # error: RFC 1123
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: a, namespace: shop},
  rules: [{apiGroups: [''], resources: [nodes], verbs: [get]}]} # error: not currently held
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: a, namespace: shop},
  roleRef: {kind: ClusterRole, name: cluster-admin}, # error: not currently held
  subjects: [{kind: Group, name: 'system:authenticated'}]}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: a, namespace: shop}} # error: cannot create
";
    check_files(
        &[("in.yaml", manifests), ("roles.yaml", roles)],
        &["--with=roles.yaml", "--as=system:serviceaccount:ci:a"],
    );
}

#[test]
fn skipped_document_keeps_its_syntax_warnings() {
    let manifest = "
apiVersion: example.com/v1
kind: Widget # unchecked: no CustomResourceDefinition
metadata: {name: a}
urls: [b?c] # warning: kubectl cannot read
";
    assert_eq!(check(manifest, &["--ignore-missing-schemas"])["skipped"], 1);
}
