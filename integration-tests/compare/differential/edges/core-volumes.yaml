anchors:
- &volume {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce]}
- &csi {driver: a.example.com, volumeHandle: a}
- &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
- &class volume.beta.kubernetes.io/storage-class
PersistentVolume:
- metadata: {annotations: {volume.beta.kubernetes.io/mount-options: ro}}
  spec: {capacity: {storage: "-1", cpu: "0"}, accessModes: [ReadWriteOncePod, ReadWriteOnce], hostPath: {path: /a/..}, persistentVolumeReclaimPolicy: Recycle, nodeAffinity: {}, volumeAttributesClassName: ""}
- metadata: {annotations: {volume.beta.kubernetes.io/mount-options: ro, *class : a}}
  spec: {<<: *volume, nfs: {server: a, path: /a}, persistentVolumeReclaimPolicy: Recycle}
- spec: {<<: *volume, local: {path: a/../b}, cephfs: {monitors: [a]}, flexVolume: {driver: a}}
- spec: {<<: *volume, local: {path: a/../b}}
- spec: {<<: *volume, glusterfs: {endpoints: a, path: a, endpointsNamespace: ""}}
- spec: {<<: *volume, gcePersistentDisk: {pdName: a, partition: 1}}
- spec: {<<: *volume, awsElasticBlockStore: {volumeID: a}}
- spec: {<<: *volume, flocker: {datasetName: a}}
- spec: {<<: *volume, quobyte: {registry: "a:1", volume: a, tenant: a}}
- spec: {<<: *volume, fc: {targetWWNs: [a], lun: 1}}
- spec: {<<: *volume, vsphereVolume: {volumePath: a}}
- spec: {<<: *volume, photonPersistentDisk: {pdID: a}}
- spec: {<<: *volume, portworxVolume: {volumeID: a}}
- spec: {<<: *volume, azureDisk: {diskName: a, diskURI: "https://a"}}
- spec: {<<: *volume, iscsi: {targetPortal: {$times: [64, a]}, iqn: eui.a, lun: 256, initiatorName: naa.a, chapAuthSession: true, secretRef: {}}}
- - spec: {<<: *volume, csi: *csi, volumeAttributesClassName: a, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: beta.kubernetes.io/os, operator: Exists}]}]}}}
  - spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}}
  - spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [a]}]}]}}}
  - spec: {volumeAttributesClassName: null, volumeMode: Block}
  - spec: {csi: {controllerExpandSecretRef: {name: a, namespace: a}}}
PersistentVolumeClaim:
- metadata: {annotations: {*class : a}}
  spec: {<<: *claim, resources: {requests: {storage: 1500m}, limits: {storage: 1500m}}}
- spec: {<<: *claim, dataSource: {kind: a, name: a}, dataSourceRef: {kind: b, name: a, namespace: a}}
- spec: {<<: *claim, dataSource: {apiGroup: example.com, kind: a, name: a}}
- - metadata: {annotations: {*class : a}}
    spec: *claim
  - spec: {storageClassName: a}
  - metadata: {annotations: {*class : null}}
    spec: {storageClassName: a}
  - metadata: {annotations: {*class : b}}
  - spec: {volumeName: a, resources: {requests: {storage: 1Gi}}}
- - spec: {<<: *claim, storageClassName: expandable, volumeName: a, volumeAttributesClassName: a}
  - status: {phase: Bound, capacity: {storage: 1Gi}, currentVolumeAttributesClassName: a, modifyVolumeStatus: {targetVolumeAttributesClassName: a, status: Pending}}
    $on: status
    $keep: true
  - spec: {resources: {requests: {storage: 1Gi}}}
  - spec: {resources: {requests: {storage: 1536Mi}}}
  - spec: {volumeAttributesClassName: null}
  - spec: {volumeAttributesClassName: ""}
  - status: {capacity: {storage: "-1"}, allocatedResources: {cpu: "1", "-": "1", example.com/a: "-1"}, allocatedResourceStatuses: {cpu: a}}
    $on: status
