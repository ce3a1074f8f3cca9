anchors:
- &a {name: a, image: a}
- &plain {containers: [*a]}
- &long {$times: [65, a]}
- &field {fieldPath: metadata.name}
- &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- &sized {requests: {cpu: 100m, memory: 1Mi}, limits: {cpu: "1", memory: 1Gi}}
- &term {matchExpressions: [{key: a, operator: Exists}]}
- &ended {name: a, state: {terminated: {exitCode: 0}}}
- &digest "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
Pod:
# Images, whose form decides the pull policy.
- spec:
    containers:
    - {name: a, image: {$times: [64, a]}}
    - {name: b, image: {$times: [247, x]}}
    - {name: c, image: {$times: [248, x]}}
    - {name: d, image: "a:latest@sha256:0123456789abcdef0123456789abcdef"}
    - {name: e, image: "a:latest@md5:0123456789abcdef0123456789abcdef"}
    - {name: f, image: "[::1]:80/a"}
    - {name: g, image: "A/b"}
    - {name: h, image: "a_b.c/d"}
    - {name: i, image: "a__b--c.d:latest"}
    - {name: j, image: *digest}
    - {name: k, image: "a:b/c"}
    - {name: l, image: "localhost:1"}
# Optional fields that the samples lack.
- spec:
    securityContext: {appArmorProfile: {type: RuntimeDefault}}
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, minDomains: 1, nodeAffinityPolicy: Honor, nodeTaintsPolicy: Ignore}]
    containers:
    - name: a
      image: a
      env: [{name: A, valueFrom: {configMapKeyRef: {name: a, key: a, optional: true}}}]
      volumeMounts: [{name: a, mountPath: /a, mountPropagation: HostToContainer, subPathExpr: a}]
      lifecycle: {postStart: {httpGet: {port: 1}}, preStop: {tcpSocket: {port: 1}}}
      securityContext: {privileged: true, readOnlyRootFilesystem: true, windowsOptions: {runAsUserName: a}}
    volumes:
    - {name: a, awsElasticBlockStore: {<<: &disk {fsType: a, readOnly: true}, volumeID: a, partition: 1}}
    - {name: b, csi: {<<: *disk, driver: a, volumeAttributes: {a: b}}}
    - {name: c, cephfs: {monitors: [a], path: a, readOnly: true, secretFile: a, secretRef: {name: a}, user: a}}
    - {name: d, cinder: {<<: *disk, volumeID: a}}
    - {name: e, fc: {<<: *disk, wwids: [a]}}
    - {name: f, flexVolume: {<<: *disk, driver: a, secretRef: {name: a}}}
    - {name: g, flocker: {datasetUUID: a}}
    - {name: h, gcePersistentDisk: {<<: *disk, pdName: a, partition: 1}}
    - {name: i, gitRepo: {repository: a, revision: a}}
    - {name: j, glusterfs: {endpoints: a, path: a, readOnly: true}}
    - {name: k, iscsi: {<<: *disk, targetPortal: a, iqn: &iqn "iqn.2020-01.a:a", lun: 1, initiatorName: *iqn, chapAuthDiscovery: true, secretRef: {name: a}}}
    - {name: l, nfs: {server: a, path: /a, readOnly: true}}
    - {name: m, persistentVolumeClaim: {claimName: a, readOnly: true}}
    - {name: o, photonPersistentDisk: {pdID: a, fsType: a}}
    - {name: p, portworxVolume: {<<: *disk, volumeID: a}}
    - {name: q, quobyte: {registry: "a:1", volume: a, group: a, readOnly: true, tenant: a, user: a}}
    - {name: r, scaleIO: {<<: *disk, gateway: a, system: a, volumeName: a, storagePool: a}}
    - {name: s, secret: {secretName: a, optional: true}}
    - {name: t, storageos: {<<: *disk, volumeName: a}}
    - {name: u, vsphereVolume: {volumePath: a, storagePolicyName: a}}
    - {name: v, ephemeral: {volumeClaimTemplate: {spec: {<<: *claim, storageClassName: a, volumeAttributesClassName: a}}}}
