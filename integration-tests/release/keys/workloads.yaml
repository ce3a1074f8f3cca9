apiVersion: v1
kind: ServiceAccount
metadata: {name: robot}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: robot}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: robot, namespace: default}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: nodes-renew}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:certificates.k8s.io:certificatesigningrequests:selfnodeclient
subjects: [{kind: Group, name: "system:nodes"}]
---
# Its log is read through the server.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: idle}
spec:
  selector: {matchLabels: {app: idle}}
  template:
    metadata: {labels: {app: idle}}
    spec:
      containers: [{name: idle, image: "local.test/busybox:local", command: [sleep, inf]}]
---
# It calls the API with the token and the CA that the kubelet gives it, and notes the times and the status.
apiVersion: apps/v1
kind: Deployment
metadata: {name: caller}
spec:
  selector: {matchLabels: {app: caller}}
  template:
    metadata: {labels: {app: caller}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: work, hostPath: {path: /mnt}}]
      containers:
        - name: caller
          image: local.test/busybox:local
          volumeMounts: [{name: work, mountPath: /mnt}]
          resources: {requests: {cpu: 200m}}
          command:
            - sh
            - -c
            - |
              d=/var/run/secrets/kubernetes.io/serviceaccount
              while sleep 0.3; do
                start=$(date +%s)
                status=$(curl -so /tmp/body -m 20 -w '%{http_code}' --cacert $d/ca.crt \
                  -H "Authorization: Bearer $(cat $d/token)" https://192.0.2.99:6443/api)
                echo "$start $(date +%s) $status" >>/mnt/caller.log
              done
