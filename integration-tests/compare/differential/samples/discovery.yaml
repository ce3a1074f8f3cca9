EndpointSlice:
- addressType: IPv4
  endpoints: [{addresses: [192.0.2.1], conditions: {ready: true}, hostname: a, nodeName: a, zone: a, hints: {forZones: [{name: a}], forNodes: [{name: a}]}}]
  ports: [{name: a, port: 80, appProtocol: http}, {name: b}]
- {addressType: IPv6, endpoints: [{addresses: ["2001:db8::1"], deprecatedTopology: {a: b}}]}
- {addressType: FQDN, endpoints: [{addresses: [a.example.com]}]}