- spec:
    containers: [{<<: *a, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: a, path: a, key: a, optional: true}}}]}]
    volumes:
    - {name: a, emptyDir: {}}
    - {name: b, image: {reference: a, pullPolicy: Never}}
    - name: c
      projected:
        sources:
        - clusterTrustBundle: {name: a, optional: true, path: a}
        - podCertificate: {signerName: example.com/a, keyType: ED25519, keyPath: b, certificateChainPath: c, maxExpirationSeconds: 3600}
# Annotations.
- metadata:
    annotations:
      kubernetes.io/config.mirror: a
      controller.kubernetes.io/pod-deletion-cost: "+1"
      scheduler.alpha.kubernetes.io/tolerations: '[{"operator":"Equal"},{"Key":"a","OPERATOR":"Exists","value":"b"}]'
      seccomp.security.alpha.kubernetes.io/pod: other
      container.seccomp.security.alpha.kubernetes.io/a: localhost/../b
      container.apparmor.security.beta.kubernetes.io/a: localhost/b
      container.apparmor.security.beta.kubernetes.io/b: other
  spec:
    resourceClaims: [{name: a, resourceClaimName: a}]
    securityContext: {seccompProfile: {type: Unconfined}}
    containers: [{<<: *a, securityContext: {seccompProfile: {type: Localhost, localhostProfile: a}, appArmorProfile: {type: Localhost, localhostProfile: a}}}]
- {metadata: {annotations: {scheduler.alpha.kubernetes.io/tolerations: "{}"}}, spec: *plain}
- {metadata: {annotations: {scheduler.alpha.kubernetes.io/tolerations: '[{"key":1}]'}}, spec: *plain}
- {metadata: {annotations: {scheduler.alpha.kubernetes.io/tolerations: "[a"}}, spec: *plain}
# Warnings.
- metadata:
    name: a.b
    annotations:
      scheduler.alpha.kubernetes.io/critical-pod: ""
      security.alpha.kubernetes.io/sysctls: ""
      seccomp.security.alpha.kubernetes.io/pod: unconfined
      container.seccomp.security.alpha.kubernetes.io/a: unconfined
      container.apparmor.security.beta.kubernetes.io/a: unconfined
  spec: &dubious
    nodeSelector: {beta.kubernetes.io/os: a, failure-domain.beta.kubernetes.io/region: a, failure-domain.beta.kubernetes.io/zone: a, beta.kubernetes.io/instance-type: a, node-role.kubernetes.io/master: a, app.kubernetes.io/created-by: a, scheduler.alpha.kubernetes.io/preferAvoidPods: a}
    affinity:
      nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: beta.kubernetes.io/arch, operator: In, values: ["-"]}]}}]}
      podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a}]}
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: beta.kubernetes.io/os, whenUnsatisfiable: ScheduleAnyway}]
    hostAliases: [{ip: "2001:DB8::1"}, {ip: "2001:DB8::1"}]
    imagePullSecrets: [{}, {}]
    terminationGracePeriodSeconds: -1
    containers:
    - {<<: *a, env: [{name: A}, {name: A, value: $(A)}], resources: {limits: {memory: 1m}}, ports: [{name: a, containerPort: 1, hostIP: 192.0.2.1}, {containerPort: 2, hostPort: 2}, {containerPort: 3}]}
    - {name: b, image: b, ports: [{name: a, containerPort: 1, hostPort: 1}, {containerPort: 2, hostPort: 2, hostIP: 192.0.2.1}, {containerPort: 3}]}
    volumes:
    - {name: a, configMap: {name: a, items: [{key: a, path: a}, {key: b, path: a/b}, {key: c, path: a}]}}
    - {name: b, projected: {sources: [{}, {serviceAccountToken: {path: a}}, {secret: {name: a, items: [{key: a, path: a/b}]}}]}}
    - {name: c, ephemeral: {volumeClaimTemplate: {spec: {<<: *claim, resources: {requests: {storage: 1m}}}}}}
