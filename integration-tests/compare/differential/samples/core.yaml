values:
  limits.key requests.key hard.key used.key capacity.key allocatable.key overhead.key allocatedResources.key max.key min.key default.key defaultRequest.key maxLimitRequestRatio.key:
    [cpu, memory, storage, ephemeral-storage, hugepages-2Mi, example.com/gpu, pods, requests.cpu, count/pods]
  annotations.key:
  - kubernetes.io/config.mirror
  - controller.kubernetes.io/pod-deletion-cost
  - scheduler.alpha.kubernetes.io/tolerations
  - scheduler.alpha.kubernetes.io/preferAvoidPods
  - seccomp.security.alpha.kubernetes.io/pod
  - container.seccomp.security.alpha.kubernetes.io/a
  - container.apparmor.security.beta.kubernetes.io/a
  - service.beta.kubernetes.io/load-balancer-source-ranges
  - service.kubernetes.io/topology-mode
  - volume.beta.kubernetes.io/storage-class
  annotations: [a, "1", runtime/default, localhost/a, unconfined, "[]", "{}"]
  fieldPath: [metadata.name, metadata.uid, "metadata.labels['a']", metadata.annotations, spec.nodeName, status.podIPs, spec.host]
  ResourceFieldSelector.resource: [limits.cpu, requests.memory, limits.ephemeral-storage, limits.hugepages-2Mi]
  Container.restartPolicy EphemeralContainer.restartPolicy: [Always, Never, OnFailure]
  ContainerResizePolicy.restartPolicy: [NotRequired, RestartContainer]
  resourceName: [cpu, memory]
  recursiveReadOnly: [Disabled, IfPossible, Enabled]
  seLinuxChangePolicy: [Recursive, MountOption]
  PodOS.name: [linux, windows]
  mountPath devicePath: [/a, /b, /c]
  serviceAccountName serviceAccount: [default]
  priorityClassName: [high, system-node-critical]
  runtimeClassName: [sandbox]
  clusterIP clusterIPs: [None, 10.96.0.10, "fd00:96::a"]
  nodePort healthCheckNodePort: [30001, 30002]
  trafficDistribution: [PreferClose, PreferSameZone, PreferSameNode]
  ipMode: [VIP, Proxy]
  Secret.type: [Opaque, kubernetes.io/tls, kubernetes.io/basic-auth, kubernetes.io/ssh-auth, kubernetes.io/dockercfg, kubernetes.io/dockerconfigjson, kubernetes.io/service-account-token]
  LimitRangeItem.type: [Pod, Container, PersistentVolumeClaim, example.com/a]
anchors:
- &condition {type: Ready, status: "True", reason: Because, message: a, lastTransitionTime: "2020-01-01T00:00:00Z"}
- &running {name: a, image: a, imageID: a, ready: true, restartCount: 1, state: {running: {startedAt: "2020-01-01T00:00:00Z"}}, lastState: {terminated: {exitCode: 1}}}
- &volume {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce]}
- &secret {name: a, namespace: a}
Pod:
- metadata: {labels: {app: one}}
  spec: {$pod: true}
- metadata: {labels: {app: one}, annotations: {a: b}}
  spec: &scheduled
    nodeName: node-1
    activeDeadlineSeconds: 100
    containers: [{name: a, image: a, resources: {requests: {cpu: 100m, memory: 1Mi}, limits: {cpu: "1", memory: 1Gi}}}]
    resourceClaims: [{name: a, resourceClaimTemplateName: a}]
  status:
    phase: Running
    conditions: [*condition]
    podIP: 192.0.2.1
    podIPs: [{ip: 192.0.2.1}, {ip: "2001:db8::1"}]
    hostIP: 192.0.2.2
    hostIPs: [{ip: 192.0.2.2}]
    containerStatuses: [*running]
    resourceClaimStatuses: [{name: a, resourceClaimName: a}]
- spec: {nodeName: node-1, restartPolicy: Never, containers: [{name: a, image: a}], initContainers: [{name: b, image: b}]}
  status:
    containerStatuses: [{name: a, image: a, imageID: a, ready: false, restartCount: 0, state: {terminated: {exitCode: 0}}}]
    initContainerStatuses: [{name: b, image: b, imageID: b, ready: false, restartCount: 0, state: {waiting: {reason: Because}}}]
- metadata:
    finalizers: [example.com/a, example.com/b]
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: a, uid: a, controller: true}]
  spec: *scheduled
PodTemplate:
- template: {metadata: {labels: {app: one}}, spec: {$pod: true}}
ReplicationController:
- spec: {replicas: 2, selector: {app: one}, template: {metadata: {labels: {app: one}}, spec: {$pod: true}}}
  status: {replicas: 2, readyReplicas: 1, availableReplicas: 1, conditions: [*condition]}
Binding:
- {metadata: {annotations: {a: b}}, target: {kind: Node, name: node-1}}
Namespace:
- {}
- {metadata: {labels: {pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/enforce-version: latest}}, spec: {finalizers: [example.com/a]}, status: {phase: Active, conditions: [*condition]}}
ServiceAccount:
- {secrets: [{name: a}, {name: b}], imagePullSecrets: [{name: a}], automountServiceAccountToken: false}
ConfigMap:
- {data: {a: b, c.d: e}, binaryData: {b: YQ==}}
- {data: {a: b}, immutable: true}
- metadata:
    annotations: {a: b}
    finalizers: [example.com/a, example.com/b]
    ownerReferences: [{apiVersion: v1, kind: Pod, name: a, uid: a, controller: true}, {apiVersion: v1, kind: Pod, name: b, uid: b}]
