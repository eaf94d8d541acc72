# clusters.sh replaces the words between at signs.
cluster-init: true
secrets-encryption: true
tls-san: [global.example.com, "@NETWORK@.10"]
# The lab has its own container runtime, pod network and registry, and lacks the images of the add-ons.
container-runtime-endpoint: /run/containerd/containerd.sock
flannel-backend: none
cluster-cidr: 10.244.0.0/16
disable-network-policy: true
system-default-registry: registry.example.com
disable: [local-storage, metrics-server, servicelb, traefik]
kube-proxy-arg: ["oom-score-adj=@OOM_SCORE@"]
