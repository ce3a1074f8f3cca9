apiVersion: v1
kind: Service
metadata: {name: webhooks, namespace: system}
spec:
  ports: [{port: 443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: queues}
webhooks:
  - name: default.operator.test
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig:
      service: {name: webhooks, namespace: system, path: /mutate}
    rules:
      - {operations: [CREATE], apiGroups: [operator.test], apiVersions: [v1], resources: [queues]}
