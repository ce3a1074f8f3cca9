anchors:
- &level {priorityLevelConfiguration: {name: a}}
- &group [{kind: Group, group: {name: a}}]
- &reject {limitResponse: {type: Reject}}
FlowSchema:
- {metadata: {name: catch-all}, spec: *level}
- spec: {matchingPrecedence: 1, rules: [{}]}
- spec: {<<: *level, matchingPrecedence: -1}
- spec: {<<: *level, matchingPrecedence: 10001}
- spec: {<<: *level, rules: [{subjects: [{kind: User, group: {name: a}}, {kind: ServiceAccount, serviceAccount: {}}, {kind: A}], resourceRules: [{}], nonResourceRules: [{}]}]}
- spec: {<<: *level, rules: [{subjects: *group, resourceRules: [{verbs: ["*", a], apiGroups: ["*", a], resources: ["*", a], namespaces: ["*", A], clusterScope: true}]}]}
- spec: {<<: *level, rules: [{subjects: *group, nonResourceRules: [{verbs: [a], nonResourceURLs: [a, "/a b", //, /a*, /*/a, ""]}, {verbs: [get], nonResourceURLs: ["*", /]}]}]}
PriorityLevelConfiguration:
- {metadata: {name: exempt}, spec: {type: Exempt, limited: *reject, exempt: {nominalConcurrencyShares: -1, lendablePercent: 101}}}
- {metadata: {name: catch-all}, spec: {type: Limited, limited: *reject}}
- {metadata: {annotations: {flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares: ""}}, spec: {type: Exempt}}
- spec: {type: Limited, exempt: {}}
- spec: {type: Limited, limited: {nominalConcurrencyShares: -1, lendablePercent: -1, borrowingLimitPercent: -1, limitResponse: {type: Queue}}}
- spec: {type: Limited, limited: {limitResponse: {type: Reject, queuing: {queues: 10000001, handSize: -1, queueLengthLimit: -1}}}}
- spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {queues: 10000001, handSize: -1, queueLengthLimit: -1}}}}
- spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {queues: 1, handSize: 2}}}}
- spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {queues: 1024, handSize: 7}}}}
