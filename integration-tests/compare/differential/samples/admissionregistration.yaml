# These are stored, so their rules must match no resource.
values:
  expression valueExpression messageExpression: ["true", "'a'", "object.a == 1", "params.a", "variables.a", "1 +", "authorizer.path('/a').check('get').allowed()"]
  Validation.reason: [Invalid, Forbidden, Unauthorized, RequestEntityTooLarge]
  parameterNotFoundAction: [Allow, Deny]
  resources: [pods, "*", "*/*", pods/*, "*/status", pods/status]
  admissionReviewVersions: [v1, v1beta1, v2]
anchors:
- &rule {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [nones, nones/status]}
- &match {resourceRules: [*rule], excludeResourceRules: [{<<: *rule, resourceNames: [a]}], objectSelector: {matchLabels: {a: b}}}
- &conditions [{name: a, expression: "true"}]
- &hook {admissionReviewVersions: [v1], sideEffects: None, rules: [*rule]}
- &policy {matchConstraints: *match, matchConditions: *conditions, variables: [{name: a, expression: "1"}]}
ValidatingWebhookConfiguration MutatingWebhookConfiguration:
- webhooks:
  - {<<: *hook, name: a.example.com, clientConfig: {url: "https://a.invalid/a"}, matchConditions: *conditions}
  - {<<: *hook, name: b.example.com, clientConfig: {service: {namespace: a, name: a, path: /a}}, namespaceSelector: {matchLabels: {a: b}}}
ValidatingAdmissionPolicy:
- spec:
    <<: *policy
    paramKind: {apiVersion: v1, kind: ConfigMap}
    validations: [{expression: "variables.a == 1", message: a, messageExpression: "'a'"}]
    auditAnnotations: [{key: a, valueExpression: "'a'"}]
  status: {observedGeneration: 1, typeChecking: {expressionWarnings: [{fieldRef: "spec.validations[0].expression", warning: a}]}}
ValidatingAdmissionPolicyBinding:
- spec: {policyName: a, validationActions: [Deny, Audit], paramRef: {name: a, parameterNotFoundAction: Deny}, matchResources: *match}
MutatingAdmissionPolicy:
- spec:
    <<: *policy
    reinvocationPolicy: Never
    mutations:
    - {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/a', value: 'b'}]"}}
    - {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}
MutatingAdmissionPolicyBinding:
- spec: {policyName: a, paramRef: {selector: {}, parameterNotFoundAction: Allow}, matchResources: *match}
