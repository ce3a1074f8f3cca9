APIService:
- metadata: {name: v1.$name.example.com}
  spec: {group: $name.example.com, version: v1, groupPriorityMinimum: 1000, versionPriority: 10, insecureSkipTLSVerify: true, service: {name: a, namespace: a}}
