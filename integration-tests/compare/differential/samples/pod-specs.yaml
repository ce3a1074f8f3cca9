# A sample with `$pod: true` in a pod spec is made once with each of these.
PodSpec:
- containers: [{name: a, image: "a:1"}]
- containers:
  - name: a
    image: example.com/a:latest
    command: [run]
    args: [a, b]
    ports: [{name: http, containerPort: 80}, {containerPort: 53, protocol: UDP, hostPort: 53, hostIP: 192.0.2.1}]
    env:
    - {name: A, value: a}
    - {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
    - {name: D, valueFrom: {configMapKeyRef: {name: a, key: a}}}
    - {name: E, valueFrom: {secretKeyRef: {name: a, key: a, optional: true}}}
    envFrom: [{prefix: A_, configMapRef: {name: a}}, {secretRef: {name: a}}]
    resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {cpu: "1", memory: 128Mi}}
    resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
  - {name: b, image: b, resources: {limits: {example.com/gpu: "1", hugepages-2Mi: 4Mi, memory: 1Gi}, claims: [{name: a}]}}
  resourceClaims: [{name: a, resourceClaimName: a}, {name: b, resourceClaimTemplateName: b}]
  imagePullSecrets: [{name: a}]
- containers:
  - name: a
    image: a
    livenessProbe: {httpGet: {path: /, port: 80, httpHeaders: [{name: A, value: a}]}, terminationGracePeriodSeconds: 5}
    readinessProbe: {tcpSocket: {port: http}}
    startupProbe: {grpc: {port: 90}}
    lifecycle: {postStart: {exec: {command: [a]}}, preStop: {sleep: {seconds: 1}}}
  initContainers:
  - {name: b, image: b}
  - {name: c, image: c, restartPolicy: Always, readinessProbe: {exec: {command: [a]}}, resources: {requests: {cpu: 1m}}}
  readinessGates: [{conditionType: example.com/a}]
  dnsPolicy: None
  dnsConfig: {nameservers: [192.0.2.1], searches: [example.com], options: [{name: ndots, value: "2"}]}
  hostAliases: [{ip: 192.0.2.1, hostnames: [a]}]
  hostname: a
  subdomain: b
- containers:
  - name: a
    image: a
    securityContext:
      capabilities: {add: [NET_ADMIN], drop: [ALL]}
      runAsUser: 1
      allowPrivilegeEscalation: false
      seccompProfile: {type: Localhost, localhostProfile: a}
      appArmorProfile: {type: Localhost, localhostProfile: a}
  os: {name: linux}
  securityContext:
    runAsNonRoot: true
    fsGroup: 1
    supplementalGroups: [2]
    sysctls: [{name: net.ipv4.tcp_syncookies, value: "1"}]
    seLinuxOptions: {level: s0}
    seccompProfile: {type: RuntimeDefault}
  hostUsers: false
  resources: {requests: {cpu: "1"}, limits: {cpu: "2", memory: 1Gi}}
- containers: [{name: a, image: a, ports: [{containerPort: 80}]}]
  os: {name: windows}
  hostNetwork: true
  securityContext: {windowsOptions: {hostProcess: true, runAsUserName: 'a\b', gmsaCredentialSpecName: a}}
- containers: [{name: a, image: a}]
  nodeSelector: {a: b}
  priorityClassName: high
  runtimeClassName: sandbox
  schedulingGates: [{name: a}, {name: b}]
  tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 5}, {key: b, operator: Exists}]
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {a: b}}, matchLabelKeys: [app]}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions: [{key: a, operator: In, values: [b]}, {key: b, operator: Gt, values: ["1"]}]
          matchFields: [{key: metadata.name, operator: In, values: [a]}]
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: a, operator: Exists}]}}]
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: zone, labelSelector: {matchExpressions: [{key: a, operator: In, values: [b]}]}, namespaces: [a], matchLabelKeys: [app]}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 1, podAffinityTerm: {topologyKey: zone, labelSelector: {}, namespaceSelector: {}, mismatchLabelKeys: [app]}}
- containers:
  - name: a
    image: a
    volumeMounts: [{name: a, mountPath: /a, subPath: a}, {name: b, mountPath: /b, readOnly: true, recursiveReadOnly: Enabled}]
    volumeDevices: [{name: c, devicePath: /dev/c}]
  volumes:
  - {name: a, emptyDir: {medium: Memory, sizeLimit: 1Gi}}
  - {name: b, hostPath: {path: /b, type: Directory}}
  - {name: c, persistentVolumeClaim: {claimName: a}}
  - {name: d, configMap: {name: a, items: [{key: a, path: a, mode: 256}]}}
  - {name: e, secret: {secretName: a, items: [{key: a, path: a}]}}
  - {name: f, downwardAPI: {items: [{path: a, fieldRef: {fieldPath: metadata.labels}}, {path: b, resourceFieldRef: {containerName: a, resource: limits.memory}}]}}
  - name: g
    projected:
      sources:
      - serviceAccountToken: {path: a, expirationSeconds: 600}
      - configMap: {name: a, items: [{key: a, path: b}]}
      - secret: {name: a, items: [{key: a, path: c}]}
      - downwardAPI: {items: [{path: d, fieldRef: {fieldPath: metadata.name}}]}
      - clusterTrustBundle: {signerName: example.com/a, labelSelector: {}, path: e}
      - podCertificate: {signerName: example.com/a, keyType: ED25519, credentialBundlePath: f}
  - {name: h, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}
  - {name: i, csi: {driver: a.example.com, nodePublishSecretRef: {name: a}}}
- containers: [{name: a, image: a}]
  volumes:
  - {name: a, nfs: {server: a, path: /a}}
  - {name: b, iscsi: {targetPortal: "192.0.2.1:3260", iqn: "iqn.2020-01.com.example:a", lun: 1, chapAuthSession: true, secretRef: {name: a}}}
  - {name: c, fc: {targetWWNs: [a], lun: 1}}
  - {name: d, rbd: {monitors: [a], image: a}}
  - {name: e, cephfs: {monitors: [a]}}
  - {name: f, glusterfs: {endpoints: a, path: a}}
  - {name: g, gitRepo: {repository: a, directory: a}}
  - {name: h, awsElasticBlockStore: {volumeID: a}}
  - {name: i, gcePersistentDisk: {pdName: a, readOnly: true}}
  - {name: j, azureDisk: {diskName: a, diskURI: "https://a.invalid/a.vhd"}}
  - {name: k, azureFile: {secretName: a, shareName: a}}
  - {name: l, cinder: {volumeID: a, secretRef: {name: a}}}
  - {name: m, flexVolume: {driver: a, options: {a: b}}}
  - {name: "n", flocker: {datasetName: a}}
  - {name: o, photonPersistentDisk: {pdID: a}}
  - {name: p, portworxVolume: {volumeID: a}}
  - {name: q, quobyte: {registry: "a:1", volume: a}}
  - {name: r, scaleIO: {gateway: a, system: a, volumeName: a, secretRef: {name: a}}}
  - {name: s, storageos: {volumeName: a, volumeNamespace: a, secretRef: {name: a}}}
  - {name: t, vsphereVolume: {volumePath: a}}
- containers:
  - name: a
    image: a
    restartPolicy: Never
    restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [1]}}]
    lifecycle: {stopSignal: SIGTERM}
  os: {name: linux}
  hostnameOverride: a
  volumes: [{name: a, emptyDir: {}}]
