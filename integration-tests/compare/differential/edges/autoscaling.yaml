anchors:
- &target {apiVersion: apps/v1, kind: Deployment, name: a}
- &small {scaleTargetRef: *target, maxReplicas: 3}
- &metric {name: a}
- &selected {name: a, selector: {matchLabels: {a: b}}}
- &current {value: "1", averageValue: "2", averageUtilization: 3}
v1/HorizontalPodAutoscaler:
- spec: {scaleTargetRef: {apiVersion: a/b/c, kind: a/b, name: ".."}, minReplicas: 0, maxReplicas: 0, targetCPUUtilizationPercentage: 0}
- - spec: *small
  - metadata:
      annotations:
        autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Object","object":{"target":{"kind":"a","name":"a"},"metricName":"a","targetValue":"1","averageValue":"2"}},{"type":"External","external":{"metricName":"a","targetAverageValue":"1"}},{"type":"ContainerResource","containerResource":{"name":"cpu","container":"a","targetAverageUtilization":1}},{"type":"Resource","resource":{"name":"memory","targetAverageValue":"1"}}]'
  - metadata: {annotations: {autoscaling.alpha.kubernetes.io/metrics: '[{"type":1}]'}}
  - metadata: {annotations: {autoscaling.alpha.kubernetes.io/metrics: '[{"TYPE":"Pods","pods":{}},null]'}}
  - metadata: {annotations: {autoscaling.alpha.kubernetes.io/behavior: '{"ScaleUp":{"Policies":[{"Type":"Pods","Value":1,"PeriodSeconds":1}]}}'}}
  - metadata: {annotations: {autoscaling.alpha.kubernetes.io/behavior: '{"scaleDown":{"selectPolicy":"Min","tolerance":"0.1"}}'}}
  - metadata: {annotations: {autoscaling.alpha.kubernetes.io/behavior: "{}"}}
  - $on: status
    metadata:
      annotations:
        autoscaling.alpha.kubernetes.io/conditions: '[{"type":"a","status":"True"}]'
        autoscaling.alpha.kubernetes.io/current-metrics: '[{"type":"Pods","pods":{"metricName":"a","currentAverageValue":"1"}}]'
    status: {currentReplicas: 1, currentCPUUtilizationPercentage: 1}
HorizontalPodAutoscaler:
- spec:
    scaleTargetRef: {kind: Deployment, name: a}
    minReplicas: 4
    maxReplicas: 3
    behavior:
      scaleUp: {stabilizationWindowSeconds: -1, selectPolicy: Other, policies: [], tolerance: "-1"}
      scaleDown: {stabilizationWindowSeconds: 3601, policies: [{}, {type: Pods, value: 1, periodSeconds: 1801}]}
    metrics:
    - {}
    - {type: Pods, resource: {target: {}}, external: {metric: {}, target: {type: Other}}}
    - {type: Pods, pods: {metric: {name: a/b}, target: {type: Value, value: "0", averageUtilization: 0}}}
    - {type: Object, object: {describedObject: {}, metric: *metric, target: {type: Value}}}
    - {type: External, external: {metric: *metric, target: {type: Value, value: "1", averageValue: "-1"}}}
    - {type: Resource, resource: {name: a, target: {type: Value, averageUtilization: 1, averageValue: "1"}}}
    - {type: ContainerResource, containerResource: {target: {}}}
    - {type: ContainerResource, containerResource: {name: a, container: "-", target: {}}}
- spec: {<<: *small, metrics: [{type: External, external: {metric: *metric, target: {type: Value}}}, {type: Resource, resource: {target: {}}}]}
- spec: {<<: *small, minReplicas: 0}
- - spec: {<<: *small, metrics: [{type: Pods, pods: {metric: *metric, target: {type: AverageValue, averageValue: "1"}}}]}
  - {$on: status, $keep: true, status: {currentMetrics: [{type: Pods, pods: {metric: *metric, current: {}}}]}}
  - $on: status
    $keep: true
    status:
      lastScaleTime: "2020-01-01T00:00:00Z"
      observedGeneration: 1
      currentMetrics:
      - {type: Object, object: {describedObject: *target, metric: *selected, current: *current}}
      - {type: Pods, pods: {metric: *selected, current: *current}}
      - {type: External, external: {metric: *selected, current: *current}}
      - {type: ContainerResource, containerResource: {name: cpu, container: a, current: *current}}
