# An identity for Prometheus that may read /metrics, and a token for it that does not expire.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: apiserver-metrics
  namespace: kube-system
---
apiVersion: v1
kind: Secret
metadata:
  name: apiserver-metrics
  namespace: kube-system
  annotations:
    kubernetes.io/service-account.name: apiserver-metrics
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: apiserver-metrics
rules:
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: apiserver-metrics
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: apiserver-metrics
subjects:
  - kind: ServiceAccount
    name: apiserver-metrics
    namespace: kube-system
