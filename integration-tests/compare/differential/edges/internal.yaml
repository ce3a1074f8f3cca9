anchors:
- &server {apiServerID: a, encodingVersion: v1, decodableVersions: [v1, v2]}
- &condition {type: A, status: "True", reason: A, message: a, observedGeneration: 1, lastTransitionTime: "2020-01-01T00:00:00Z"}
StorageVersion:
- {metadata: {name: a}, spec: {}}
- {metadata: {name: A.B}, spec: {}}
- - {metadata: {name: $name.things}, spec: {}}
  - {$on: status, status: {storageVersions: [{<<: *server, encodingVersion: a/b/c, servedVersions: [v3, /, A]}, *server], commonEncodingVersion: v1}}
  - {$on: status, status: {storageVersions: [*server]}}
  - {$on: status, status: {storageVersions: [*server], commonEncodingVersion: v2, conditions: [*condition, *condition, {type: "a b"}]}}
  - {$on: status, status: {conditions: [*condition]}}
