apiVersion: v1
kind: ServiceAccount
metadata: {name: cache-operator, namespace: operators}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: cache-operator, namespace: default}
rules:
  - {apiGroups: [operator.test], resources: [caches], verbs: [list, watch, patch]}
  - {apiGroups: [operator.test], resources: [caches/status], verbs: [patch]}
  - {apiGroups: [""], resources: [configmaps], verbs: [list, watch, create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: cache-operator, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: cache-operator}
subjects:
  - {kind: ServiceAccount, name: cache-operator, namespace: operators}
