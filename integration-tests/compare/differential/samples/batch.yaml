values:
  schedule: ["@hourly", "@every 1h", "*/5 1-3 ? JAN mon", "TZ=UTC 0 0 * * *", "60 * * * *", "* * * *"]
  timeZone: [UTC, Europe/Berlin, Local, Mars/Olympus]
  succeededIndexes completedIndexes failedIndexes: ["0", "0-1", "0,2", "2,1", "1-9"]
  JobCondition.type: [Complete, Failed, FailureTarget, SuccessCriteriaMet, Suspended]
  managedBy: [example.com/a, kubernetes.io/job-controller]
anchors:
- &small {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
Job:
- spec: {template: {spec: {$pod: true, restartPolicy: Never}}}
- spec:
    template: *small
    completionMode: Indexed
    completions: 4
    parallelism: 4
    backoffLimitPerIndex: 1
    maxFailedIndexes: 2
    successPolicy: {rules: [{succeededIndexes: "0-2", succeededCount: 1}]}
    podFailurePolicy:
      rules:
      - {action: FailIndex, onExitCodes: {containerName: a, operator: In, values: [1, 2]}}
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
  status: {active: 1, ready: 1, succeeded: 1, completedIndexes: "0", failedIndexes: "1", startTime: "2020-01-01T00:00:00Z", uncountedTerminatedPods: {succeeded: [a], failed: [b]}}
- spec: {template: *small}
  status:
    succeeded: 1
    startTime: "2020-01-01T00:00:00Z"
    completionTime: "2020-01-02T00:00:00Z"
    conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]
- spec: {suspend: true, manualSelector: true, selector: {matchLabels: {app: one}}, template: {<<: *small, metadata: {labels: {app: one}}}}
CronJob:
- spec: {schedule: "0 0 * * *", jobTemplate: {spec: {template: {spec: {$pod: true, restartPolicy: OnFailure}}}}}
- spec: {schedule: "@daily", timeZone: UTC, startingDeadlineSeconds: 10, concurrencyPolicy: Forbid, jobTemplate: {spec: {template: *small}}}
  status: {active: [{kind: Job, name: a}], lastScheduleTime: "2020-01-01T00:00:00Z"}
