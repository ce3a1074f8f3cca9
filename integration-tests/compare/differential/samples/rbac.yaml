values:
  Subject.kind: [User, Group, ServiceAccount]
  RoleRef.kind: [Role, ClusterRole]
  verbs: [get, list, "*"]
anchors:
- &rule {apiGroups: [""], resources: [pods], resourceNames: [a], verbs: [get, list]}
- &subjects [{kind: User, name: a}, {kind: Group, name: b}, {kind: ServiceAccount, name: a, namespace: a}]
Role:
- rules: [*rule]
ClusterRole:
- rules: [*rule, {nonResourceURLs: [/a], verbs: [get]}]
- aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}
RoleBinding:
- {roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: a}, subjects: *subjects}
ClusterRoleBinding:
- {roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: a}, subjects: *subjects}
