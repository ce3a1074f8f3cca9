fixtures:
- {path: /apis/scheduling.k8s.io/v1/priorityclasses, body: {metadata: {name: high}, value: 1000}}
anchors:
- &gang {name: a, schedulingPolicy: {gang: {minCount: 2}}}
- &basic {name: b, schedulingPolicy: {basic: {}}}
- &workload {workloadName: a, templateName: a}
- &zone {topology: [{key: example.com/zone}]}
- &condition {type: A, status: "True", reason: A, message: a, lastTransitionTime: "2020-01-01T00:00:00Z"}
PriorityClass:
- {value: 1, description: a, preemptionPolicy: Never}
Workload v1alpha3/Workload v1beta1/Workload:
- spec: {podGroupTemplates: [*gang, *basic]}
v1alpha3/Workload v1beta1/Workload:
- spec:
    controllerRef: {apiGroup: batch, kind: Job, name: a}
    compositePodGroupTemplates:
    - name: c
      schedulingPolicy: {basic: {}}
      podGroupTemplates: [*basic]
      compositePodGroupTemplates:
      - {name: d, schedulingPolicy: {gang: {minGroupCount: 1}}, schedulingConstraints: *zone, podGroupTemplates: [*gang]}
PodGroup v1alpha3/PodGroup v1beta1/PodGroup:
- spec: {schedulingPolicy: {gang: {minCount: 2}}}
v1alpha3/PodGroup v1beta1/PodGroup:
- spec: {schedulingPolicy: {gang: {minCount: 2}}, disruptionMode: {all: {}}, parentCompositePodGroupName: a, workloadRef: *workload}
  status: {conditions: [*condition]}
CompositePodGroup:
- spec: {workloadRef: *workload, schedulingPolicy: {basic: {}}}
- spec:
    parentCompositePodGroupName: a
    workloadRef: *workload
    schedulingPolicy: {gang: {minGroupCount: 2}}
    schedulingConstraints: *zone
    disruptionMode: {all: {}}
    priorityClassName: high
  status: {conditions: [*condition]}
