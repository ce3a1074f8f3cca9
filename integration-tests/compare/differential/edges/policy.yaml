PodDisruptionBudget:
- spec: {minAvailable: -1, maxUnavailable: 101%, selector: {matchLabels: {a: "-"}}, unhealthyPodEvictionPolicy: Other}
- - spec: {selector: {matchLabels: {a: b}}}
  - spec: {selector: {matchLabels: {c: d}}}
  - {$on: status, status: {disruptionsAllowed: -1, conditions: [{type: "-"}]}}
  - {$on: status, status: {conditions: [{type: a, status: "True", reason: a, message: a, observedGeneration: 1, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
