fixtures:
- {path: /apis/storage.k8s.io/v1/storageclasses, body: {metadata: {name: expandable}, provisioner: example.com/a, allowVolumeExpansion: true}}
values:
  fsGroupPolicy: [None, File, ReadWriteOnceWithFSType]
  volumeLifecycleModes: [Persistent, Ephemeral]
StorageClass:
- {provisioner: example.com/a, parameters: {a: b}, mountOptions: [ro], allowedTopologies: [{matchLabelExpressions: [{key: a, values: [b, c]}]}]}
CSIDriver:
- spec: {}
- spec: {tokenRequests: [{audience: a, expirationSeconds: 600}], requiresRepublish: true, volumeLifecycleModes: [Ephemeral], nodeAllocatableUpdatePeriodSeconds: 10}
CSINode:
- spec: {drivers: [{name: a.example.com, nodeID: a, topologyKeys: [a], allocatable: {count: 1}}]}
CSIStorageCapacity:
- {storageClassName: a, capacity: 1Gi, maximumVolumeSize: 1Gi, nodeTopology: {matchLabels: {a: b}}}
VolumeAttachment:
- spec: {attacher: a.example.com, nodeName: a, source: {persistentVolumeName: a}}
  status: {attached: true, attachmentMetadata: {a: b}, attachError: {message: a, time: "2020-01-01T00:00:00Z"}}
- spec: {attacher: a.example.com, nodeName: a, source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: a.example.com, volumeHandle: a}}}}
VolumeAttributesClass:
- {driverName: a.example.com, parameters: {a: b}}
