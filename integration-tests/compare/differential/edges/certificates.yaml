anchors:
# The leaves are for the key in `stub` and `keyed`, and were valid on the first day of 2020.
- &leaf |
  -----BEGIN CERTIFICATE-----
  MIHDMHegAwIBAgIBATAFBgMrZXAwDDEKMAgGA1UEAwwBYTAeFw0yMDAxMDEwMDAw
  MDBaFw0yMDAxMDIwMDAwMDBaMAwxCjAIBgNVBAMMAWEwKjAFBgMrZXADIQCRVvGh
  HOC4TEAQ5auCgB5+3pMNYB70XtiR0BL85w92QTAFBgMrZXADQQDM4razU3aovNsr
  B7jy63jGqBdqFoBc/SszwIi0LU92EUs8N4DbLWSAFVLry7hBn3cA+4B/Pnxv+BN2
  +O8Zq28K
  -----END CERTIFICATE-----
- &misnamed |
  -----BEGIN CERTIFICATE-----
  MIHfMIGSoAMCAQICAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWEwHhcNMjAwMTAxMDAw
  MDAwWhcNMjAwMTAyMDAwMDAwWjAMMQowCAYDVQQDDAFhMCowBQYDK2VwAyEAkVbx
  oRzguExAEOWrgoAeft6TDWAe9F7YkdAS/OcPdkGjGTAXMBUGA1UdEQQOMAyCAIIF
  LmEuLmKBAWEwBQYDK2VwA0EAt/Zc6VHyKLP8i7Dv1KQKeBSZtizf5bhOaujjAheN
  aNG9wLyAzLYM6uIiJ9jfat1fQNFvAULQ/bAj5+w32CQZCw==
  -----END CERTIFICATE-----
- &authority |
  -----BEGIN CERTIFICATE-----
  MIHZMIGMoAMCAQICAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWEwHhcNMjAwMTAxMDAw
  MDAwWhcNMjAwMTAyMDAwMDAwWjAMMQowCAYDVQQDDAFhMCowBQYDK2VwAyEA8Qxi
  P1/p0CabI9TbFwVNkRrSFurgCVG7KgQ8oXfquSOjEzARMA8GA1UdEwEB/wQFMAMB
  Af8wBQYDK2VwA0EAvblVnkm6jGizPK2yz/hsRDMEDkM+Zks2bDJJOPVV60W3KL0I
  evDRi2aEIg75y12Nmn8fDQCPaID64pQDCS7YAw==
  -----END CERTIFICATE-----
- &other "-----BEGIN A-----\nYQ==\n-----END A-----\n"
- &broken "-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----\n"
- &pod {signerName: example.com/a, podName: a, podUID: a, serviceAccountName: a, serviceAccountUID: a, nodeName: a, nodeUID: a}
- &stub {<<: *pod, stubPKCS10Request: MIGLMD8CAQAwDDEKMAgGA1UEAwwBYTAqMAUGAytlcAMhAJFW8aEc4LhMQBDlq4KAHn7ekw1gHvRe2JHQEvznD3ZBoAAwBQYDK2VwA0EAGP7D+visfaaGZyw0x35tmF90IrYZxp+ZXAiBqVaEKwcCyxCrz5nCUfR25vWAiRMVdyJodp0nfTPA17r7DYXSAg==}
- &keyed {<<: *pod, pkixPublicKey: MCowBQYDK2VwAyEAkVbxoRzguExAEOWrgoAeft6TDWAe9F7YkdAS/OcPdkE=, proofOfPossession: Pu5p+0/W01+4bQ8/iNzrZS7e2tMaei0pGOO1x4EIMgoGhluQqnWoQSWXBEDScm1sQjfWgWagNB1F9GyKjgaTAQ==}
- &request {signerName: example.com/a, usages: [any], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBSkZXOGFFYzRMaE1RQkRscTRLQUhuN2VrdzFnSHZSZTJKSFFFdnpuRDNaQm9BQXdCUVlESzJWd0EwRUFHUDdEK3Zpc2ZhYUdaeXcweDM1dG1GOTBJcllaeHArWlhBaUJxVmFFS3djQ3l4Q3J6NW5DVWZSMjV2V0FpUk1WZHlKb2RwMG5mVFBBMTdyN0RZWFNBZz09Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}
- &approved {type: Approved, status: "True"}
- &issued {type: Issued, status: "True", reason: Because, lastTransitionTime: &begin "2020-01-01T00:00:00Z"}
- &denied {<<: *issued, type: Denied}
- &times {conditions: [*issued], notBefore: *begin, beginRefreshAt: "2020-01-01T12:00:00Z", notAfter: "2020-01-02T00:00:00Z"}
CertificateSigningRequest:
- spec: {<<: *request, signerName: kubernetes.io/legacy-unknown, usages: [a, any, any], expirationSeconds: 599}
- spec: {<<: *request, request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBSkZXOGFFYzRMaE1RQkRscTRLQUhuN2VrdzFnSHZSZTJKSFFFdnpuRDNaQm9BQXdCUVlESzJWd0EwRUFHUDdEK3Zpc2ZhYUdaeXcweDM1dG1GOTBJcllaeHArWlhRaUJxVmFFS3djQ3l4Q3J6NW5DVWZSMjV2V0FpUk1WZHlKb2RwMG5mVFBBMTdyN0RZWFNBZz09Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}
- - spec: *request
  - {status: {conditions: [*approved]}, $on: status}
  - {status: {conditions: [*approved, *approved, {type: Denied, status: "False"}, {}]}, $on: approval}
  - {status: {conditions: [*approved]}, $on: approval, $keep: true}
  - {status: {conditions: []}, $on: approval}
  - {status: {conditions: [{<<: *approved, reason: Because}]}, $on: status}
  - {status: {certificate: LS0tLS1CRUdJTiBBLS0tLS0KWVE9PQotLS0tLUVORCBBLS0tLS0K}, $on: status}
  - {status: {certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCllRPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=}, $on: status}
  - {status: {certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCmE6IGIKCllRPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=}, $on: status}
  - {status: {certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCi0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K}, $on: status}
  - {status: {certificate: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSERNSGVnQXdJQkFnSUJBVEFGQmdNclpYQXdEREVLTUFnR0ExVUVBd3dCWVRBZUZ3MHlNREF4TURFd01EQXcKTURCYUZ3MHlNREF4TURJd01EQXdNREJhTUF3eENqQUlCZ05WQkFNTUFXRXdLakFGQmdNclpYQURJUUNSVnZHaApIT0M0VEVBUTVhdUNnQjUrM3BNTllCNzBYdGlSMEJMODV3OTJRVEFGQmdNclpYQURRUURNNHJhelUzYW92TnNyCkI3ank2M2pHcUJkcUZvQmMvU3N6d0lpMExVOTJFVXM4TjREYkxXU0FGVkxyeTdoQm4zY0ErNEIvUG54ditCTjIKK084WnEyOEsKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=}, $on: status, $keep: true}
  - {status: {certificate: YQ==}, $on: status}
