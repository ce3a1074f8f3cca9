apiVersion: v1
kind: Service
metadata:
  name: kube-apiserver
spec:
  selector: {app.kubernetes.io/name: kube-apiserver}
  ports:
    - {name: https, port: 6443, targetPort: https}
