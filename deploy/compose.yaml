# A control plane with the embedded store, which applies the directory in MANIFESTS. See docs/guides/containers.md.
name: control-plane
services:
  kube-apiserver:
    image: localhost/kube-apiserver:v1.38.0
    build:
      context: ..
      dockerfile: deploy/Containerfile
    command:
      - --manifests-dir=/manifests
      # The name by which the other services reach it.
      - --tls-san=kube-apiserver
    ports:
      - 127.0.0.1:6443:6443
    volumes:
      - data:/data
      - ${MANIFESTS:-./kustomize/manifests}:/manifests:ro
    user: "65532:65532"
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    healthcheck:
      test: [CMD, kube-apiserver, health]
      interval: 5s
      timeout: 10s
      start_period: 5m
    restart: unless-stopped
    stop_grace_period: 70s
volumes:
  data:
