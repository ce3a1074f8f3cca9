PriorityClass:
- {value: 1000000001, preemptionPolicy: ""}
- {metadata: {name: system-a}, value: 1}
- {metadata: {name: system-node-critical}, value: 1}
- {metadata: {name: system-node-critical}, value: 2000001000, globalDefault: true}
Workload:
- spec:
    controllerRef: {apiGroup: A, kind: a/b, name: ".."}
    podGroupTemplates: [{name: a, schedulingPolicy: {}}, {name: a, schedulingPolicy: {basic: {}, gang: {minCount: -1}}, priority: 1000000001}]
- spec: {podGroupTemplates: {$times: [9, [{name: a, schedulingPolicy: {basic: {}}}]]}}
PodGroup:
- spec: {schedulingPolicy: {basic: {}}, resourceClaims: [{name: a}, {name: a, resourceClaimName: a, resourceClaimTemplateName: a}]}
- - spec: {schedulingPolicy: {basic: {}}, resourceClaims: [{name: a, resourceClaimTemplateName: a}]}
  - {status: {resourceClaimStatuses: [{name: b, resourceClaimName: A}]}, $on: status}
  - {status: {resourceClaimStatuses: [{name: a, resourceClaimName: a}]}, $on: status}
