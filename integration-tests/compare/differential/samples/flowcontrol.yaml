values:
  PriorityLevelConfigurationSpec.type: [Limited, Exempt]
  LimitResponse.type: [Queue, Reject]
  FlowDistinguisherMethod.type: [ByUser, ByNamespace]
PriorityLevelConfiguration:
- spec: {type: Limited, limited: {lendablePercent: 10, borrowingLimitPercent: 10, limitResponse: {type: Queue, queuing: {queues: 8, handSize: 2, queueLengthLimit: 5}}}}
  status: {conditions: [{type: A, status: "True"}]}
- spec: {type: Limited, limited: {limitResponse: {type: Reject}}}
FlowSchema:
- spec:
    priorityLevelConfiguration: {name: a}
    distinguisherMethod: {type: ByUser}
    rules:
    - subjects: [{kind: User, user: {name: a}}, {kind: Group, group: {name: a}}, {kind: ServiceAccount, serviceAccount: {namespace: a, name: "*"}}]
      resourceRules: [{verbs: [get], apiGroups: [""], resources: [pods], namespaces: [a]}]
      nonResourceRules: [{verbs: ["*"], nonResourceURLs: [/a/*]}]
  status: {conditions: [{type: Dangling, status: "True"}]}