# Volumes.
- metadata: {name: p}
  spec:
    containers: [*a]
    volumes:
    - {name: a, emptyDir: {sizeLimit: "-1"}, nfs: {}}
    - {name: b, iscsi: {targetPortal: *long, iqn: a, lun: 256, initiatorName: iqn.a}}
    - {name: c, iscsi: {targetPortal: a, iqn: eui.0123456789abcdef, lun: 0, initiatorName: naa.0123456789abcdef}}
    - {name: d, flocker: {}}
    - {name: e, flocker: {datasetName: a/b, datasetUUID: a}}
    - {name: f, quobyte: {registry: "a:1", tenant: *long}}
    - {name: g, quobyte: {registry: "a,b:1"}}
    - {name: h, fc: {targetWWNs: [a], wwids: [a]}}
    - {name: i, fc: {}}
    - {name: j, flexVolume: {options: {kubernetes.io/a: b}}}
    - {name: k, azureDisk: {kind: Managed, diskURI: a}}
    - {name: l, ephemeral: {volumeClaimTemplate: {metadata: {name: a, labels: {"-": a}}, spec: {accessModes: [ReadWriteOncePod, ReadOnlyMany], dataSource: {kind: Other, name: a}, dataSourceRef: {kind: Other, name: b, namespace: a}}}}}
    - {name: m, persistentVolumeClaim: {claimName: p-l}}
    - {name: o, downwardAPI: {defaultMode: 512, items: [{path: ..a}, {path: /a, fieldRef: *field, resourceFieldRef: {resource: a}}, {path: a/../b, resourceFieldRef: {resource: a}}]}}
    - {name: p, ephemeral: {volumeClaimTemplate: {spec: {<<: *claim, dataSource: {kind: PersistentVolumeClaim, name: a}, dataSourceRef: {apiGroup: "-", kind: a, name: b}}}}}
    - {name: q, image: {pullPolicy: Other}}
    - {name: r, csi: {driver: *long, nodePublishSecretRef: {name: "-"}}}
    - {name: s, nfs: {server: a, path: a}}
- metadata: {name: {$times: [253, a]}}
  spec: {containers: [*a], volumes: [{name: a, ephemeral: {volumeClaimTemplate: {spec: *claim}}}]}
- spec:
    containers: [*a]
    volumes:
    - name: a
      projected:
        sources:
        - {serviceAccountToken: {path: a, expirationSeconds: 599}, secret: {name: a, items: [{key: a, path: a}, {key: b, path: a}]}}
        - serviceAccountToken: {path: ../a, expirationSeconds: 4294967297}
        - clusterTrustBundle: {name: a, signerName: a, path: b}
        - clusterTrustBundle: {name: "", labelSelector: {}, path: c}
        - clusterTrustBundle: {name: "example.com:a:-", path: d}
        - clusterTrustBundle: {signerName: "", path: e}
        - clusterTrustBundle: {signerName: a/b, path: f}
        - clusterTrustBundle: {signerName: a.-/-, path: f}
        - clusterTrustBundle: {}
        - podCertificate: {signerName: a, maxExpirationSeconds: 1, userAnnotations: {a: b}}
        - podCertificate: {signerName: kubernetes.io/a, keyType: ED25519, keyPath: a, maxExpirationSeconds: 86401}
- metadata: {annotations: {kubernetes.io/config.mirror: a}}
  spec: {containers: [*a], nodeName: a, volumes: [{name: a, projected: {sources: [{serviceAccountToken: {path: a}}]}}]}
