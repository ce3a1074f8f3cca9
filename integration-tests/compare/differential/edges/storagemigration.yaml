anchors:
- &met {status: "True", reason: A, message: a, lastTransitionTime: "2020-01-01T00:00:00Z"}
- &spec {resource: {group: example.com, resource: things}}
StorageVersionMigration:
- spec: {resource: {group: A}}
- - spec: *spec
  - {$on: status, status: {resourceVersion: a, conditions: [{<<: *met, type: Succeeded}, {<<: *met, type: Failed}, {<<: *met, type: Running}]}}
  - {$on: status, $keep: true, status: {resourceVersion: "1", conditions: [{<<: *met, type: Succeeded}]}}
  - {$on: status, status: {resourceVersion: "2", conditions: [{type: Succeeded, status: "False"}]}}
- - spec: *spec
  - {$on: status, $keep: true, status: {conditions: [{<<: *met, type: Failed}]}}
  - {$on: status, status: {conditions: [{type: Failed, status: "False"}]}}
