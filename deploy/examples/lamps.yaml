# Registers lamp-apiserver (generic-server/samples), running on this machine at port 7443.
apiVersion: v1
kind: Service
metadata: {name: lamps, namespace: default}
spec: {type: ExternalName, externalName: 127.0.0.1}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.sample.test}
spec:
  group: sample.test
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 10
  insecureSkipTLSVerify: false # add the caBundle that `kube-apiserver certificate --service=lamps` prints
  service: {namespace: default, name: lamps, port: 7443}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: lamps, namespace: default}
---
# It reads the cluster's CAs and header names,
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: lamps, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader}
subjects: [{kind: ServiceAccount, name: lamps, namespace: default}]
---
# asks who callers are and what they may do,
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "lamps:auth-delegator"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:auth-delegator"}
subjects: [{kind: ServiceAccount, name: lamps, namespace: default}]
---
# and follows the admission policies and webhooks. Add a rule for each kind that a policy has as its parameters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "lamps:admission-reader"}
rules:
  - {apiGroups: [""], resources: [namespaces], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - apiGroups: [admissionregistration.k8s.io]
    resources:
      - mutatingadmissionpolicies
      - mutatingadmissionpolicybindings
      - mutatingwebhookconfigurations
      - validatingadmissionpolicies
      - validatingadmissionpolicybindings
      - validatingwebhookconfigurations
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "lamps:admission-reader"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "lamps:admission-reader"}
subjects: [{kind: ServiceAccount, name: lamps, namespace: default}]