ClusterTrustBundle:
- {metadata: {name: "a:b"}, spec: {trustBundle: *leaf}}
- spec: {signerName: example.com/a, trustBundle: {$times: [2, *authority]}}
- spec: {trustBundle: *other}
- spec: {trustBundle: *broken}
- spec: {trustBundle: "-----BEGIN CERTIFICATE-----\na: b\n\nYQ==\n-----END CERTIFICATE-----\n"}
PodCertificateRequest:
- spec: {<<: *pod, signerName: kubernetes.io/a, podUID: "", nodeUID: {$times: [129, a]}, maxExpirationSeconds: 86401}
- spec: {<<: *pod, stubPKCS10Request: MIGLMD8CAQAwDDEKMAgGA1UEAwwBYTAqMAUGAytlcAMhAJFW8aEc4LhMQBDlq4KAHn7ekw1gHvRe2JHQEvznD3ZBoAAwBQYDK2VwA0EAGP7D+visfaaGZyw0x35tmF90IrYZxp+ZXQiBqVaEKwcCyxCrz5nCUfR25vWAiRMVdyJodp0nfTPA17r7DYXSAg==}
- spec: {<<: *pod, stubPKCS10Request: MIGzMGMCAQAwDDEKMAgGA1UEAwwBYTBOMBAGByqGSM49AgEGBSuBBAAhAzoABOdazB7BTnwoUCnvn9fbtXYX4F2sPNqwgBJBBG5FcA9JvmaEHKI9yiLIgMTwml2IbsD6pccV8Us+oAAwCgYIKoZIzj0EAwIDQAAwPQIcJ6tACyIEidBZMG3LoO4O8+rr9yh0QjbiCA0PWQIdANk7ksZvfdaFuw1az9Av8TLBv9Lgp9KL/80JV+0=}
- spec: {<<: *keyed, pkixPublicKey: ME4wEAYHKoZIzj0CAQYFK4EEACEDOgAE51rMHsFOfChQKe+f19u1dhfgXaw82rCAEkEEbkVwD0m+ZoQcoj3KIsiAxPCaXYhuwPqlxxXxSz4=}
- spec: {<<: *keyed, pkixPublicKey: MIGfMA0GCSqGSIb3DQEBAQUAA4GNADCBiQKBgQDCVZOiQDzK4vyw1fDhvhunBXWUd7kTlHRR0cn8KrIpW9aCnWiZvqFYlii9P01cwrSIwCcxA5teuWFbmOokehX2jsFifV5aebUnwTXv/iQfTp8YAxw1eY6WdjsBRaHaeU2crCuXkckaKCY/3q5tsEexMNA9Zwbt2+8W0m/cXY/GlQIDAQAB}
- spec: {<<: *keyed, pkixPublicKey: MCowBQYDK2VuAyEAxkEZ2gMQFc02O5gTsKNgsHScPJCkAZ0zcpTYASdgfgc=}
- spec: {<<: *keyed, podUID: b}
- - spec: *stub
  - {status: {conditions: [*issued, {<<: *denied, status: "False"}, {<<: *issued, type: A}]}, $on: status}
  - {status: {conditions: [*denied], notBefore: *begin}, $on: status}
  - {status: {notBefore: *begin}, $on: status}
  - {status: *times, $on: status}
  - {status: {<<: *times, certificateChain: *other}, $on: status}
  - {status: {<<: *times, certificateChain: *broken}, $on: status}
  - {status: {<<: *times, certificateChain: *authority}, $on: status}
  - {status: {<<: *times, certificateChain: *misnamed}, $on: status}
  - {status: {conditions: [*issued], certificateChain: *leaf}, $on: status}
  - {status: {<<: *times, certificateChain: *leaf, notBefore: "2020-01-01T00:00:01Z"}, $on: status}
  - {status: {<<: *times, certificateChain: *leaf}, $on: status}
  - {status: {conditions: [*denied]}, $on: status, $keep: true}
  - {status: {conditions: [{<<: *denied, message: a}]}, $on: status}