# Containers.
- spec:
    terminationGracePeriodSeconds: 5
    volumes: [{name: a, emptyDir: {}}, {name: b, persistentVolumeClaim: {claimName: a}}]
    resourceClaims: [{name: a, resourceClaimName: a}, {name: b}, {name: c, resourceClaimName: a, resourceClaimTemplateName: a}]
    containers:
    - name: a
      image: " a"
      volumeMounts:
      - {name: a, mountPath: /a, mountPropagation: Bidirectional, recursiveReadOnly: Enabled, subPath: /a, subPathExpr: a}
      - {name: a, mountPath: /a, readOnly: true, recursiveReadOnly: Other}
      volumeDevices: [{name: a, devicePath: /a}, {name: b, devicePath: /../b}, {name: b, devicePath: /../b}]
      env:
      - {name: "=", valueFrom: {}}
      - {name: A, value: a, valueFrom: {fieldRef: {fieldPath: "spec.nodeName['a']"}}}
      - {name: B, valueFrom: {fieldRef: {apiVersion: v2, fieldPath: a}, resourceFieldRef: {resource: limits.cpu, divisor: "2"}}}
      - {name: C, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "2"}}}
      - {name: D, valueFrom: {resourceFieldRef: {resource: limits.ephemeral-storage, divisor: "2"}}}
      - {name: E, valueFrom: {resourceFieldRef: {resource: limits.hugepages-2Mi, divisor: "2"}}}
      - {name: F, valueFrom: {fileKeyRef: {volumeName: b, path: ../a, key: a}}}
      - {name: G, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['A-']"}}}
      envFrom: [{}, {configMapRef: {name: a}, secretRef: {name: a}}]
      resources: {requests: {example.com/a: "1", example.com/b: 1m, hugepages-2Mi: 1Mi, a: "1"}, limits: {example.com/b: "2"}, claims: [{name: d}, {name: a, request: "-"}, {name: a}]}
      livenessProbe: {successThreshold: 2, terminationGracePeriodSeconds: 0, exec: {}, grpc: {port: 0}}
      readinessProbe: {terminationGracePeriodSeconds: 1}
      lifecycle: {preStop: {sleep: {seconds: 6}}, postStart: {sleep: {seconds: -1}}, stopSignal: SIGHUP}
      restartPolicyRules: [{action: RestartAllContainers}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [CAP_SYS_ADMIN]}, procMount: Unmasked, appArmorProfile: {type: Localhost}, seccompProfile: {type: Localhost}}
    initContainers:
    - {name: b, image: b, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}], lifecycle: {}}
    - {name: c, image: c, restartPolicy: Always, restartPolicyRules: [{action: Restart, exitCodes: {operator: In}}]}
    - {name: d, image: d, securityContext: {privileged: true, allowPrivilegeEscalation: false, appArmorProfile: {}, seccompProfile: {}}}
    - {name: e, image: e, securityContext: {appArmorProfile: {type: Localhost, localhostProfile: " a"}, seccompProfile: {type: Unconfined, localhostProfile: a}}}
    - {name: f, image: f, securityContext: {appArmorProfile: {type: Unconfined, localhostProfile: a}}}
- spec:
    restartPolicy: Never
    resources: {requests: {cpu: "1"}, limits: {cpu: "1", hugepages-2Mi: 2Mi, ephemeral-storage: "1"}, claims: [{name: a}]}
    containers: [{<<: *a, restartPolicy: Never, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}], resources: {limits: {cpu: "2", hugepages-2Mi: 4Mi}, claims: [{name: a}]}}]
# Networks and namespaces.
- spec:
    containers: [{<<: *a, ports: [{containerPort: 1, hostPort: 2}], volumeDevices: [{name: a, devicePath: /a}]}]
    hostNetwork: true
    hostPID: true
    hostIPC: true
    hostUsers: false
    shareProcessNamespace: true
    setHostnameAsFQDN: true
    hostnameOverride: *long
    securityContext: {sysctls: [{name: net/a}, {name: kernel.sem}, {name: "-"}]}
    dnsConfig: {nameservers: {$times: [4, [192.0.2.01]]}, searches: {$times: [33, [*long]]}, options: [{}]}
