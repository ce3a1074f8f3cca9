APIService:
- {metadata: {name: v1.a.example.com}, spec: {group: a.example.com, version: v1, groupPriorityMinimum: 20001, versionPriority: 1001, caBundle: YQ==, insecureSkipTLSVerify: true}}
- {metadata: {name: v1.a.example.com}, spec: {group: a.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1, caBundle: YQ==, service: {name: a, namespace: a, port: 1}}}
- {metadata: {name: V.}, spec: {version: V, caBundle: YQ==, insecureSkipTLSVerify: true, service: {port: 0}}}
