fixtures:
- {path: /apis/node.k8s.io/v1/runtimeclasses, body: {metadata: {name: sandbox}, handler: a, overhead: {podFixed: {cpu: 10m}}, scheduling: {nodeSelector: {c: d}}}}
RuntimeClass:
- {handler: a, overhead: {podFixed: {cpu: 10m}}, scheduling: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Exists}]}}
