values:
  Event.type: [Normal, Warning]
Event:
- eventTime: "2020-01-01T00:00:00.000000Z"
  series: {count: 2, lastObservedTime: "2020-01-01T00:00:01.000000Z"}
  action: Try
  reason: Tried
  type: Normal
  note: a
  reportingController: example.com/a
  reportingInstance: a
  regarding: {kind: Pod, name: a, namespace: $ns}
