anchors:
- &target {pod: {name: a, uid: 123e4567-e89b-12d3-a456-426614174000}}
- &past "2020-01-01T00:00:00Z"
- &failed {type: Failed, status: "True", reason: EvictionInvalid, message: a, lastTransitionTime: *past}
- &responder {name: example.com/a, priority: 1000, state: Inactive}
EvictionRequest:
- spec: {target: {}, requester: a, intent: Other}
- spec: {target: {pod: {name: A, uid: a}}, requester: a.k8s.io/a, intent: Eviction}
- - spec: {target: *target, requester: example.com/a, intent: Eviction}
  - {spec: {intent: Withdrawn}}
  - {spec: {requester: example.com/b, target: {pod: {name: b}}}}
  - {$on: status, $keep: true, status: {observedGeneration: 2}}
  - {$on: status, status: {observedGeneration: 1}}
  - {$on: status, status: {observedGeneration: null}}
Eviction:
- - spec: {target: *target}
  - {spec: {target: {pod: {name: b}}}}
  - {$on: status, status: {targetResponders: [*responder]}}
  - {$on: status, status: {targetResponders: [{<<: *responder, priority: 1}], responders: [{name: example.com/b}]}}
  - {$on: status, status: {targetResponders: [{<<: *responder, state: Active}], responders: [{name: example.com/a}]}}
  - $on: status
    status:
      targetResponders: [{<<: *responder, state: Active}]
      responders: [{name: example.com/a, startTime: *past, heartbeatTime: *past, expectedCompletionTime: *past, completionTime: *past}]
  - {$on: status, $keep: true, status: {conditions: [*failed], targetResponders: [*responder], responders: [{name: example.com/a}]}}
  - {$on: status, status: {conditions: [{<<: *failed, status: "False"}]}}
  - {$on: status, status: {targetResponders: [{<<: *responder, priority: 1001, state: Completed}]}}
  - {$on: status, status: {responders: [{name: example.com/a, message: a}]}}
  - {$on: status, status: {targetResponders: null}}
