anchors:
- &workload {selector: {matchLabels: {app: one}}, template: {metadata: {labels: {app: one}}, spec: {$pod: true}}}
- &small {selector: {matchLabels: {app: one}}, template: {metadata: {labels: {app: one}}, spec: {containers: [{name: a, image: a}]}}}
- &conditions [{type: Available, status: "True", reason: Because, lastTransitionTime: "2020-01-01T00:00:00Z"}]
Deployment:
- spec: *workload
- spec: {<<: *small, replicas: 2, minReadySeconds: 5, strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 10%}}}
  status: {replicas: 2, updatedReplicas: 2, readyReplicas: 1, availableReplicas: 1, collisionCount: 1, conditions: *conditions}
- spec: {<<: *small, strategy: {type: Recreate}, paused: true}
ReplicaSet:
- spec: *workload
- {spec: {<<: *small, replicas: 2}, status: {replicas: 2, readyReplicas: 1, availableReplicas: 1, conditions: *conditions}}
DaemonSet:
- spec: *workload
- spec: {<<: *small, updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}}
  status: {currentNumberScheduled: 1, desiredNumberScheduled: 1, numberMisscheduled: 0, numberReady: 1, collisionCount: 1, conditions: *conditions}
StatefulSet:
- spec: *workload
- spec:
    <<: *small
    serviceName: a
    ordinals: {start: 1}
    updateStrategy: {rollingUpdate: {partition: 1, maxUnavailable: 1}}
    persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Retain}
    volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  status: {replicas: 2, readyReplicas: 1, currentReplicas: 1, availableReplicas: 1, collisionCount: 1, conditions: *conditions}
- spec: {<<: *small, podManagementPolicy: Parallel, updateStrategy: {type: OnDelete}}
ControllerRevision:
- {revision: 1, data: {b: [1, 2], a: b}}
