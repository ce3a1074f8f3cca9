anchors:
- &pod {containers: [{name: a, image: a}]}
- &small {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: *pod}}
- &ending {selector: {}, template: {spec: {<<: *pod, restartPolicy: Never, activeDeadlineSeconds: 1}}}
- &unparsed {<<: *small, selector: {matchExpressions: [{key: a, operator: Other}]}}
- &counts {$on: status, status: {replicas: 1, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 3, collisionCount: -1}}
Deployment:
- spec: {<<: *ending, minReadySeconds: 600, strategy: {type: Recreate, rollingUpdate: {}}}
- spec: {<<: *unparsed, strategy: {rollingUpdate: {maxSurge: 0%, maxUnavailable: 0}}}
- {metadata: {name: a.b, annotations: {deprecated.deployment.rollback.to: "1"}}, spec: *small}
- {metadata: {annotations: {deprecated.deployment.rollback.to: a}}, spec: *small}
- - spec: *small
  - spec: {selector: {matchLabels: {c: d}}, strategy: {rollingUpdate: {maxUnavailable: 101%}}}
  - *counts
  - {$on: status, $keep: true, status: {collisionCount: 2}}
  - {$on: status, status: {collisionCount: 1}}
  - {$on: scale, spec: {replicas: -1}}
ReplicaSet:
- spec: *ending
- - spec: {<<: *small, minReadySeconds: 1}
  - *counts
  - {$on: status, status: {replicas: 1, fullyLabeledReplicas: 1, conditions: [{type: a, status: "True", message: a}]}}
DaemonSet:
- spec: {<<: *ending, updateStrategy: {rollingUpdate: {maxSurge: 101%}}}
- spec: {<<: *unparsed, updateStrategy: {rollingUpdate: {maxUnavailable: 0}}}
- - {metadata: {annotations: {deprecated.daemonset.template.generation: "5"}}, spec: *small}
  - metadata: {annotations: {deprecated.daemonset.template.generation: a}}
  - metadata: {annotations: {deprecated.daemonset.template.generation: "-1"}}
  - spec: {template: {spec: {hostname: a}}}
StatefulSet:
- spec: {<<: *ending, podManagementPolicy: Other, updateStrategy: {type: OnDelete, rollingUpdate: {}}}
- spec: {<<: *unparsed, updateStrategy: {type: Other}}
- spec: {<<: *small, updateStrategy: {rollingUpdate: {maxUnavailable: 0, partition: -1}}}
- spec: {<<: *small, revisionHistoryLimit: -1, volumeClaimTemplates: [{metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1m}}}}]}
- - spec: *small
  - spec: {serviceName: a}
  - spec: {minReadySeconds: 1}
  - {$on: status, status: {replicas: 1, updatedReplicas: 1, currentRevision: a, conditions: [{type: a, status: "True", message: a}]}}
- spec:
    <<: *small
    volumeClaimTemplates:
    - metadata: {name: a}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: "1"}}}
      status:
        capacity: {storage: 1500u}
        allocatedResources: {storage: 1500u}
        allocatedResourceStatuses: {storage: a}
        conditions: [{type: a, status: "True", reason: a, message: a, lastProbeTime: &time "2020-01-01T00:00:00Z", lastTransitionTime: *time}]
- - spec: *small
  - *counts
ControllerRevision:
- {revision: -1}
- {data: [a]}
- [data: {a: b}, data: {a: c}]