Secret:
- {data: {a: YQ==}, stringData: {b: c}}
- {type: kubernetes.io/tls, data: {tls.crt: YQ==, tls.key: YQ==}, immutable: true}
- {type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
- {type: kubernetes.io/dockercfg, data: {.dockercfg: e30=}}
- {type: kubernetes.io/basic-auth, stringData: {username: a}}
- {type: kubernetes.io/ssh-auth, stringData: {ssh-privatekey: a}}
- {type: kubernetes.io/service-account-token, metadata: {annotations: {kubernetes.io/service-account.name: a}}}
Endpoints:
- subsets:
  - addresses: [{ip: 192.0.2.1, hostname: a, nodeName: a, targetRef: {kind: Pod, name: a}}]
    notReadyAddresses: [{ip: 192.0.2.2}]
    ports: [{name: a, port: 80, appProtocol: http}, {name: b, port: 53, protocol: UDP}]
Event:
- {involvedObject: {kind: Pod, name: a, namespace: $ns}, reason: Tried, message: a, type: Normal, count: 2, source: {component: a}, firstTimestamp: "2020-01-01T00:00:00Z"}
- involvedObject: {kind: Pod, name: a, namespace: $ns}
  eventTime: "2020-01-01T00:00:00.000000Z"
  series: {count: 2, lastObservedTime: "2020-01-01T00:00:01.000000Z"}
  action: Try
  reason: Tried
  reportingComponent: example.com/a
  reportingInstance: a
Node:
- {}
- spec: {podCIDR: 192.0.2.0/24, podCIDRs: [192.0.2.0/24, "2001:db8::/64"], providerID: a, taints: [{key: a, value: b, effect: NoSchedule}]}
  status:
    capacity: {cpu: "2", memory: 1Gi, pods: "10"}
    conditions: [*condition]
    addresses: [{type: InternalIP, address: 192.0.2.1}, {type: Hostname, address: a}]
    images: [{names: [a], sizeBytes: 1}]
    config: {active: {configMap: {namespace: a, name: a, uid: a, resourceVersion: "1", kubeletConfigKey: a}}}
LimitRange:
- spec:
    limits:
    - {type: Container, min: {cpu: 100m}, max: {cpu: "2"}, default: {cpu: "1"}, defaultRequest: {cpu: 500m}, maxLimitRequestRatio: {cpu: "4"}}
    - {type: Pod, max: {memory: 1Gi}}
    - {type: PersistentVolumeClaim, max: {storage: 1Ti}}
ResourceQuota:
- {spec: {hard: {pods: "10", requests.cpu: "2"}, scopes: [NotTerminating]}, status: {hard: {pods: "10"}, used: {pods: "1"}}}
- spec: {hard: {pods: "10"}, scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [high]}]}}
Service:
- spec: {selector: {app: one}, ports: [{port: 80}]}
- spec: {clusterIP: None, ipFamilyPolicy: PreferDualStack}
- spec: {type: ExternalName, externalName: a.example.com}
- spec: {clusterIP: 10.96.0.10, ports: [{port: 80, targetPort: http}], externalIPs: [192.0.2.1], sessionAffinity: ClientIP}
- spec: {type: NodePort, ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv6, IPv4], ports: [{name: a, port: 80, nodePort: 30001}, {name: b, port: 53, protocol: UDP}]}
- spec: {type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerClass: example.com/a, loadBalancerSourceRanges: [192.0.2.0/24], ports: [{port: 80}]}
  status: {loadBalancer: {ingress: [{ip: 192.0.2.1, ports: [{port: 80, protocol: TCP}]}, {hostname: a.example.com}]}, conditions: [*condition]}
PersistentVolumeClaim:
- spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, storageClassName: expandable, volumeName: a, volumeAttributesClassName: a}
  status: {phase: Bound, capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], allocatedResources: {storage: 2Gi}, allocatedResourceStatuses: {storage: NodeResizePending}, conditions: [*condition]}
- spec: {accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}}, volumeMode: Block, selector: {matchLabels: {a: b}}, dataSource: {kind: PersistentVolumeClaim, name: a}}
- spec: {accessModes: [ReadOnlyMany], resources: {requests: {storage: 1Gi}}, dataSourceRef: {apiGroup: example.com, kind: Thing, name: a}}
PersistentVolume:
- {spec: {<<: *volume, hostPath: {path: /a}, claimRef: {name: a, namespace: a}}, status: {phase: Bound}}
- spec: {<<: *volume, local: {path: /a}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In, values: [b]}]}]}}}
- spec: {<<: *volume, volumeAttributesClassName: a, csi: {driver: a.example.com, volumeHandle: a, controllerPublishSecretRef: *secret, nodeStageSecretRef: *secret, nodePublishSecretRef: *secret, controllerExpandSecretRef: *secret, nodeExpandSecretRef: *secret}}
- spec: {<<: *volume, nfs: {server: a, path: /a}, mountOptions: [ro]}
- spec: {<<: *volume, iscsi: {targetPortal: a, iqn: "iqn.2020-01.com.example:a", lun: 1, initiatorName: "iqn.2020-01.com.example:b", secretRef: *secret}}
- spec: {<<: *volume, rbd: {monitors: [a], image: a, secretRef: *secret}}
- spec: {<<: *volume, cephfs: {monitors: [a]}}
- spec: {<<: *volume, glusterfs: {endpoints: a, path: a, endpointsNamespace: a}}
- spec: {<<: *volume, cinder: {volumeID: a, secretRef: *secret}}
- spec: {<<: *volume, azureFile: {secretName: a, shareName: a, secretNamespace: a}}
- spec: {<<: *volume, flexVolume: {driver: a, options: {a: b}}}
- spec: {<<: *volume, scaleIO: {gateway: a, system: a, volumeName: a, secretRef: *secret}}
- spec: {<<: *volume, storageos: {volumeName: a, secretRef: *secret}}
