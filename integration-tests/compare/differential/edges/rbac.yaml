anchors:
- &subjects [{kind: ServiceAccount, name: A, apiGroup: a}, {kind: User, apiGroup: a}, {kind: a}]
Role:
- rules: [{}, {verbs: [get], nonResourceURLs: [/a], resources: [a]}]
ClusterRole:
- aggregationRule: {}
- aggregationRule: {clusterRoleSelectors: [{matchExpressions: [{key: a, operator: In, values: ["-"]}, {key: a, operator: a}]}]}
RoleBinding:
- {roleRef: {apiGroup: a, kind: a, name: a/b}, subjects: *subjects}
ClusterRoleBinding:
- {roleRef: {kind: Role, name: ".."}, subjects: *subjects}
