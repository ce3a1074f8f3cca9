anchors:
- &driver a.example.com
- &slice {driver: *driver, pool: {name: a, generation: 1, resourceSliceCount: 1}}
- &local {<<: *slice, nodeName: a}
- &term {matchExpressions: [{key: a, operator: In, values: [b]}]}
- &nodes {nodeSelectorTerms: [*term]}
- &one {value: "1"}
- &uuid 123e4567-e89b-12d3-a456-426614174000
- &request {name: a, exactly: {deviceClassName: a}}
- &claim {devices: {requests: [*request, {name: b, firstAvailable: [{name: a, deviceClassName: a}]}]}}
- &device {driver: *driver, pool: a, device: a}
- &result {<<: *device, request: a}
- &allocation {devices: {results: [*result]}}
- &consumer {resource: pods, name: a, uid: a}
- &condition {type: A, status: "True", reason: A, message: a, lastTransitionTime: "2020-01-01T00:00:00Z"}
- &integer {int: 1}
- &many {a: *integer, b: *integer, c: *integer, d: *integer, e: *integer, f: *integer, g: *integer, h: *integer, i: *integer, j: *integer, k: *integer, l: *integer, m: *integer, "n": *integer, o: *integer, p: *integer, q: *integer}
- &much {a: *one, b: *one, c: *one, d: *one, e: *one, f: *one, g: *one, h: *one, i: *one, j: *one, k: *one, l: *one, m: *one, "n": *one, o: *one, p: *one}
DeviceClass:
- spec: {extendedResourceName: a, config: [{}, {opaque: {driver: A_, parameters: [1]}}, {opaque: {driver: *driver}}]}
- spec: {config: [{opaque: {driver: *driver, parameters: {a: {$times: [10240, a]}}}}]}
- spec: {selectors: [{}, {cel: {expression: "1"}}, {cel: {expression: "a"}}, {cel: {expression: {$times: [10241, " "]}}}]}
- spec:
    selectors:
    - cel: {expression: "device.attributes.all(a, device.attributes[a].all(b, device.attributes.all(c, device.attributes[c].all(d, a + b == c + d))))"}
    - cel: {expression: "device.capacity['a'].b.compareTo(quantity('1Gi')) > 0 && device.attributes['a'].v.isGreaterThan(semver('1.0.0'))"}
    - cel: {expression: "cel.bind(a, device.attributes['a'], a.b && device.allowMultipleAllocations)"}
v1/ResourceClaim:
- spec: {devices: {requests: [{name: a}, {<<: *request, name: b, firstAvailable: [{name: a, deviceClassName: a}]}, *request]}}
- spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, allocationMode: All, count: 2, tolerations: [{operator: Exists, value: a, effect: A}]}}]}}
- spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, adminAccess: true}}]}}
- spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, capacity: {requests: {/a: "1", a/: "1", a/b/c: "-1"}}}}]}}
- spec:
    devices:
      requests: [*request]
      constraints: [{}, {matchAttribute: a, requests: [b, a/b, a/b/c, a, a]}, {matchAttribute: /a, distinctAttribute: a/}, {distinctAttribute: a/b}]
      config: [{requests: [b]}]
- - spec: *claim
  - {$on: status, status: {reservedFor: [*consumer, *consumer, {}], devices: [*device, *device]}}
  - {$on: status, status: {allocation: {devices: {results: [{<<: *result, request: b/a, adminAccess: true}], config: [{source: A, requests: [c]}]}}}}
  - $on: status
    status:
      allocation:
        devices:
          results:
          - {<<: *result, shareID: a}
          - {<<: *result, shareID: 123E4567-E89B-12D3-A456-426614174000}
          - {<<: *result, shareID: "(123e4567-e89b-12d3-a456-426614174000)"}
          - {<<: *result, shareID: "urn:none:123e4567-e89b-12d3-a456-426614174000"}
  - $on: status
    status:
      allocation:
        allocationTimestamp: "2020-01-01T00:00:00Z"
        nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [a]}]}]}
        devices:
          config: [{source: FromClass, requests: [a], opaque: {driver: *driver, parameters: {}}}]
          results:
          - <<: *result
            shareID: *uuid
            consumedCapacity: {a: "1"}
            bindingConditions: [a]
            bindingFailureConditions: [b]
            tolerations: [{key: a, value: b, effect: NoExecute, tolerationSeconds: 1}]
      devices: [{<<: *device, shareID: *uuid, conditions: [*condition], networkData: {hardwareAddress: a}}]
  - {$on: status, $keep: true, status: {allocation: *allocation, reservedFor: [{<<: *consumer, apiGroup: a}]}}
  - {$on: status, status: {devices: [{<<: *device, data: [1], networkData: {ips: [a, "2001:DB8::1/64", 192.0.2.01/24]}}]}}
  - {$on: status, status: {allocation: {nodeSelector: *nodes}}}
  - {$on: status, status: {allocation: null, reservedFor: null}}
