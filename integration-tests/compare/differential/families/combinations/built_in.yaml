# The versions of each resource, with the members of `Version`. A mutating policy sets a field to its first value.
horizontalpodautoscalers:
- &autoscaler
  api_version: autoscaling/v1
  kind: HorizontalPodAutoscaler
  # The Go server mixes the metrics from before and after a mutation of this version (differential/README.md).
  is_mutable: false
  subresources: [status]
  required: {spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 5}}
  fields:
    spec.minReplicas: [2, 1, 3, 9]
    spec.targetCPUUtilizationPercentage: [50, 80]
    status.desiredReplicas: [1, 2]
    status.currentCPUUtilizationPercentage: [10, 20]
- <<: *autoscaler
  api_version: autoscaling/v2
  is_mutable: true
  fields:
    spec.minReplicas: [2, 1, 3, 9]
    spec.metrics:
    - [&cpu {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 60}}}]
    - [&load {type: Pods, pods: {metric: {name: a}, target: {type: AverageValue, averageValue: "1"}}}]
    - [*cpu, *load]
    spec.behavior.scaleUp.stabilizationWindowSeconds: [1, 2]
    spec.behavior.scaleDown.selectPolicy: [Min, Disabled]
    status.desiredReplicas: [1, 2]
    status.conditions: [[{type: AbleToScale, status: "True"}]]
    status.currentMetrics: [[{type: Resource, resource: {name: cpu, current: {averageUtilization: 10, averageValue: 1m}}}]]
events:
- api_version: v1
  kind: Event
  required:
    <<: &event {eventTime: "2020-01-01T00:00:00.000000Z", action: Try, reason: Tried, type: Normal, reportingInstance: a}
    reportingComponent: example.com/a
    involvedObject: &regarding {kind: Pod, name: a, namespace: $ns}
  fields:
    message: [a, b]
    count: [1, 2]
    source.host: [a]
    series: &series
    - {count: 2, lastObservedTime: "2020-01-01T00:00:01.000000Z"}
    - {count: 3, lastObservedTime: "2020-01-01T00:00:02.000000Z"}
- api_version: events.k8s.io/v1
  kind: Event
  required: {<<: *event, reportingController: example.com/a, regarding: *regarding}
  fields: {note: [a, b], related.name: [a], series: *series}
deployments:
- api_version: apps/v1
  kind: Deployment
  subresources: [status, scale]
  required:
    spec:
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: &pod {containers: [{name: a, image: a}]}}
  fields:
    spec.replicas: [2, 0, 3]
    spec.revisionHistoryLimit: [1, 10]
    spec.strategy: [{type: Recreate}, {rollingUpdate: {maxSurge: 1}}, {}]
    spec.template.spec.dnsPolicy: [Default, ClusterFirst]
    spec.template.spec.initContainers: [[{name: b, image: b}], [{name: c, image: "c:1", ports: [{containerPort: 80}]}]]
    status.replicas: [1, 2]
    status.conditions: &conditions [[{type: A, status: "True"}], [{type: B, status: "False"}]]
pods:
- api_version: v1
  kind: Pod
  subresources: [status, resize, ephemeralcontainers]
  posts:
    binding: {apiVersion: v1, kind: Binding, target: {name: a}}
    eviction: {apiVersion: policy/v1, kind: Eviction}
  required: {spec: {<<: *pod, automountServiceAccountToken: false}}
  fields:
    spec.activeDeadlineSeconds: [10, 20]
    spec.containers: [[{name: a, image: b}], [{name: a, image: a, resources: {limits: {cpu: "1"}}}]]
    spec.tolerations: [[{key: a, operator: Exists}]]
    status.message: [a, b]
    status.conditions: *conditions
services:
- api_version: v1
  kind: Service
  directory: services/specs
  subresources: [status]
  required: {spec: {clusterIP: None, ports: [{name: a, port: 80}]}}
  fields:
    spec.sessionAffinity: [ClientIP, None]
    spec.selector.a: [a, b]
    spec.ports: [[{name: b, port: 81}], [{name: a, port: 80, targetPort: web}]]
    status.loadBalancer: [{}]
secrets:
- api_version: v1
  kind: Secret
  required: {}
  fields: {data.a: [YQ==, Yg==], stringData.a: [c], stringData.b: [d], type: [Opaque, example.com/a]}
