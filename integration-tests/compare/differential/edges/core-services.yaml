anchors:
- &ports [{port: 80}]
- &dual {ports: *ports, ipFamilyPolicy: RequireDualStack, clusterIP: 10.96.0.21, clusterIPs: [10.96.0.21, "fd00:96::21"]}
- &balanced {type: LoadBalancer, ports: *ports}
- &ranges service.beta.kubernetes.io/load-balancer-source-ranges
Service:
- metadata: {annotations: {service.kubernetes.io/topology-aware-hints: auto, service.kubernetes.io/topology-mode: Auto, *ranges : "192.0.2.1/24, a"}}
  spec: {ports: [{port: 80, nodePort: 30001}, {port: 80, nodePort: 30001}], allocateLoadBalancerNodePorts: true, loadBalancerClass: a, externalTrafficPolicy: Local, healthCheckNodePort: 30003}
- metadata: {annotations: {service.kubernetes.io/topology-aware-hints: auto, *ranges : " 192.0.2.0/24 ,192.0.3.0/24"}}
  spec: {<<: *balanced, loadBalancerIP: 192.0.02.1, externalName: a, trafficDistribution: PreferClose}
- spec: {<<: *balanced, clusterIP: None, loadBalancerSourceRanges: [" 192.0.2.0/24", 192.0.2.1/24, 192.0.02.0/24]}
- spec: {type: NodePort, clusterIP: None, ports: *ports, sessionAffinity: ClientIP, sessionAffinityConfig: {clientIP: {timeoutSeconds: 86401}}}
- spec: {clusterIP: None, selector: {a: b}, loadBalancerIP: 192.0.2.1, externalIPs: [192.0.2.1], sessionAffinity: ClientIP}
- spec: {type: ExternalName, externalName: a.example.com., externalIPs: [192.0.2.1, "2001:DB8::1"]}
- spec: {type: ExternalName, externalName: ., clusterIP: 10.96.0.20, ipFamilies: [IPv4], ipFamilyPolicy: SingleStack}
- spec: {ports: *ports, externalIPs: [0.0.0.0, 127.0.0.1, 169.254.0.1, 224.0.0.1, "::ffff:192.0.2.1", "fe80::1%a"]}
- spec: {ports: *ports, clusterIPs: [10.96.0.20]}
- spec: {ports: *ports, clusterIP: 10.96.0.20, clusterIPs: [10.96.0.22, 10.96.0.23, 10.96.0.24]}
- spec: {ports: *ports, clusterIP: None, clusterIPs: [None, 10.96.0.20]}
- spec: {ports: *ports, clusterIP: 10.96.0.1}
- spec: {ports: *ports, clusterIP: 192.0.2.1}
- spec: {<<: *dual, ipFamilies: [IPv6, IPv4]}
- spec: {<<: *dual, ipFamilyPolicy: SingleStack, ipFamilies: [IPv4, IPv6]}
- spec: {<<: *balanced, ports: [{port: 80, nodePort: 80}]}
- spec: {<<: *balanced, externalTrafficPolicy: Local, healthCheckNodePort: 80}
- spec: {<<: *balanced, externalTrafficPolicy: Local, healthCheckNodePort: 30004, ports: [{port: 80, nodePort: 30004}]}
- spec: {type: NodePort, ports: [{name: a, port: 53, nodePort: 30005}, {name: b, port: 53, protocol: UDP}, {name: c, port: 54, protocol: SCTP, nodePort: 30005}]}
- - spec: *dual
  - spec: {clusterIPs: [10.96.0.21], ipFamilies: [IPv4]}
  - spec: {ipFamilyPolicy: SingleStack}
  - spec: {ipFamilyPolicy: SingleStack, clusterIP: 10.96.0.22, clusterIPs: [10.96.0.22]}
  - spec: {ipFamilyPolicy: SingleStack, clusterIP: "fd00:96::21", clusterIPs: ["fd00:96::21"], ipFamilies: [IPv6]}
  - spec: {clusterIP: None, clusterIPs: [None]}
  - spec: {clusterIP: null, clusterIPs: null, ipFamilies: null}
  - spec: {type: ExternalName, externalName: a}
  - status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}
    $on: status
- - spec: {<<: *balanced, externalTrafficPolicy: Local, loadBalancerClass: a}
  - spec: {healthCheckNodePort: 30006, loadBalancerClass: b}
  - spec: {type: ClusterIP}
  - spec: {type: NodePort}
  - spec: {externalTrafficPolicy: Cluster, allocateLoadBalancerNodePorts: false}
  - spec: {ipFamilyPolicy: PreferDualStack}
  - status: {loadBalancer: {ingress: [{ipMode: VIP}, {ip: 192.0.2.1, ipMode: a}, {hostname: 192.0.2.1}, {ip: 192.0.02.1}]}}
    $on: status
  - status: {loadBalancer: {ingress: [{ip: "2001:DB8::1", ports: [{port: 0, protocol: a, error: a}]}]}}
    $on: status
- - spec: {type: ExternalName, externalName: a}
  - spec: {type: NodePort, ports: *ports}
  - spec: {type: ClusterIP, clusterIP: None}
- - spec: {clusterIP: None, selector: {a: b}}
  - spec: {ipFamilies: [IPv6]}
  - spec: {clusterIP: 10.96.0.25, clusterIPs: [10.96.0.25], ports: *ports}
Endpoints:
- subsets: [{ports: [{port: 80}, {port: 0, protocol: a, appProtocol: "-"}]}, {addresses: [{ip: 127.0.0.1}, {ip: 169.254.0.1}, {ip: 224.0.0.1}, {ip: "::"}, {ip: a, nodeName: ""}]}]
- subsets: [{addresses: [{ip: 192.0.02.1}, {ip: "::ffff:192.0.2.1"}], notReadyAddresses: [{ip: "2001:DB8::1"}]}]
- metadata: {labels: {endpoints.kubernetes.io/managed-by: endpoint-controller}}
  subsets: [{addresses: [{ip: "2001:DB8::1"}]}]