- spec: {containers: [*a], dnsPolicy: None, nodeName: a, schedulingGates: [{name: a}, {name: a}], ephemeralContainers: [{name: b, image: b}], schedulingGroup: {}}
- spec: {containers: [*a], dnsPolicy: None, dnsConfig: {}}
# Scheduling.
- metadata: {labels: {a: b}}
  spec:
    containers: [*a]
    tolerations: [{key: a, operator: Exists, value: a, tolerationSeconds: 1}, {operator: Equal}, {key: a, operator: Gt, value: "01"}, {key: a, operator: Lt, value: "99999999999999999999"}]
    topologySpreadConstraints:
    - {maxSkew: 0, topologyKey: a, whenUnsatisfiable: ScheduleAnyway, minDomains: 0, matchLabelKeys: [a]}
    - {maxSkew: 1, topologyKey: a, whenUnsatisfiable: ScheduleAnyway, matchLabelKeys: [a], labelSelector: {matchLabels: {a: b}}}
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}
        preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 0
          preference:
            matchFields: [{key: a, operator: In}, {key: metadata.name, operator: Exists, values: ["-"]}]
            matchExpressions: [{key: a, operator: In}, {key: a, operator: Exists, values: [a]}, {key: a, operator: Gt}, {key: a}]
      podAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: a, labelSelector: {matchLabels: {a: b}}, matchLabelKeys: [a], mismatchLabelKeys: [a]}
        - {matchLabelKeys: [a], namespaces: ["-"]}
# Operating systems.
- spec:
    os: {name: windows}
    hostPID: true
    hostUsers: true
    resources: {}
    securityContext: {runAsUser: 1, seLinuxOptions: {}, windowsOptions: {hostProcess: true, gmsaCredentialSpec: "", runAsUserName: ""}}
    containers:
    - {<<: *a, lifecycle: {stopSignal: SIGHUP}, securityContext: {privileged: false, windowsOptions: {hostProcess: false, runAsUserName: "a\\b\\\n"}}}
    - {name: b, image: b, securityContext: {windowsOptions: {runAsUserName: '.\'}}}
    - {name: c, image: c, securityContext: {windowsOptions: {runAsUserName: " ."}}}
    - {name: d, image: d, securityContext: {windowsOptions: {runAsUserName: {$times: [105, "*"]}}}}
    - {name: e, image: e, securityContext: {windowsOptions: {runAsUserName: 'a\b\c'}}}
    - {name: f, image: f, securityContext: {windowsOptions: {runAsUserName: 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\a'}}}
- spec: {containers: [*a], os: {name: linux}, securityContext: {windowsOptions: {gmsaCredentialSpec: {$times: [65537, a]}}}}
# Updates.
- - metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: unconfined}}
    spec:
      containers: [*a]
      activeDeadlineSeconds: 10
      schedulingGates: [{name: a}]
      nodeSelector: {a: b}
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [*term]}}}
  - metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: null, kubernetes.io/config.mirror: a}}
    spec: {activeDeadlineSeconds: null, tolerations: null, schedulingGates: [{name: b}], nodeSelector: {a: c}, hostname: a}
  - spec: {activeDeadlineSeconds: 11}
  - spec: {containers: [{name: b, image: b}]}
  - spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [*term, *term]}}}}
  - spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{}]}}}}
  - {$on: binding, target: {name: a}}
