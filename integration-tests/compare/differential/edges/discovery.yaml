EndpointSlice:
- addressType: IPv4
  endpoints: [{addresses: []}, {addresses: ["2001:db8::1", 127.0.0.1, 192.0.02.1], hints: {forZones: [{name: a}, {name: a}], forNodes: {$times: [9, [{name: a}]]}}}]
  ports: [{}, {protocol: a, appProtocol: "-"}]
- {addressType: IPv6, endpoints: [{addresses: [192.0.2.1, "2001:DB8::1", "::ffff:192.0.2.1", "fe80::1"]}]}
- {addressType: IPv4, endpoints: [{addresses: {$times: [101, [192.0.2.1]]}}]}
- {addressType: FQDN, endpoints: [{addresses: [a, a.example.com., 192.0.02.1]}]}
