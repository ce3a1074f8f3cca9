SelfSubjectReview:
- {}
TokenReview:
- spec: {token: none, audiences: [a]}
- spec: {token: admin-token}
- spec: {token: "admin-token\n"}
TokenRequest:
- spec: {audiences: [a], expirationSeconds: 3600}
- spec: {boundObjectRef: {apiVersion: v1, kind: Secret, name: a}}
