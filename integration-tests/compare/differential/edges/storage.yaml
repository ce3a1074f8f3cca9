anchors:
- &term {matchLabelExpressions: [{key: failure-domain.beta.kubernetes.io/zone, values: [a]}]}
- &attachment {attacher: a.example.com, nodeName: a}
StorageClass:
- {provisioner: A/-, parameters: {"": a}, allowedTopologies: [{}, *term, *term, {matchLabelExpressions: [{key: a}, {key: a, values: [a, a]}]}]}
- {provisioner: a, allowedTopologies: [*term]}
CSIDriver:
- spec: {tokenRequests: [{audience: a, expirationSeconds: 599}, {audience: a}, {audience: b, expirationSeconds: 4294967297}], nodeAllocatableUpdatePeriodSeconds: 9}
- spec: {serviceAccountTokenInSecrets: true}
CSINode:
- spec: {drivers: [{name: a, nodeID: {$times: [257, a]}, topologyKeys: ["", a, a], allocatable: {count: -1}}, {name: a}]}
- spec: {drivers: [{name: a, nodeID: {$times: [193, a]}}]}
CSIStorageCapacity:
- {storageClassName: a, capacity: "-1", maximumVolumeSize: "-1"}
- {storageClassName: a, nodeTopology: {matchLabels: {beta.kubernetes.io/os: a}, matchExpressions: [{key: beta.kubernetes.io/arch, operator: Exists}]}}
VolumeAttachment:
- spec: {<<: *attachment, source: {persistentVolumeName: ""}}
- spec: {<<: *attachment, source: {persistentVolumeName: a, inlineVolumeSpec: {}}}
- spec:
    <<: *attachment
    source: {inlineVolumeSpec: {claimRef: {}, capacity: {storage: 1Gi}, persistentVolumeReclaimPolicy: Delete, nodeAffinity: {}, storageClassName: a, volumeMode: Block}}
- - spec: {<<: *attachment, source: {persistentVolumeName: a}}
  - {status: {attachError: {message: {$times: [1025, a]}}, detachError: {errorCode: -1}}, $on: status}
VolumeAttributesClass:
- {driverName: a, parameters: {}}
