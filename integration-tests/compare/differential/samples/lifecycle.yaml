values:
  EvictionRequestSpec.requester Requester.name TargetResponder.name ResponderStatus.name: [example.com/a, example.com/b, a.k8s.io/a]
  TargetResponder.priority: [100, 1000, 2000]
anchors:
- &target {pod: {name: a, uid: 123e4567-e89b-12d3-a456-426614174000}}
- &failed {type: Failed, status: "True", reason: EvictionInvalid, message: a, lastTransitionTime: "2020-01-01T00:00:00Z"}
EvictionRequest:
- spec: {target: *target, requester: example.com/a, intent: Eviction}
  status: {observedGeneration: 1, conditions: [*failed]}
- spec: {target: *target, requester: example.com/b, intent: Withdrawn}
Eviction:
- spec: {target: *target}
  status: {observedGeneration: 1, requesters: [{name: example.com/a, intent: Eviction}]}
# An active responder must start at the present time, so only an eviction that has ended can have responders here.
- spec: {target: *target}
  status:
    conditions: [*failed]
    targetResponders: [{name: example.com/a, priority: 2000, state: Inactive}, {name: example.com/b, priority: 1000, state: Inactive}]
    responders: [{name: example.com/a, message: a}, {name: example.com/b}]
