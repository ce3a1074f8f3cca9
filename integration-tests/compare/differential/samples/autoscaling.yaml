values:
  MetricSpec.type MetricStatus.type: [Resource, ContainerResource, Pods, Object, External]
  MetricTarget.type: [Utilization, Value, AverageValue]
  selectPolicy: [Max, Min, Disabled]
  HPAScalingPolicy.type: [Pods, Percent]
anchors:
- &target {apiVersion: apps/v1, kind: Deployment, name: a}
v1/HorizontalPodAutoscaler:
- spec: {scaleTargetRef: *target, minReplicas: 1, maxReplicas: 3, targetCPUUtilizationPercentage: 50}
  status: {currentReplicas: 1, desiredReplicas: 2, currentCPUUtilizationPercentage: 10}
- metadata:
    annotations:
      autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Pods","pods":{"metricName":"a","targetAverageValue":"1"}}]'
  spec: {scaleTargetRef: *target, maxReplicas: 3}
HorizontalPodAutoscaler:
- spec: {scaleTargetRef: *target, maxReplicas: 3}
- spec:
    scaleTargetRef: *target
    maxReplicas: 3
    metrics:
    - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
    - {type: ContainerResource, containerResource: {name: memory, container: a, target: {type: AverageValue, averageValue: 1Gi}}}
    - {type: Pods, pods: {metric: {name: a}, target: {type: AverageValue, averageValue: "1"}}}
    - {type: Object, object: {describedObject: *target, metric: {name: a}, target: {type: Value, value: "1"}}}
    - {type: External, external: {metric: {name: a, selector: {matchLabels: {a: b}}}, target: {type: Value, value: "1"}}}
    behavior: {scaleUp: {stabilizationWindowSeconds: 1, policies: [{type: Pods, value: 1, periodSeconds: 10}]}}
  status:
    desiredReplicas: 2
    currentMetrics: [{type: Resource, resource: {name: cpu, current: {averageUtilization: 10, averageValue: 1m}}}]
    conditions: [{type: AbleToScale, status: "True"}]
