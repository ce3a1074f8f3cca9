PodDisruptionBudget:
- spec: {minAvailable: 1, selector: {matchLabels: {app: one}}}
  status: {disruptionsAllowed: 1, currentHealthy: 2, desiredHealthy: 1, expectedPods: 2, disruptedPods: {a: "2020-01-01T00:00:00Z"}}
- spec: {maxUnavailable: 10%, selector: {}, unhealthyPodEvictionPolicy: AlwaysAllow}
Eviction:
- {metadata: {}}
- {metadata: {}, deleteOptions: {gracePeriodSeconds: 100}}
