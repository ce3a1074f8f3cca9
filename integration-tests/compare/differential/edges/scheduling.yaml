anchors:
- &basic {schedulingPolicy: {basic: {}}}
- &leaf {<<: *basic, name: a}
- &gang {schedulingPolicy: {gang: {minGroupCount: 1}}}
- &workload {workloadName: a, templateName: a}
- &two-levels {<<: *basic, name: b, podGroupTemplates: [*leaf]}
- &three-levels {<<: *basic, name: c, compositePodGroupTemplates: [*two-levels]}
- &four-levels {<<: *basic, name: d, compositePodGroupTemplates: [*three-levels]}
- &five-levels {<<: *basic, name: e, compositePodGroupTemplates: [*four-levels]}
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
- spec: {compositePodGroupTemplates: [*five-levels]}
- spec: {compositePodGroupTemplates: [{<<: *basic, name: f, compositePodGroupTemplates: [*five-levels]}]}
- spec: {podGroupTemplates: [*leaf], compositePodGroupTemplates: [*leaf]}
- spec: {compositePodGroupTemplates: [{<<: *gang, name: a, disruptionMode: {all: {}}, priority: 1, podGroupTemplates: [*leaf]}]}
- - spec: {compositePodGroupTemplates: [*two-levels]}
  - {spec: {compositePodGroupTemplates: [{<<: *two-levels, schedulingPolicy: {gang: {minGroupCount: 1}}}]}}
  - {spec: {compositePodGroupTemplates: [*three-levels]}}
CompositePodGroup:
- spec: {schedulingPolicy: {basic: {}, gang: {minGroupCount: 0}}, parentCompositePodGroupName: A}
- spec: {<<: *basic, workloadRef: *workload, disruptionMode: {all: {}}, priorityClassName: missing}
- - spec: {<<: *gang, workloadRef: *workload}
  - {spec: {schedulingPolicy: {gang: {minGroupCount: 2}}}}
  - {spec: {schedulingPolicy: {gang: null, basic: {}}, workloadRef: {templateName: b}}}
PodGroup:
- spec: {<<: *basic, parentCompositePodGroupName: a, disruptionMode: {all: {}}}
- spec: {schedulingPolicy: {basic: {}}, resourceClaims: [{name: a}, {name: a, resourceClaimName: a, resourceClaimTemplateName: a}]}
- - spec: {schedulingPolicy: {basic: {}}, resourceClaims: [{name: a, resourceClaimTemplateName: a}]}
  - {status: {resourceClaimStatuses: [{name: b, resourceClaimName: A}]}, $on: status}
  - {status: {resourceClaimStatuses: [{name: a, resourceClaimName: a}]}, $on: status}
