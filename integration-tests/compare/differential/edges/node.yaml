RuntimeClass:
- {handler: "-", overhead: {podFixed: {hugepages-2Mi: 1Mi, a: "-1"}}, scheduling: {nodeSelector: {"-": a}, tolerations: [{operator: Exists}, {operator: Exists}]}}
- [{handler: a, scheduling: {nodeSelector: {beta.kubernetes.io/os: a}}}, handler: b]
