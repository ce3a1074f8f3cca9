anchors:
- &pod {restartPolicy: Never, containers: [{name: a, image: a}]}
- &small {spec: *pod}
- &indexed {template: *small, completionMode: Indexed, completions: 4, parallelism: 2}
- &early "2020-01-01T00:00:00Z"
- &late "2020-01-02T00:00:00Z"
- &complete {type: Complete, status: "True"}
- &failed {type: Failed, status: "True"}
- &failing {type: FailureTarget, status: "True"}
- &succeeding {type: SuccessCriteriaMet, status: "True"}
- &jobs {spec: {template: *small}}
Job:
- spec: {template: *small, maxFailedIndexes: 1, successPolicy: {rules: [{succeededCount: 1}]}, selector: {matchLabels: {a: b}}}
- spec: {template: {spec: {<<: *pod, restartPolicy: Always}}, completionMode: Indexed, parallelism: 100001, successPolicy: {rules: []}}
- spec: {<<: *indexed, completions: 100001, parallelism: 10001, backoffLimitPerIndex: 1}
- spec: {<<: *indexed, completions: 100001, parallelism: 10001}
- spec: {<<: *indexed, backoffLimitPerIndex: 1, maxFailedIndexes: 100001, managedBy: {$times: [33, a/]}}
- metadata: {name: {$times: [62, a]}}
  spec: *indexed
- spec:
    <<: *indexed
    successPolicy: {rules: [{}, {succeededIndexes: "1-0"}, {succeededIndexes: "0,9"}, {succeededIndexes: "0-1-2"}, {succeededIndexes: "a"}, {succeededIndexes: "0", succeededCount: 5}]}
- spec:
    template: {spec: {<<: *pod, restartPolicy: OnFailure}}
    podReplacementPolicy: TerminatingOrFailed
    podFailurePolicy:
      rules:
      - {}
      - {action: FailIndex, onExitCodes: {containerName: b, operator: In, values: [2, 0, 0]}, onPodConditions: [{type: a}]}
      - {action: Count, onExitCodes: {values: []}}
      - {action: Other, onPodConditions: [{type: "", status: Other}]}
- - spec: {<<: *indexed, backoffLimitPerIndex: 1, successPolicy: {rules: [{succeededCount: 1}]}}
  - spec: {completions: 5, backoffLimitPerIndex: 2, successPolicy: null, managedBy: example.com/a}
  - spec: {completions: 5, parallelism: 5, activeDeadlineSeconds: 1}
  - {$on: status, status: {completedIndexes: "0", failedIndexes: "1", active: 1, ready: 1, conditions: [{type: a, status: "True", reason: a, message: a, lastProbeTime: *early}]}}
  - {$on: status, status: {completedIndexes: "2,1", failedIndexes: "9", ready: 1, completionTime: *early, startTime: *late}}
  - {$on: status, status: {completedIndexes: "0-2", failedIndexes: "2", active: 1, terminating: 1, conditions: [*complete, *failed], uncountedTerminatedPods: {failed: [a, a, ""]}}}
  - {$on: status, status: {conditions: [*complete, *failing, *succeeding, *failed]}}
  - {$on: status, $keep: true, status: {failed: 1, succeeded: 1, startTime: *early, completionTime: *late, conditions: [*succeeding, *complete]}}
  - {$on: status, status: {failed: 0, succeeded: 0, startTime: *late, completionTime: *early, conditions: null}}
- - spec: {template: *small}
  - {$on: status, status: {completedIndexes: "0", failedIndexes: "", conditions: [*succeeding]}}
  - spec: {completions: 2, podFailurePolicy: {rules: []}, completionMode: Indexed}
  - {$on: status, $keep: true, status: {startTime: *early, conditions: [*failing, *failed]}}
  - {$on: status, status: {startTime: null, conditions: null}}
- - spec: {template: *small, suspend: true, managedBy: example.com/a}
  - &moved {spec: {template: {metadata: {annotations: {a: b}}, spec: {nodeSelector: {a: b}, tolerations: [{operator: Exists}]}}}}
  - &resized {spec: {template: {spec: {containers: [{name: a, resources: {requests: {cpu: "1"}}}]}}}}
  - {$on: status, $keep: true, status: {startTime: *early, conditions: [{type: Suspended, status: "True"}]}}
  - *moved
  - *resized
CronJob:
- metadata: {name: {$times: [53, a]}}
  spec: {schedule: "TZ=UTC 0 0 * * *", timeZone: "", jobTemplate: {spec: {template: *small, manualSelector: true, selector: {}}}}
- spec: {schedule: "CRON_TZ=Mars 0 0 * * *", timeZone: local, jobTemplate: *jobs}
- - spec: {schedule: "@daily", jobTemplate: *jobs}
  - spec: {schedule: "1-2-3 * * * *", timeZone: ../UTC}
  - spec: {schedule: "*/0 * * * *", timeZone: Europe}
  - spec: {schedule: "1/2/3 * * * *", timeZone: utc}
  - spec: {schedule: "5-1 * * * *"}
  - spec: {schedule: "* * 0 * *"}
  - spec: {schedule: "* * * * 7"}
  - spec: {schedule: "*/-1 * * * *"}
  - spec: {schedule: "a * * * *"}
  - spec: {schedule: "@every a"}
  - spec: {schedule: "@other"}
  - spec: {schedule: "TZ=UTC"}
