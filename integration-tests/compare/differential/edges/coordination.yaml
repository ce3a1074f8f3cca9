Lease:
- spec: {leaseDurationSeconds: 0, leaseTransitions: -1, preferredHolder: a}
- spec: {strategy: a/b/c, preferredHolder: a}
LeaseCandidate:
- spec: {leaseName: a, binaryVersion: 1.33.0, emulationVersion: 1.34.0, strategy: a}
- spec: {leaseName: A, binaryVersion: 1.34.0-a+b, strategy: OldestEmulationVersion}
