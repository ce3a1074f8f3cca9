# The kinds of the family `access`, in the order in which they are created. Those that a server lacks are left out.
#   fields:       the values of a new object, by dotted path. With `sample`, its spec starts as that of the first sample
#   changes:      what a user may try to write. `$on` names a subresource
#   subresources: those that requests go to
#   inert:        no authorizer or admission plugin reads the kind, so users' writes need not be dry runs
#   exists:       false if the case starts without such objects
# `{$one: [...]}` is one of the values, `$any` the name of any object, `$own` that of this one, `$new` that of none,
# `$space` a namespace, and `$signer` a signer. `{$uid: KIND}` is the UID of the object that is named like this one.
anchors:
- &named {name: $any}
- &placed {namespace: $space, name: $any}
- &volume
  $one:
  - {name: a, secret: {secretName: $any}}
  - {name: a, configMap: *named}
  - {name: a, persistentVolumeClaim: {claimName: $any}}
  - {name: a, persistentVolumeClaim: {claimName: $any}}
  - {name: a, projected: {sources: [{$one: [{secret: *named}, {configMap: *named}]}]}}
  - {name: a, csi: {driver: $any, nodePublishSecretRef: *named}}
  - {name: a, cephfs: {monitors: [a], secretRef: *named}}
  - {name: a, azureFile: {secretName: $any, shareName: a}}
  - {name: a, emptyDir: {}}
- &container
  name: a
  image: a
  envFrom: {$one: [[], [], [{secretRef: *named}], [{configMapRef: *named}]]}
  env: {$one: [[], [], [{name: A, valueFrom: {$one: [{secretKeyRef: {name: $any, key: a}}, {configMapKeyRef: {name: $any, key: a}}]}}]]}
- &plain {name: a, image: a}
- &mirror
  metadata.annotations: {kubernetes.io/config.mirror: a}
  metadata.ownerReferences: [{apiVersion: v1, kind: Node, name: $own, uid: {$uid: nodes}, controller: true}]
  spec: {nodeName: $own, containers: [*plain]}
- &param_kind
  $one:
  - {apiVersion: v1, kind: ConfigMap}
  - {apiVersion: v1, kind: Secret}
  - {apiVersion: example.com/v1, kind: Widget}
  - {apiVersion: example.com/v1, kind: Unknown}
  - null
- &policy
  spec.paramKind: *param_kind
  spec.failurePolicy: Ignore
  spec.matchConstraints: {resourceRules: [{apiGroups: [none.test], apiVersions: [v1], resources: [nones], operations: [CREATE]}]}
- &policy_changes [{spec.paramKind: *param_kind}, {spec.paramKind: *param_kind, spec.failurePolicy: Invalid}]
- &param_ref
  $one:
  - {name: $any, parameterNotFoundAction: Allow}
  - {name: $any, namespace: $space, parameterNotFoundAction: Allow}
  - {selector: {}, namespace: {$one: [$space, ""]}, parameterNotFoundAction: Allow}
- &binding {spec.policyName: {$one: [$any, $any, $new]}, spec.paramRef: *param_ref}
- &binding_changes [{spec.policyName: $any}, {spec.paramRef: *param_ref}, {spec.paramRef: null}, {spec.policyName: ""}]

fixtures:
- path: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  body:
    metadata: {name: widgets.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {plural: widgets, kind: Widget}
      versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]

# Changes for every kind. requests.py adds those of the owners.
changes:
- {metadata.annotations: {a: $any}}
- {metadata.finalizers: [example.com/a]}
- {metadata.labels.a: $any}

# What a kubelet does, and so most requests of nodes. A verb that is repeated is drawn more often.
kubelet:
  nodes: [get, list, create, update, patch, apply]
  nodes/status: [update, patch]
  pods: [get, list, watch, delete, create, create, create, create, create, create]
  pods/status: [update, patch, apply]
  pods/eviction: [create]
  serviceaccounts: [get]
  serviceaccounts/token: [create, create, create, create, create, create]
  secrets: [get, get, list, watch]
  configmaps: [get, watch]
  persistentvolumes: [get]
  persistentvolumeclaims: [get]
  persistentvolumeclaims/status: [update, patch, patch]
  volumeattachments: [get]
  resourceclaims: [get]
  resourceslices: [create, update, delete, list, deletecollection]
  leases: [create, update]
  csinodes: [create, patch]
  certificatesigningrequests: [create]
  podcertificaterequests: [create, create, list]

