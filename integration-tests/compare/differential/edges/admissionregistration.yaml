# An object with changes is stored, so its rules must match no resource.
anchors:
- &rule {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [nones]}
- &match {resourceRules: [*rule]}
- &hook {name: a.example.com, admissionReviewVersions: [v1], sideEffects: None, clientConfig: {url: "https://a.invalid"}}
- &holds {expression: "true"}
- &policy {matchConstraints: *match, validations: [*holds]}
- &mutation {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}
- &mutating {matchConstraints: *match, reinvocationPolicy: Never}
- &hooks
  - webhooks: [{<<: *hook, rules: [{apiGroups: ["*", a], apiVersions: ["*", ""], operations: ["*", A], resources: ["*/*", a, ""], scope: A}]}]
  - webhooks: [{<<: *hook, rules: [{<<: *rule, resources: ["*", a, a/*, a/b, "*/c", d/c]}]}]
  - webhooks: [{<<: *hook, admissionReviewVersions: [], sideEffects: null, timeoutSeconds: 31}, {<<: *hook, admissionReviewVersions: [a, a, A], sideEffects: Some}]
  - webhooks: [{<<: *hook, clientConfig: {url: "http://a:b@a.invalid/a?b#c", caBundle: YQ==}}]
  - webhooks: [{<<: *hook, clientConfig: {service: {path: "a//B/", port: 0}}}]
  - webhooks: [{<<: *hook, matchConditions: [{}, {name: a, expression: "1"}, {name: a, expression: params.a}, {name: "a b", expression: variables.a}]}]
  - webhooks: [{<<: *hook, matchConditions: {$times: [65, [{name: a, expression: "true"}]]}}]
  - {metadata: {name: a.static.k8s.io}, webhooks: [*hook]}
ValidatingWebhookConfiguration: *hooks
MutatingWebhookConfiguration: *hooks
ValidatingAdmissionPolicy:
- spec: {matchConstraints: *match, paramKind: {apiVersion: a/b/c, kind: a_b}}
- spec: {<<: *policy, paramKind: {apiVersion: A/, kind: A}, variables: [{}, {name: in, expression: "1"}, {name: a, expression: variables.b}]}
- spec: {<<: *policy, validations: [{}, {<<: *holds, message: " ", messageExpression: " "}, {<<: *holds, message: "a\nb", messageExpression: "1", reason: A}]}
- spec: {<<: *policy, auditAnnotations: [{key: a}, {key: a, valueExpression: "1"}, {key: /, valueExpression: {$times: [5121, a]}}]}
- spec: {<<: *policy, auditAnnotations: {$times: [21, [{key: a, valueExpression: "null"}]]}}
- {metadata: {name: ""}, spec: {<<: *policy, auditAnnotations: [{key: a, valueExpression: "'a'"}]}}
- spec:
    <<: *policy
    validations:
    - {expression: "request.userInfo.extra['a'][0] == request.kind.group && request.dryRun && request.options.a"}
    - {expression: "request.a == namespaceObject.a"}
    - {expression: "namespaceObject.metadata.labels['a'] == namespaceObject.status.phase"}
    - {expression: "authorizer.requestResource.fieldSelector('a=b').check('get').errored()", messageExpression: "authorizer.path('/').check('get').reason()"}
- - spec: *policy
  - $on: status
    status:
      conditions: [{type: A, status: "True", reason: A, message: a, lastTransitionTime: "2020-01-01T00:00:00Z", observedGeneration: 1}]
  - $on: status
    status:
      typeChecking:
        expressionWarnings:
        - {}
        - {warning: a, fieldRef: "a["}
        - {warning: a, fieldRef: " a[b] "}
        - {warning: a, fieldRef: "a[?(@.b"}
        - {warning: a, fieldRef: "a[?(@.b)"}
        - {warning: a, fieldRef: "a[?(@.b == 'c)]"}
        - {warning: a, fieldRef: "'a"}
        - {warning: a, fieldRef: "...."}
        - {warning: a, fieldRef: "1.2.3"}
        - {warning: a, fieldRef: "%"}
        - {warning: a, fieldRef: "a\nb"}
        - {warning: a, fieldRef: "a} b {c"}
        - {warning: a, fieldRef: "a[1:2:3]['b', 'c'][?(@.d > 1.5)].* \"e\""}
ValidatingAdmissionPolicyBinding:
- spec: {policyName: a, validationActions: [Deny, Warn, Warn, A], paramRef: {name: a/b, namespace: a, selector: {}}}
- spec: {paramRef: {}}
MutatingAdmissionPolicy:
- spec: {<<: *mutating, paramKind: {apiVersion: v1, kind: ConfigMap}, mutations: [*mutation]}
- spec: {<<: *mutating, matchConstraints: {resourceRules: [{<<: *rule, operations: [DELETE]}]}}
- spec: {<<: *mutating, mutations: [{}, {<<: *mutation, patchType: JSONPatch}, {<<: *mutation, jsonPatch: {}}, {patchType: JSONPatch, jsonPatch: {expression: "JSONPatch{a: 1}"}}]}
