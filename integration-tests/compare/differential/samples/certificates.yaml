values:
  CertificateSigningRequestCondition.type: [Approved, Denied, Failed]
  CertificateSigningRequestSpec.signerName: [example.com/a, kubernetes.io/kube-apiserver-client, kubernetes.io/kubelet-serving, kubernetes.io/legacy-unknown]
  certificate: [LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJlVENDQVIrZ0F3SUJBZ0lVWU9NSFBsMXpqTFU1QTA3OFVaSEJQQjdRTGxnd0NnWUlLb1pJemowRUF3SXcKRVRFUE1BMEdBMVVFQXd3R2MyRnRjR3hsTUNBWERUSTJNVEl5TmpFNU1EQXpObG9ZRHpJeE1qWXhNakF5TVRrdwpNRE0yV2pBUk1ROHdEUVlEVlFRRERBWnpZVzF3YkdVd1dUQVRCZ2NxaGtqT1BRSUJCZ2dxaGtqT1BRTUJCd05DCkFBUlIzcGJNM0dNeDhETzdydXlqRmhMdFF0RWlRQWwxaUVhY1h6bXhoUDAvMU5tN0NJbGtPRG5qM2Vab2dPOE0KTElSVThVWXRwT2JERk4zN011WHd2NDh1bzFNd1VUQWRCZ05WSFE0RUZnUVUrbUhBcnFnamd6a3NDdi9GVTBpYQpaSEJJbGVNd0h3WURWUjBqQkJnd0ZvQVUrbUhBcnFnamd6a3NDdi9GVTBpYVpIQklsZU13RHdZRFZSMFRBUUgvCkJBVXdBd0VCL3pBS0JnZ3Foa2pPUFFRREFnTklBREJGQWlCaXZqRXdOWml5TzdEM2xrRWVKU1VHVm1TcnkvcXkKSm55OUZxLzdXaVl1VFFJaEFOWlVyVWlDalIrdzV3a0pBTkNITlFSRjBDenJYMFlLa2RTcnUzMG1qSHJCCi0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K]
CertificateSigningRequest:
- spec:
    signerName: example.com/a
    usages: [client auth, digital signature]
    expirationSeconds: 600
    request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIWU1IOENBUUF3SFRFTk1Bc0dBMVVFQXd3RWFtRnVaVEVNTUFvR0ExVUVDZ3dEWkdWMk1Ga3dFd1lIS29aSQp6ajBDQVFZSUtvWkl6ajBEQVFjRFFnQUVVZDZXek54ak1mQXp1Njdzb3hZUzdVTFJJa0FKZFloR25GODVzWVQ5ClA5VFp1d2lKWkRnNTQ5M21hSUR2REN5RVZQRkdMYVRtd3hUZCt6TGw4TCtQTHFBQU1Bb0dDQ3FHU000OUJBTUMKQTBrQU1FWUNJUUNxb0dzWUh3ZmFjYjhBRElJK2ZiQjZUdHpxeStmcVN5OHk4aTZxakVqY1Z3SWhBSjZkR0ZGLwpmdEtsaHFXYWZyMHJiUG12MHhOSkl1ZklURmJ5SEtTUFFlemQKLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
  status: {conditions: [{type: Failed, status: "True", reason: Because}]}
ClusterTrustBundle:
- spec:
    trustBundle: &bundle |
      -----BEGIN CERTIFICATE-----
      MIIBeTCCAR+gAwIBAgIUYOMHPl1zjLU5A078UZHBPB7QLlgwCgYIKoZIzj0EAwIw
      ETEPMA0GA1UEAwwGc2FtcGxlMCAXDTI2MTIyNjE5MDAzNloYDzIxMjYxMjAyMTkw
      MDM2WjARMQ8wDQYDVQQDDAZzYW1wbGUwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
      AARR3pbM3GMx8DO7ruyjFhLtQtEiQAl1iEacXzmxhP0/1Nm7CIlkODnj3eZogO8M
      LIRU8UYtpObDFN37MuXwv48uo1MwUTAdBgNVHQ4EFgQU+mHArqgjgzksCv/FU0ia
      ZHBIleMwHwYDVR0jBBgwFoAU+mHArqgjgzksCv/FU0iaZHBIleMwDwYDVR0TAQH/
      BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiBivjEwNZiyO7D3lkEeJSUGVmSry/qy
      Jny9Fq/7WiYuTQIhANZUrUiCjR+w5wkJANCHNQRF0CzrX0YKkdSru30mjHrB
      -----END CERTIFICATE-----
- {metadata: {name: "example.com:a:$name"}, spec: {signerName: example.com/a, trustBundle: *bundle}}
v1/PodCertificateRequest:
- &stub
  spec:
    <<: &pod {signerName: example.com/a, podName: a, podUID: a, serviceAccountName: a, serviceAccountUID: a, nodeName: a, nodeUID: a}
    stubPKCS10Request: MIGLMD8CAQAwDDEKMAgGA1UEAwwBYTAqMAUGAytlcAMhAJFW8aEc4LhMQBDlq4KAHn7ekw1gHvRe2JHQEvznD3ZBoAAwBQYDK2VwA0EAGP7D+visfaaGZyw0x35tmF90IrYZxp+ZXAiBqVaEKwcCyxCrz5nCUfR25vWAiRMVdyJodp0nfTPA17r7DYXSAg==
    unverifiedUserAnnotations: {example.com/a: b}
  status: {conditions: [{type: Denied, status: "True", reason: Because, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
PodCertificateRequest:
- *stub
- spec: {<<: *pod, maxExpirationSeconds: 3600, pkixPublicKey: MCowBQYDK2VwAyEAkVbxoRzguExAEOWrgoAeft6TDWAe9F7YkdAS/OcPdkE=, proofOfPossession: Pu5p+0/W01+4bQ8/iNzrZS7e2tMaei0pGOO1x4EIMgoGhluQqnWoQSWXBEDScm1sQjfWgWagNB1F9GyKjgaTAQ==}