kinds:
  # They have no address, so no server connects to a kubelet.
  nodes:
    subresources: [status, proxy]
    changes:
    - {spec.taints: [{key: a, effect: NoSchedule}]}
    - {spec.unschedulable: true}
    - {spec.configSource: {configMap: {namespace: a, name: a, kubeletConfigKey: a}}}
    - &labels
      metadata.labels:
        $one:
        - {kubernetes.io/os: linux}
        - {node-restriction.kubernetes.io/a: ""}
        - {a.node-restriction.kubernetes.io/a: b}
        - {a.k8s.io/a: b, kubernetes.io/a: b}
        - {a.node.kubernetes.io/a: b, kubelet.kubernetes.io/a: b}
        - {node-role.kubernetes.io/control-plane: ""}
    - {<<: *labels, $on: status}
    - {$on: status, status.phase: Running}
  serviceaccounts:
    subresources: [token]
  csidrivers:
    fields: {spec.tokenRequests: {$one: [[], [{audience: $any}]]}}
  persistentvolumes:
    subresources: [status]
    fields:
      spec:
        accessModes: [ReadWriteOnce]
        capacity: {storage: "1"}
        claimRef: *placed
        csi:
          $one:
          - {driver: $any, volumeHandle: a, nodePublishSecretRef: *placed}
          - {driver: $any, volumeHandle: a, nodeStageSecretRef: *placed}
          - {driver: $any, volumeHandle: a, nodeExpandSecretRef: *placed}
          - {driver: $any, volumeHandle: a, controllerPublishSecretRef: *placed}
  persistentvolumeclaims:
    subresources: [status]
    fields:
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: "1"}}, volumeName: $any}
    changes:
    - {$on: status, status.capacity: {storage: "2"}}
    - {$on: status, status.allocatedResources: {storage: "2"}}
    - {$on: status, status.phase: Lost}
  resourceclaims:
    subresources: [status]
    fields: {spec.devices: {}}
    changes:
    - {$on: status, status.allocation: {}}
    - {$on: status, status.allocation: {}, status.reservedFor: [{resource: pods, name: a, uid: a}]}
  pods:
    subresources: [status, status, eviction, log, exec, resize, ephemeralcontainers]
    fields:
      spec:
        nodeName: {$one: [$own, $any]}
        serviceAccountName: {$one: [$own, $own, $name-a]}
        automountServiceAccountToken: false
        imagePullSecrets: {$one: [[], [], [*named]]}
        resourceClaims: {$one: [[], [{name: a, resourceClaimName: $any}]]}
        containers: [*container]
        volumes: [*volume, {name: b, projected: {sources: [{serviceAccountToken: {path: a, audience: $any}}]}}]
    changes:
    - *mirror
    - *mirror
    - {<<: *mirror, spec: {nodeName: $any, containers: [*plain]}}
    - {<<: *mirror, spec: {nodeName: $own, containers: [*container], volumes: [*volume]}}
    - {<<: *mirror, metadata.ownerReferences: {$one: [[], [{apiVersion: v1, kind: Node, name: $own, uid: a, controller: {$one: [true, false]}}]]}}
    - {$on: status, status.phase: Running}
    - {$on: status, status.resourceClaimStatuses: [{name: a, resourceClaimName: $any}]}
    - {$on: ephemeralcontainers, spec.ephemeralContainers: [{name: b, image: a}]}
  volumeattachments:
    subresources: [status]
    fields:
      spec: {attacher: a, nodeName: $any, source: {persistentVolumeName: $any}}
  resourceslices:
    fields:
      spec: {driver: a.example.com, nodeName: $any, pool: {name: a, resourceSliceCount: 1}}
  podcertificaterequests:
    exists: false
    sample: true
    fields:
      spec.podName: $own
      spec.podUID: {$uid: pods}
      spec.serviceAccountName: $own
      spec.serviceAccountUID: {$uid: serviceaccounts}
      spec.nodeName: $own
      spec.nodeUID: {$one: [{$uid: nodes}, {$uid: nodes}, a]}
  roles: {}
  clusterroles:
    changes:
    - {aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}}
  rolebindings: {}
  clusterrolebindings: {}
  validatingadmissionpolicies:
    subresources: [status]
    fields: {<<: *policy, spec.validations: [{expression: "true"}]}
    changes: *policy_changes
  validatingadmissionpolicybindings:
    fields: {<<: *binding, spec.validationActions: [Deny]}
    changes: *binding_changes
  mutatingadmissionpolicies:
    fields:
      <<: *policy
      spec.reinvocationPolicy: Never
      spec.mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}]
    changes: *policy_changes
  mutatingadmissionpolicybindings:
    fields: *binding
    changes: *binding_changes
  certificatesigningrequests:
    inert: true
    sample: true
    subresources: [approval, status]
    fields: {spec.signerName: $signer}
    changes:
    - {$on: approval, status.conditions: [{type: {$one: [Approved, Denied]}, status: "True"}]}
    - {$on: status, status.conditions: [{type: Failed, status: "True"}]}
  secrets: {inert: true}
  configmaps: {inert: true}
  leases: {inert: true}
  csinodes: {inert: true, fields: {spec.drivers: []}}
  widgets: {inert: true}
