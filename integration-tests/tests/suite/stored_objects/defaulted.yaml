# Objects that have the places where further defaults apply.
---
apiVersion: v1
kind: Pod
metadata: {name: full}
spec:
  hostNetwork: true
  serviceAccountName: one
  automountServiceAccountToken: false
  initContainers: [{name: i, image: "i:1", resources: {limits: {cpu: 1}}}]
  containers:
  - name: c
    image: i
    ports: [{containerPort: 80}]
    env: [{name: A, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: B, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}]
    livenessProbe: {httpGet: {port: 80}}
    lifecycle: {preStop: {httpGet: {port: 80}}}
  volumes:
  - {name: a}
  - {name: b, secret: {secretName: s}}
  - {name: c, configMap: {name: m}}
  - {name: d, hostPath: {path: /tmp}}
  - {name: e, downwardAPI: {items: [{path: p, fieldRef: {fieldPath: metadata.name}}]}}
  - {name: f, projected: {sources: [{serviceAccountToken: {path: t}}]}}
  - {name: g, rbd: {monitors: ["10.1.0.1:6789"], image: i}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: claims}
spec:
  serviceName: one
  selector: {matchLabels: {app: one}}
  template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
apiVersion: v1
kind: Service
metadata: {name: balanced}
spec: {type: LoadBalancer, clusterIP: 10.0.0.9, sessionAffinity: ClientIP, selector: {app: one}, ports: [{port: 80, nodePort: 30009}]}
---
{apiVersion: v1, kind: Service, metadata: {name: headless}, spec: {clusterIP: None, selector: {app: one}}}
---
{apiVersion: v1, kind: Service, metadata: {name: manual}, spec: {clusterIP: None}}
---
apiVersion: v1
kind: Service
metadata: {name: external}
spec: {type: ExternalName, externalName: example.com, internalTrafficPolicy: Cluster}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: clone}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, dataSource: {kind: PersistentVolumeClaim, name: one}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: iscsi}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  iscsi: {targetPortal: "10.1.0.1:3260", iqn: "iqn.2001-04.com.example:one", lun: 0}
---
{apiVersion: v1, kind: Node, metadata: {name: full}, spec: {podCIDR: 10.2.0.0/24}, status: {capacity: {cpu: 2}}}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: full}, spec: {limits: [{type: Container, max: {cpu: 2}, min: {memory: 1Mi}}]}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: full}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: one}, behavior: {scaleUp: {}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: full}
spec: {podSelector: {}, ingress: [{ports: [{port: 80}]}], egress: [{ports: [{port: 53}]}]}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata: {name: queued}
spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
---
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: one}
spec:
  signerName: example.com/signer
  usages: [client auth]
  request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISk1IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWFtRnVaVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkFmZkpZdkpLeUdXVHV5N1Y3NThBcFRCK2hDZXJybEUybTRvZDRMMkc5ZXBSbU82T21wekNNbTZZcGhQCjgxNU93NXZGQVFCSDJWZDNiSU5XU3RjbkV4S2dBREFLQmdncWhrak9QUVFEQWdOSUFEQkZBaUVBbVMzaCt5YWUKOWVHQ3JWYkdvNkdUVGNPQ0RqM25PV2dpbGUyTUdJQjN2UVFDSUNVM3pRRnVkTE1jRjZxZU13azZtTGUvL2dKZApNZ3JEZGYrd1NJa0xpbkNSCi0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=
