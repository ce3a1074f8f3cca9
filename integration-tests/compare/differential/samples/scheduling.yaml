fixtures:
- {path: /apis/scheduling.k8s.io/v1/priorityclasses, body: {metadata: {name: high}, value: 1000}}
PriorityClass:
- {value: 1, description: a, preemptionPolicy: Never}
Workload:
- spec: {podGroupTemplates: [{name: a, schedulingPolicy: {gang: {minCount: 2}}}, {name: b, schedulingPolicy: {basic: {}}}]}
PodGroup:
- spec: {schedulingPolicy: {gang: {minCount: 2}}}
