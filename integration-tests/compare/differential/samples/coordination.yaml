values:
  strategy: [OldestEmulationVersion, example.com/a]
  binaryVersion emulationVersion: [1.33.0, 1.34.1, "1.34", v1.34.0]
Lease:
- spec: {holderIdentity: a, leaseDurationSeconds: 10, renewTime: "2020-01-01T00:00:00.000000Z", leaseTransitions: 1}
LeaseCandidate:
- spec: {leaseName: a, binaryVersion: 1.34.0, emulationVersion: 1.34.0, strategy: OldestEmulationVersion}