- - spec: {containers: [*a], volumes: [{name: a, emptyDir: {}}]}
  - {$on: ephemeralcontainers, spec: {ephemeralContainers: [{<<: *a, targetContainerName: b, ports: [{containerPort: 1}], resources: *sized, lifecycle: {}, livenessProbe: {}, readinessProbe: {}, startupProbe: {}, resizePolicy: [{}], restartPolicy: Never, restartPolicyRules: [{}], volumeDevices: [{}], volumeMounts: [{name: a, mountPath: /a, subPath: a}]}]}}
  - $on: ephemeralcontainers
    spec:
      ephemeralContainers:
      - {name: b, image: b, command: [a], args: [a], workingDir: /a, imagePullPolicy: Never, terminationMessagePath: /a, terminationMessagePolicy: File, env: [{name: A}], envFrom: [{secretRef: {name: a}}], volumeMounts: [{name: a, mountPath: /a}], securityContext: {runAsUser: 1}, stdin: true, stdinOnce: true, tty: true, targetContainerName: a}
  - {$on: ephemeralcontainers, $keep: true, spec: {ephemeralContainers: [{name: b, image: b}]}}
  - {$on: ephemeralcontainers, spec: {ephemeralContainers: [{name: b, image: c}]}}
  - {$on: ephemeralcontainers, spec: {ephemeralContainers: null}}
  - {$on: status, status: {ephemeralContainerStatuses: [{name: b, allocatedResourcesStatus: [{name: a}]}]}}
  - {$on: binding, metadata: {name: other}, target: {name: a}}
  - {$on: binding, target: {kind: Pod}}
  - {$on: binding, $keep: true, metadata: {labels: {topology.kubernetes.io/zone: a}, annotations: {a: b}}, target: {name: a}}
  - {$on: binding, target: {name: b}}
  - {$on: eviction, metadata: {name: other}}
  - {$on: eviction, deleteOptions: {dryRun: [Other]}}
  - {$on: eviction, deleteOptions: {apiVersion: v1, kind: DeleteOptions, orphanDependents: true, propagationPolicy: Orphan}}
  - {$on: eviction, deleteOptions: {preconditions: {uid: a, resourceVersion: "1"}}}
  - {$on: eviction, deleteOptions: {ignoreStoreReadErrorWithClusterBreakingPotential: true}}
  - {$on: eviction, $keep: true}
  - {$on: binding, target: {name: b}}
- - {metadata: {annotations: {kubernetes.io/config.mirror: a}}, spec: {containers: [*a], nodeName: a}}
  - {$on: ephemeralcontainers, spec: {ephemeralContainers: [{name: b, image: b}]}}
  - &resized {$on: resize, spec: {containers: [{name: a, resources: {requests: {cpu: 200m}}}]}}
- - spec: {containers: [*a], os: {name: windows}}
  - *resized
  - {$on: status, status: {containerStatuses: [{name: a, user: {linux: {uid: 1, gid: 1}}}]}}