- - {metadata: {finalizers: [example.com/a]}, spec: *claim}
  - {$on: status, $keep: true, status: {allocation: *allocation}}
  - {spec: {devices: {requests: [*request]}}}
v1/ResourceClaimTemplate:
- spec: {metadata: {labels: {"a b": c}, name: a}, spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, adminAccess: true}}]}}}
- spec: {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, adminAccess: true}}]}}}
v1/ResourceSlice:
- spec: {driver: A.example.com, pool: {name: a, resourceSliceCount: 1}, allNodes: true}
- spec: {driver: *driver, pool: {name: a//b, generation: -1}}
- spec: {<<: *slice, nodeName: "", allNodes: false, perDeviceNodeSelection: true, nodeSelector: {nodeSelectorTerms: [*term, *term]}}
- spec: {<<: *local, sharedCounters: [{name: a, counters: {a: *one}}], devices: [{name: a, nodeName: a, consumesCounters: [{counterSet: a, counters: {a: *one}}]}]}
- spec: {<<: *local, devices: [{name: a, consumesCounters: [{counterSet: a, counters: {a: *one}}]}]}
- spec: {<<: *slice, perDeviceNodeSelection: true, devices: [{name: a, nodeName: a}, {name: b, allNodes: true}, {name: c, nodeSelector: *nodes}]}
- spec: {<<: *slice, perDeviceNodeSelection: true, devices: [{name: a}, {name: b, nodeName: "", allNodes: false}, {name: c, nodeName: a, allNodes: true}]}
- spec: {<<: *local, devices: [{name: a, attributes: {a: {}, b: {int: 1, bool: true}, c: {version: "1"}, /d: *integer, e/: *integer}}]}
- spec: {<<: *local, devices: [{name: a, attributes: *many, capacity: *much}]}
- spec: {<<: *local, devices: [{name: a, attributes: {a: {ints: {$times: [49, [1]]}}, b: {strings: [a]}, c: {versions: [a]}, d: {bools: [true]}}}]}
- spec: {<<: *local, devices: [{name: a, bindingConditions: [a]}, {name: b, bindingFailureConditions: [a]}, {name: c, bindingConditions: [a], bindingFailureConditions: [a]}]}
- spec:
    <<: *local
    devices: [{name: a, capacity: {a: *one}, nodeAllocatableResourceMappings: {cpu: {capacityKey: a, allocationMultiplier: "2"}}}]
- spec:
    <<: *local
    devices: [{name: a, nodeAllocatableResourceMappings: {example.com/a: {capacityKey: ""}, cpu: {capacityKey: a, allocationMultiplier: "0"}}}]
- spec: {<<: *local, devices: [{name: a, capacity: {a: {value: "1", requestPolicy: {default: "1"}}}}]}
- spec:
    <<: *local
    devices:
    - name: a
      allowMultipleAllocations: true
      capacity:
        a: {value: "4", requestPolicy: {default: "1", validValues: ["1"], validRange: {min: "1"}}}
        b: {value: "4", requestPolicy: {validValues: ["1"]}}
        c: {value: "4", requestPolicy: {validRange: {min: "1"}}}
        d: {value: "4", requestPolicy: {default: "3", validValues: ["2", "1", "5", "5"]}}
        e: {value: "4", requestPolicy: {default: "1", validRange: {}}}
        f: {value: "4", requestPolicy: {default: "1", validRange: {min: "6", max: "5"}}}
        g: {value: "4", requestPolicy: {default: "4", validRange: {min: "1", max: "3", step: "4"}}}
DeviceTaintRule:
- - spec: {deviceSelector: {deviceClassName: a, selectors: [{cel: {expression: "true"}}]}, taint: {key: a, value: b, effect: NoSchedule}}
  - {spec: {taint: {effect: NoExecute}}}
  - {$on: status, status: {conditions: [*condition]}}
  - {$on: status, status: {conditions: {$times: [9, [*condition]]}}}
- spec: {deviceSelector: {}, taint: &taint {key: a, effect: NoSchedule, timeAdded: "2020-01-01T00:00:00Z"}}
- spec: {deviceSelector: {all: false}, taint: *taint}
- spec: {deviceSelector: {all: true, driver: *driver}, taint: *taint}
- - spec: {deviceSelector: {all: true}, taint: *taint}
  - {spec: {deviceSelector: {all: null}}}
  - {spec: {deviceSelector: {pool: a}}}
ResourcePoolStatusRequest:
- spec: {driver: *driver, poolName: a//B, limit: 1001}
- - spec: {driver: *driver, poolName: a, limit: 1}
  - {$on: status, status: {pools: [{generation: -1, resourceSliceCount: 0, totalDevices: -1, nodeName: A}]}}
  - $on: status
    $keep: true
    status:
      poolCount: 2
      conditions: [{<<: *condition, type: Complete}]
      pools: [{driver: *driver, poolName: a, generation: 1, resourceSliceCount: 1, totalDevices: 3, allocatedDevices: 1, availableDevices: 1, unavailableDevices: 1, nodeName: a, validationError: a}]
  - {$on: status, status: {poolCount: 3}}
