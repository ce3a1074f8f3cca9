values:
  IngressClassParametersReference.scope: [Cluster, Namespace]
  IngressRule.host hosts: [a.example.com, "*.example.com", 192.0.2.1]
  cidrs: [10.77.0.0/24, "fd00:77::/112"]
Ingress:
- spec: {defaultBackend: {resource: {apiGroup: example.com, kind: Thing, name: a}}}
- spec:
    ingressClassName: a
    tls: [{hosts: [a.example.com], secretName: a}]
    rules:
    - host: a.example.com
      http:
        paths:
        - {path: /a, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}
        - {pathType: ImplementationSpecific, backend: {service: {name: a, port: {name: http}}}}
  status: {loadBalancer: {ingress: [{ip: 192.0.2.1, ports: [{port: 80, protocol: TCP}]}, {hostname: a.example.com}]}}
IngressClass:
- spec: {controller: example.com/a, parameters: {apiGroup: example.com, kind: Thing, name: a, scope: Namespace, namespace: a}}
NetworkPolicy:
- spec: {podSelector: {}}
- spec:
    podSelector: {matchLabels: {app: one}}
    ingress: [{from: [{podSelector: {}, namespaceSelector: {matchLabels: {a: b}}}], ports: [{port: http}]}]
    egress: [{to: [{ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.0/28]}}], ports: [{port: 80, endPort: 90, protocol: UDP}]}]
IPAddress:
- {metadata: {name: 192.0.2.77}, spec: {parentRef: {group: example.com, resource: things, namespace: a, name: a}}}
ServiceCIDR:
- spec: {cidrs: [10.77.0.0/24]}
- spec: {cidrs: [10.77.0.0/24, "fd00:77::/112"]}
