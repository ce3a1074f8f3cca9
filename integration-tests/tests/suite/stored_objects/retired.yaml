# Objects in versions that are no longer served, or no longer stored.
---
apiVersion: extensions/v1beta1
kind: Deployment
metadata: {name: old}
spec: {rollbackTo: {revision: 2}, template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}}
---
apiVersion: apps/v1beta1
kind: Deployment
metadata: {name: old}
spec: {rollbackTo: {revision: 2}, template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}}
---
apiVersion: apps/v1beta2
kind: Deployment
metadata: {name: old}
spec: {selector: {matchLabels: {app: one}}, template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}}
---
apiVersion: extensions/v1beta1
kind: DaemonSet
metadata: {name: old}
spec: {templateGeneration: 3, template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}}
---
apiVersion: extensions/v1beta1
kind: ReplicaSet
metadata: {name: old}
spec: {template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}}
---
apiVersion: apps/v1beta1
kind: StatefulSet
metadata: {name: old}
spec:
  serviceName: old
  template: {metadata: {labels: {app: one}}, spec: {containers: [{name: c, image: i}]}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
apiVersion: extensions/v1beta1
kind: Ingress
metadata: {name: old}
spec:
  backend: {serviceName: old, servicePort: 80}
  rules: [{host: example.com, http: {paths: [{path: /, backend: {serviceName: web, servicePort: http}}]}}]
---
apiVersion: networking.k8s.io/v1beta1
kind: Ingress
metadata: {name: old}
spec:
  backend: {serviceName: old, servicePort: 80}
  rules: [{host: example.com, http: {paths: [{path: /, backend: {serviceName: web, servicePort: http}}]}}]
---
apiVersion: extensions/v1beta1
kind: NetworkPolicy
metadata: {name: old}
spec: {podSelector: {}, ingress: [{ports: [{port: 80, protocol: TCP}]}], egress: [{ports: [{port: 53, protocol: UDP}], to: [{ipBlock: {cidr: 10.1.0.0/16, except: [10.1.1.0/24]}}]}]}
---
apiVersion: policy/v1beta1
kind: PodDisruptionBudget
metadata: {name: old}
spec: {minAvailable: 1, selector: {}}
---
apiVersion: policy/v1beta1
kind: PodDisruptionBudget
metadata: {name: old}
spec: {minAvailable: 1, selector: {matchExpressions: [{key: pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match, operator: DoesNotExist}]}}
---
apiVersion: batch/v1beta1
kind: CronJob
metadata: {name: old}
spec: {schedule: "0 0 * * *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: old}
spec: {maxReplicas: 3, targetCPUUtilizationPercentage: 50, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: old}}
---
apiVersion: autoscaling/v2beta2
kind: HorizontalPodAutoscaler
metadata: {name: old}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: old}}
---
apiVersion: events.k8s.io/v1beta1
kind: Event
metadata: {name: old}
eventTime: "2020-01-01T00:00:00.000000Z"
action: Try
reason: Tried
type: Normal
note: It was tried
reportingController: example.com/old
reportingInstance: old
regarding: {kind: Pod, name: old, namespace: default}
---
apiVersion: discovery.k8s.io/v1beta1
kind: EndpointSlice
metadata: {name: old}
addressType: IPv4
ports: [{port: 80}]
endpoints:
- {addresses: [10.1.0.1], topology: {kubernetes.io/hostname: one, topology.kubernetes.io/zone: a}}
- {addresses: [10.1.0.2], nodeName: one, topology: {kubernetes.io/hostname: one}, hints: {forZones: [{name: a}]}}
---
apiVersion: storage.k8s.io/v1beta1
kind: CSIDriver
metadata: {name: old}
spec: {}
---
apiVersion: storage.k8s.io/v1beta1
kind: StorageClass
metadata: {name: old}
provisioner: example.com/old
---
apiVersion: coordination.k8s.io/v1beta1
kind: Lease
metadata: {name: old}
spec: {holderIdentity: me}
---
apiVersion: scheduling.k8s.io/v1beta1
kind: PriorityClass
metadata: {name: old}
value: 1
---
apiVersion: node.k8s.io/v1alpha1
kind: RuntimeClass
metadata: {name: old}
spec: {runtimeHandler: old, scheduling: {nodeSelector: {a: b}}}
---
apiVersion: rbac.authorization.k8s.io/v1alpha1
kind: ClusterRole
metadata: {name: old}
rules: [{apiGroups: [""], resources: [pods], resourceNames: [old], verbs: [get]}, {nonResourceURLs: [/old], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1alpha1
kind: RoleBinding
metadata: {name: old}
roleRef: {kind: Role, name: old}
subjects: [{kind: User, name: "*"}, {kind: ServiceAccount, name: old}]
---
apiVersion: rbac.authorization.k8s.io/v1beta1
kind: ClusterRoleBinding
metadata: {name: old}
roleRef: {kind: ClusterRole, name: old}
subjects: [{kind: Group, name: dev}]
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingWebhookConfiguration
metadata: {name: old}
webhooks: [{name: old.example.com, clientConfig: {service: {name: old, namespace: default}}, rules: [{apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [nones]}]}]
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: ValidatingWebhookConfiguration
metadata: {name: old}
webhooks: [{name: old.example.com, clientConfig: {service: {name: old, namespace: default}}, rules: [{apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [nones]}]}]
---
apiVersion: admissionregistration.k8s.io/v1alpha1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: old}
spec: {policyName: old, validationActions: [Deny], paramRef: {name: old}}
---
apiVersion: certificates.k8s.io/v1beta1
kind: CertificateSigningRequest
metadata: {name: old}
spec: {request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISk1IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWFtRnVaVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkFmZkpZdkpLeUdXVHV5N1Y3NThBcFRCK2hDZXJybEUybTRvZDRMMkc5ZXBSbU82T21wekNNbTZZcGhQCjgxNU93NXZGQVFCSDJWZDNiSU5XU3RjbkV4S2dBREFLQmdncWhrak9QUVFEQWdOSUFEQkZBaUVBbVMzaCt5YWUKOWVHQ3JWYkdvNkdUVGNPQ0RqM25PV2dpbGUyTUdJQjN2UVFDSUNVM3pRRnVkTE1jRjZxZU13azZtTGUvL2dKZApNZ3JEZGYrd1NJa0xpbkNSCi0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}
status: {conditions: [{type: Approved}]}
---
apiVersion: certificates.k8s.io/v1beta1
kind: CertificateSigningRequest
metadata: {name: old}
spec: {usages: [digital signature, client auth], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIc01JR1RBZ0VBTURFeEZUQVRCZ05WQkFvTURITjVjM1JsYlRwdWIyUmxjekVZTUJZR0ExVUVBd3dQYzNsegpkR1Z0T201dlpHVTZiMjVsTUZrd0V3WUhLb1pJemowQ0FRWUlLb1pJemowREFRY0RRZ0FFcW90T000UWkrcTJMCkZybTFzSmYvZDRzUXZlNVlrS1pwMEw5WFZwbExncUlzUmVSRFRmbXkzTlFCV0xGQ3Nyc04wZFN1OVdZY1dKb3gKWndObmp4OGdVS0FBTUFvR0NDcUdTTTQ5QkFNQ0EwZ0FNRVVDSUNBQlh4UzFSSUF1aXgwR3lqanE3am41WVN4OQo3dnFpSWZKS2lDNlVSR0FDQWlFQTBwWDVBdmR2eDk1UFlRU2Zvelp2Nkk1dzNreENudGpaZnE4UldCeGhNa1E9Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}
---
apiVersion: certificates.k8s.io/v1beta1
kind: CertificateSigningRequest
metadata: {name: old}
spec: {usages: [digital signature, server auth], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlJQkRUQ0J0QUlCQURBeE1SVXdFd1lEVlFRS0RBeHplWE4wWlcwNmJtOWtaWE14R0RBV0JnTlZCQU1NRDNONQpjM1JsYlRwdWIyUmxPbTl1WlRCWk1CTUdCeXFHU000OUFnRUdDQ3FHU000OUF3RUhBMElBQk1uc2JNUTR4TS8yCnZNbVN6dlZUOEZRRXVvLzFKQWRTL2pQQ1dIVERET0pDSW1SRkM1cTMvREthbzliWnp1TGpxNVg0NlFlTnNBV1YKNWkyVzJZaUN2am1nSVRBZkJna3Foa2lHOXcwQkNRNHhFakFRTUE0R0ExVWRFUVFITUFXQ0EyOXVaVEFLQmdncQpoa2pPUFFRREFnTklBREJGQWlFQTJkQ3FBdmQ5eTVvdm9ZSmhCWlB4YXdFemRCaTkwTVZHZWluSlQzRjQ2NzBDCklGN05XVnpmTks4TjNmR3p1RlQ1dmJEdG8rVzBGMnBOMzJmczdQK3ZJcFRjCi0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1beta1
kind: FlowSchema
metadata: {name: old}
spec: {priorityLevelConfiguration: {name: old}}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1beta2
kind: PriorityLevelConfiguration
metadata: {name: old}
spec: {type: Limited, limited: {assuredConcurrencyShares: 7, limitResponse: {type: Reject}}}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1beta3
kind: PriorityLevelConfiguration
metadata: {name: old}
spec: {type: Limited, limited: {nominalConcurrencyShares: 0, limitResponse: {type: Reject}}}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1beta3
kind: PriorityLevelConfiguration
metadata: {name: old, annotations: {flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares: ""}}
spec: {type: Limited, limited: {limitResponse: {type: Reject}}}