- - spec:
      containers: [{<<: *a, resources: *sized}]
      initContainers: [{name: b, image: b, resources: *sized}, {name: c, image: c, restartPolicy: Always, resources: *sized}]
  - *resized
  - {$on: resize, spec: {containers: [{name: a, resources: null}], initContainers: [{name: b, resources: null}, {name: c, resources: null}]}}
  - {$on: resize, spec: {containers: [{name: a, resources: &storage {requests: {ephemeral-storage: "1"}}}], initContainers: [{name: b, resources: *storage}, {name: c, resources: *storage}]}}
  - {$on: resize, spec: {initContainers: [{name: b, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]}}
  - {$on: resize, spec: {containers: [{name: d, image: d}], initContainers: [{name: c}, {name: b}]}}
  - {$on: resize, spec: {initContainers: [{name: c}, {name: b}]}}
  - {$on: status, $keep: true, status: {containerStatuses: [{name: a, state: {running: {}}}]}}
  - *resized
- - spec: {containers: [*a], resources: *sized}
  - {$on: resize, spec: {resources: {requests: {cpu: 200m}}}}
  - {$on: resize, spec: {resources: null}}
  - {$on: resize, spec: {resources: {requests: null, limits: {cpu: null, hugepages-2Mi: 2Mi}}}}
# Status.
- - spec:
      nodeName: a
      restartPolicy: Never
      resourceClaims: [{name: a, resourceClaimName: a}]
      containers: [{<<: *a, resources: {limits: {example.com/a: "1"}, claims: [{name: a}]}}]
  - $on: status
    status:
      observedGeneration: -1
      nominatedNodeName: b
      qosClass: Guaranteed
      conditions: [{type: "-", observedGeneration: -1}]
      podIP: 192.0.2.1
      podIPs: [{ip: 192.0.2.1}, {ip: 192.0.2.2}]
      hostIPs: [{ip: 192.0.2.1}, {ip: 192.0.2.2}, {ip: a}]
      resourceClaimStatuses: [{name: b, resourceClaimName: "-"}]
      extendedResourceClaimStatus: {requestMappings: [{containerName: b}, {containerName: a, resourceName: b}]}
      nodeAllocatableResourceClaimStatuses: [{resources: {example.com/a: "-1"}}]
      containerStatuses:
      - name: a
        user: {linux: {uid: -1, gid: -1, supplementalGroups: [-1]}}
        volumeMounts: [{name: a, mountPath: /a, volumeStatus: {image: {}}}]
        allocatedResourcesStatus: [{name: "claim:b"}, {name: b, resources: [{resourceID: a, message: ""}, {resourceID: a, health: Healthy}]}]
  - {$on: status, status: {extendedResourceClaimStatus: {}}}
  - $on: status
    status:
      message: a
      reason: a
      resize: InProgress
      startTime: "2020-01-01T00:00:00Z"
      resources: *sized
      allocatedResources: {cpu: 1500u}
      hostIP: "2001:DB8::1"
      hostIPs: [{ip: "2001:DB8::1"}]
      extendedResourceClaimStatus: {resourceClaimName: a, requestMappings: [{containerName: a, resourceName: example.com/a, requestName: a}]}
      containerStatuses:
      - name: a
        containerID: a
        started: true
        stopSignal: SIGTERM
        resources: {requests: {cpu: 1500u}}
        allocatedResources: {cpu: 1500u}
        state: {waiting: {reason: a, message: a}}
        lastState: {terminated: {exitCode: 1, signal: 1, reason: a, message: a, containerID: a, startedAt: "2020-01-01T00:00:00Z", finishedAt: "2020-01-01T00:00:00Z"}}
        user: {linux: {uid: 1, gid: 1, supplementalGroups: [1]}}
        volumeMounts: [{name: a, mountPath: /a, readOnly: true, recursiveReadOnly: Enabled}]
        allocatedResourcesStatus: [{name: "claim:a"}, {name: example.com/a, resources: [{resourceID: a, health: Healthy}]}]
  - {$on: status, $keep: true, status: {containerStatuses: [*ended], nodeAllocatableResourceClaimStatuses: [{resourceClaimName: a, containers: [a], resources: {cpu: "1"}}]}}
  - {$on: status, status: {containerStatuses: [{name: a, state: {running: {}}}]}}
  - *resized
# The summary in a table.
- - spec: {containers: [*a, {name: b, image: b}], initContainers: [{name: c, image: c, restartPolicy: Always}], readinessGates: [{conditionType: a}]}
  - {$on: status, $keep: true, status: {initContainerStatuses: [{name: c, restartCount: 1, state: {terminated: {exitCode: 1, signal: 9}}}]}}
  - $on: status
    $keep: true
    status:
      conditions: [{type: a, status: "True"}]
      initContainerStatuses: [{name: c, started: true, ready: true}]
      containerStatuses: [{name: a, state: {terminated: {exitCode: 0, reason: Completed}}}, {name: b, state: {terminated: {exitCode: 1}}}]
PodTemplate:
- template: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: unconfined}}, spec: *dubious}
- template: {spec: {containers: [*a], ephemeralContainers: [{name: b, image: b}], volumes: [{name: a, image: {}}]}}
ReplicationController:
- - metadata: {annotations: {non-convertible.kubernetes.io/selector: a, non-convertible.kubernetes.io/other: b}}
    spec: {template: {metadata: {labels: {a: b, c: d}}, spec: *plain}}
  - spec: {selector: {c: null}}
- spec: {replicas: -1, minReadySeconds: -1}
- spec: {selector: {a: b}, template: {spec: {containers: [*a], restartPolicy: Never, activeDeadlineSeconds: 1}}}
- - {metadata: {name: a.b}, spec: {template: {metadata: {labels: {a: b}}, spec: *plain}}}
  - {$on: status, status: {replicas: 1, fullyLabeledReplicas: 2, readyReplicas: 2, availableReplicas: 3, observedGeneration: -1}}
  - {$on: scale, spec: {replicas: -1}}
