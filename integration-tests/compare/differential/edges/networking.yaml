anchors:
- &backend {service: {name: a, port: {number: 80}}}
- &reference {kind: a, name: a}
Ingress:
- {metadata: {annotations: {kubernetes.io/ingress.class: a}}, spec: {ingressClassName: b}}
- {metadata: {annotations: {kubernetes.io/ingress.class: a}}, spec: {defaultBackend: *backend}}
- spec:
    tls: [{hosts: ["*", "a.*"], secretName: A}]
    rules:
    - {host: 192.0.2.1, http: {paths: []}}
    - host: "*.example.com"
      http:
        paths:
        - {backend: *backend}
        - {pathType: Exact, path: "a//./../%2f%2F/..", backend: {}}
        - {pathType: Prefix, path: /., backend: {<<: *backend, resource: *reference}}
        - {pathType: ImplementationSpecific, path: a, backend: {service: {name: 1a, port: {name: a, number: 80}}}}
        - {pathType: a, backend: {service: {}}}
- - spec: {defaultBackend: *backend}
  - {status: {loadBalancer: {ingress: [{hostname: 192.0.2.1}, {ip: a}]}}, $on: status}
  - {status: {loadBalancer: {ingress: [{ip: "2001:DB8::1"}]}}, $on: status}
IngressClass:
- spec: {controller: {$times: [126, a/]}, parameters: {<<: *reference, scope: Namespace}}
- spec: {controller: example.com/a, parameters: {<<: *reference, namespace: a}}
NetworkPolicy:
- spec:
    policyTypes: [Ingress, Egress, Ingress]
    ingress: [{ports: [{endPort: 1}, {port: a, endPort: 1}, {port: 2, endPort: 1}], from: [{}, {podSelector: {}, ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.0/24, "::/0"]}}]}]
- spec: {egress: [{to: [{ipBlock: {cidr: 192.0.2.1/24, except: [192.0.02.0/28]}}, {ipBlock: {cidr: "2001:DB8::/64"}}]}]}
IPAddress:
- {metadata: {name: "2001:DB8::1"}, spec: {parentRef: {group: A, resource: a/b, namespace: "..", name: "%"}}}
ServiceCIDR:
- spec: {cidrs: []}
- spec: {cidrs: [10.78.0.0/24, 10.79.0.1/24]}
- spec: {cidrs: [10.78.0.0/24, a]}
- spec: {cidrs: [10.78.0.0/24, 10.79.0.0/24, "fd00:78::/112"]}
