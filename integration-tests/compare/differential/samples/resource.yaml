values:
  CELDeviceSelector.expression: ["true", "device.driver == 'a'", "device.attributes['a'].b", "1", "1 +"]
  allocationMode: [ExactCount, All]
  DeviceAttribute.version: [1.0.0, "1.0", 1.0.0-a+b]
anchors:
- &selectors [{cel: {expression: "device.driver == 'a'"}}]
# The Go server sees a change when a patch rewrites the notation of parameters, and `{}` has only one.
- &opaque {driver: a.example.com, parameters: {}}
- &exact {deviceClassName: a, selectors: *selectors, count: 2, capacity: {requests: {a: "1"}}}
- &first {name: b, firstAvailable: [{name: a, deviceClassName: a, allocationMode: All}]}
- &devices
  requests: [{name: a, exactly: *exact}, *first]
  constraints: [{requests: [a], matchAttribute: example.com/a}]
  config: [{requests: [a], opaque: *opaque}]
- &flat {<<: *devices, requests: [{<<: *exact, name: a}, *first]}
- &nodes {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In, values: [b]}]}]}
- &status
  allocation:
    devices: {results: [{request: a, driver: a.example.com, pool: a, device: a}], config: [{source: FromClaim, opaque: *opaque}]}
    nodeSelector: *nodes
  reservedFor: [{resource: pods, name: a, uid: a}]
  devices: [{driver: a.example.com, pool: a, device: a, data: {}, networkData: {interfaceName: a, ips: [192.0.2.1/24]}}]
- &slice {driver: a.example.com, pool: {name: a, generation: 1, resourceSliceCount: 1}}
- &device
  attributes: {a: {int: 1}, b: {bool: true}, c: {string: a}, example.com/d: {version: 1.0.0}}
  capacity: {a: {value: 1Gi}}
  taints: [{key: a, effect: NoSchedule, timeAdded: "2020-01-01T00:00:00Z"}]
- &shared
  allowMultipleAllocations: true
  capacity: {a: {value: "10", requestPolicy: {default: "2", validRange: {min: "2", max: "8", step: "2"}}}, b: {value: "10", requestPolicy: {default: "1", validValues: ["1", "2"]}}}
  bindsToNode: true
  bindingConditions: [a]
  bindingFailureConditions: [b]
DeviceClass:
- spec: {selectors: *selectors, config: [{opaque: *opaque}], extendedResourceName: example.com/a}
ResourceClaim:
- {spec: {devices: *devices}, status: *status}
v1beta1/ResourceClaim:
- {spec: {devices: *flat}, status: *status}
ResourceClaimTemplate:
- spec: {spec: {devices: {requests: [{name: a, exactly: {<<: *exact, tolerations: [{key: a, operator: Exists, effect: NoSchedule}]}}]}}}
- spec: {metadata: {labels: {a: b}}, spec: {devices: *devices}}
v1beta1/ResourceClaimTemplate:
- spec: {spec: {devices: *flat}}
ResourceSlice:
- spec: {<<: *slice, nodeName: a, devices: [{<<: *device, name: a}]}
- spec: {<<: *slice, nodeSelector: *nodes, devices: [{<<: *shared, name: a}]}
- spec: {<<: *slice, allNodes: true, sharedCounters: [{name: a, counters: {a: {value: "1"}}}]}
v1beta1/ResourceSlice:
- spec: {<<: *slice, nodeName: a, devices: [{name: a, basic: *device}, {name: b, basic: *shared}]}
DeviceTaintRule:
- spec: {deviceSelector: {driver: a.example.com, pool: a, device: a}, taint: {key: a, effect: NoExecute, timeAdded: "2020-01-01T00:00:00Z"}}
ResourcePoolStatusRequest:
- spec: {driver: a.example.com}
