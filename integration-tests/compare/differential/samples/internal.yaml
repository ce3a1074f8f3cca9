StorageVersion:
- metadata: {name: $name.things}
  spec: {}
  status:
    storageVersions: [{apiServerID: a, encodingVersion: v1, decodableVersions: [v1], servedVersions: [v1]}]
    commonEncodingVersion: v1
    conditions: [{type: AllEncodingVersionsEqual, status: "True", reason: Because, message: a}]
