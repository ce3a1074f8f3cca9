apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.10}
nodeRegistration: {taints: []}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: "@VERSION@"
imageRepository: local.test
dns: {imageTag: local}
controlPlaneEndpoint: 192.0.2.99:6443
networking: {podSubnet: 10.244.0.0/16}
apiServer:
  certSANs: [192.0.2.20, 192.0.2.30]
  extraArgs:
    - {name: bind-address, value: 192.0.2.10}
    - {name: etcd-servers, value: "https://127.0.0.1:2079,https://127.0.0.1:2179,https://127.0.0.1:2279"}
    - {name: shutdown-delay-duration, value: 5s}
# With leases, these two exit whenever their server restarts or the machine is busy.
controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
protectKernelDefaults: true
oomScoreAdj: 0
failSwapOn: false
failCgroupV1: false
syncFrequency: 10s
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%}
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
oomScoreAdj: 0
conntrack: {maxPerCore: 0} # The table's size is machine-wide.
