apiVersion: v1
kind: SecretList
items:
  - {metadata: {name: number}, stringData: {a: 73194628}}
  - {metadata: {name: list}, stringData: {a: [hunter22]}}
  - {metadata: {name: scalar}, stringData: hunter22}
  - {metadata: {name: encoding}, data: {a: hunter22!}}
  - {metadata: {name: quoted}, stringData: {a: hunter22}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: quoting}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]}
  validations: [{expression: "false", messageExpression: "'weak: ' + string(object.data.a)"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: quoting}
spec: {policyName: quoting, validationActions: [Deny]}
