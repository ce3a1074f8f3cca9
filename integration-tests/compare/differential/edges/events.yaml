anchors:
- &event {eventTime: "2020-01-01T00:00:00.000000Z", action: a, reason: a, type: Normal, reportingController: a, reportingInstance: a, regarding: {namespace: $ns}}
Event:
- {<<: *event, type: a, series: {count: 1}, deprecatedCount: 1, deprecatedSource: {host: a}, deprecatedFirstTimestamp: "2020-01-01T00:00:00Z"}
- {<<: *event, regarding: {}, reason: {$times: [129, a]}, note: {$times: [1025, a]}}
- - *event
  - {series: {count: 1}, related: {name: a}, regarding: {name: a}, deprecatedSource: {host: a}, deprecatedCount: 1, eventTime: null}
