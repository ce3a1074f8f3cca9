anchors:
- &taints scheduler.alpha.kubernetes.io/taints
- &avoid scheduler.alpha.kubernetes.io/preferAvoidPods
- &time "2020-01-01T00:00:00.000000Z"
Node:
- metadata: {annotations: {*taints : '[{"key":"a","effect":"NoSchedule"},{"KEY":"a","Effect":"NoSchedule"},null]', *avoid : '{"preferAvoidPods":[{},{"podSignature":{"podController":{"controller":false}}}]}'}}
- metadata: {annotations: {*taints : '[{"key":1}]', *avoid : '{"preferAvoidPods":{}}'}}
- metadata: {annotations: {*taints : '{}', *avoid : '[]'}}
- metadata: {annotations: {*taints : '[1]', *avoid : '{"PreferAvoidPods":[{"evictionTime":"a"}]}'}}
- metadata: {annotations: {*taints : '[{"key":"a","effect":1}]', *avoid : 'null'}}
- spec: {podCIDRs: [192.0.2.0/24, 192.0.3.0/24], taints: [{key: a, effect: NoExecute}, {key: a, value: "-", effect: NoExecute}]}
  status: {capacity: {pods: 500m, cpu: "-1"}, nodeInfo: {swap: {capacity: 0}}, declaredFeatures: [B, B, A, a, {$times: [254, A]}]}
- spec: {podCIDRs: [192.0.2.0/24, a]}
- spec: {podCIDR: 192.0.2.1/24, externalID: a, configSource: {}}
- - spec: {podCIDR: 192.0.2.0/24, providerID: a}
  - spec: {podCIDR: 192.0.3.0/24, providerID: b, externalID: a, configSource: {}}
  - status: {addresses: [{$patch: replace}, {type: a, address: a}, {type: a, address: a}], config: {}}
    $on: status
Namespace:
- spec: {finalizers: [a, "-", kubernetes]}
- metadata: {labels: {pod-security.kubernetes.io/enforce: a, pod-security.kubernetes.io/warn-version: "1", pod-security.kubernetes.io/a: b}}
- - {}
  - {status: {phase: Terminating}, $on: status}
ServiceAccount:
- metadata: {annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}
- - {}
  - {spec: {expirationSeconds: 599}, $on: token}
  - {spec: {expirationSeconds: 4294967297}, metadata: {name: a, namespace: a}, $on: token}
  - {spec: {boundObjectRef: {apiVersion: v1, kind: ConfigMap, name: a}}, $on: token}
  - {spec: {boundObjectRef: {apiVersion: v1, kind: Secret, name: a}}, $on: token}
  - {spec: {boundObjectRef: {apiVersion: v1, kind: Node, name: absent, uid: a}}, $on: token}
  - {status: {token: a, expirationTimestamp: "2020-01-01T00:00:00Z"}, $on: token}
ConfigMap:
- {data: {a: b, "..": c}, binaryData: {a: YQ==}}
- - {data: {a: b}, immutable: true}
  - {data: {a: c}, binaryData: {b: YQ==}, immutable: false}
Secret:
- {type: kubernetes.io/dockercfg, stringData: {.dockercfg: "[]"}}
- {type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: "{"}}
- {type: kubernetes.io/basic-auth}
- {type: kubernetes.io/ssh-auth, stringData: {ssh-privatekey: ""}}
LimitRange:
- spec:
    limits:
    - {type: Container, min: {cpu: "3"}, max: {cpu: "1"}, default: {cpu: 1500m, example.com/a: "2"}, defaultRequest: {cpu: "2", example.com/a: "1"}, maxLimitRequestRatio: {cpu: 500m}}
    - {type: Pod, min: {a: "0", cpu: "0", requests.example.com/a: "1"}, max: {cpu: "0"}, default: {cpu: "1"}, maxLimitRequestRatio: {cpu: "2"}}
    - {type: PersistentVolumeClaim}
    - {type: a, min: {a: "1"}}
- spec: {limits: [{type: Pod, min: {memory: 10P}, max: {memory: 40P}, maxLimitRequestRatio: {memory: "3"}}]}
ResourceQuota:
- spec: {hard: {cpu: "1", a: "1", pods: 500m, secrets: "-1"}, scopes: [BestEffort, NotBestEffort, a]}
- spec: {hard: {cpu: "2", limits.cpu: "1", requests.memory: "2", limits.memory: "1"}}
- spec:
    hard: {secrets: "1"}
    scopeSelector: {matchExpressions: [{scopeName: Terminating, operator: In}, {scopeName: NotTerminating, operator: Exists, values: [a]}, {scopeName: a, operator: a}]}
- spec: {hard: {requests.storage: "1"}, scopeSelector: {matchExpressions: [{scopeName: VolumeAttributesClass, operator: In, values: [a]}]}}
Event:
- {involvedObject: {namespace: a}}
- {eventTime: *time, action: {$times: [129, a]}, message: {$times: [1025, a]}}
