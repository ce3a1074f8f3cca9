apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kube-apiserver
spec:
  # Each pod has its own store, so a second one would be another cluster behind the same Service.
  replicas: 1
  serviceName: kube-apiserver
  selector:
    matchLabels: {app.kubernetes.io/name: kube-apiserver}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kube-apiserver}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise, each new pod opens the private keys to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: kube-apiserver
          image: localhost/kube-apiserver:v1.38.0
          args:
            - --manifests-dir=/manifests
            - --external-hostname=kube-apiserver.$(NAMESPACE).svc
            - --tls-san=kube-apiserver,kube-apiserver.$(NAMESPACE).svc
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: https, containerPort: 6443}
          # Unlike httpGet, the command also works with --anonymous-auth=false.
          startupProbe:
            exec: {command: [kube-apiserver, health, --live]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 150
          livenessProbe:
            exec: {command: [kube-apiserver, health, --live]}
            timeoutSeconds: 10
            failureThreshold: 8
          readinessProbe:
            exec: {command: [kube-apiserver, health]}
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: manifests, mountPath: /manifests, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: manifests, configMap: {name: kube-apiserver-manifests}}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
