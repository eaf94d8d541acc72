# clusters.sh replaces the words between at signs.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: "@NETWORK@.1"}
nodeRegistration: {taints: []}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: "@SITE@"
kubernetesVersion: "@VERSION@"
imageRepository: registry.example.com
networking: {podSubnet: 10.244.0.0/16}
apiServer:
  certSANs: [global.example.com, "@NETWORK@.10"]
  extraArgs: [{name: encryption-provider-config, value: /etc/kubernetes/encryption-provider.conf}]
  extraVolumes:
    - name: encryption
      hostPath: /etc/kubernetes/encryption-provider.conf
      mountPath: /etc/kubernetes/encryption-provider.conf
      readOnly: true
# With an election, both would exit whenever the API server stops, and the kubelet would restart them ever later.
controllerManager:
  extraArgs: [{name: leader-elect, value: "false"}]
scheduler:
  extraArgs: [{name: leader-elect, value: "false"}]
---
# Nothing may need CAP_SYS_RESOURCE, change a setting of the whole kernel, or depend on how full the host's disk is.
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: @OOM_SCORE@
maxOpenFiles: @OPEN_FILES@
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: "0%", imagefs.available: "0%"}
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
oomScoreAdj: @OOM_SCORE@
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
