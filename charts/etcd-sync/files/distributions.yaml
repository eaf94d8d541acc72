# The paths, own keys and commands of each Kubernetes distribution. The chart reads this file, and the programs embed it.
# The entries are model-labelled from their sources. Those of RKE2 were not run against real servers.
# etcd-sync/crates/core/src/distribution.rs describes the fields.

# https://kubernetes.io/docs/reference/setup-tools/kubeadm/implementation-details/
kubeadm:
  kubeconfig: /etc/kubernetes/admin.conf
  pki: {directory: /etc/kubernetes/pki/etcd, ca: ca.crt, caKey: ca.key, cert: healthcheck-client.crt, key: healthcheck-client.key}
  apiServer:
    stop: mkdir -p /etc/kubernetes/stopped && mv /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/stopped/
    start: mv /etc/kubernetes/stopped/kube-apiserver.yaml /etc/kubernetes/manifests/
  etcd:
    data: /var/lib/etcd
    stop:
      - mv /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/manifests/etcd.yaml /root/etcd-band/
      # Match only this cluster's control plane, because pods may run other etcd processes.
      - while pgrep -f '^etcd .*--data-dir=/var/lib/etcd( |$)|^kube-apiserver .*--etcd-servers=https://127.0.0.1:2379'; do sleep 1; done
    start: mv /root/etcd-band/kube-apiserver.yaml /root/etcd-band/etcd.yaml /etc/kubernetes/manifests/

# The paths in comments are in https://github.com/k3s-io/k3s/tree/e5d2c97f9f00
k3s:
  # manifests/rolebindings.yaml
  markers: {version: +k3s, key: "clusterroles/system:k3s-controller"}
  # pkg/cluster/storage.go, pkg/etcd/etcd.go
  ownKeys: [/bootstrap/, k3s/apiaddresses, k3s/etcd/]
  # pkg/datadir/datadir.go
  kubeconfig: /etc/rancher/k3s/k3s.yaml
  # pkg/daemons/control/deps/deps.go
  pki: {directory: /var/lib/rancher/k3s/server/tls/etcd, ca: server-ca.crt, caKey: server-ca.key, cert: client.crt, key: client.key}
  # One process runs etcd and the API server, so it is restarted as a server with only etcd. The restart returns when
  # etcd has a leader (pkg/cli/server/server.go). The last file of the directory wins (pkg/configfilearg/parser.go).
  # Without any API server, the service restarts every 15 minutes (pkg/util/api.go, and issue 7085 of k3s).
  apiServer:
    stop: "mkdir -p /etc/rancher/k3s/config.yaml.d &&
      printf 'disable-%s: true\\n' apiserver controller-manager scheduler |\ntee /etc/rancher/k3s/config.yaml.d/zz-etcd-sync.yaml &&
      systemctl restart k3s"
    start: rm -f /etc/rancher/k3s/config.yaml.d/zz-etcd-sync.yaml && systemctl restart k3s
  etcd:
    data: /var/lib/rancher/k3s/server/db/etcd
    service: k3s
    stop: [systemctl stop k3s]
    start: systemctl start --no-block k3s

# RKE2 embeds k3s under its own name. The paths in comments are in https://github.com/rancher/rke2/tree/eb6b5154766b
rke2:
  # pkg/rke2/clusterrole_bootstrap.go
  markers: {version: +rke2, key: "clusterroles/system:rke2-controller"}
  ownKeys: [/bootstrap/, rke2/apiaddresses, rke2/etcd/]
  kubeconfig: /etc/rancher/rke2/rke2.yaml
  pki: {directory: /var/lib/rancher/rke2/server/tls/etcd, ca: server-ca.crt, caKey: server-ca.key, cert: client.crt, key: client.key}
  # Each start writes the static pods again, so moving a manifest does not last. It ends the pods of disabled components
  # (pkg/executor/staticpod/cleanup.go).
  apiServer:
    stop: "mkdir -p /etc/rancher/rke2/config.yaml.d &&
      printf 'disable-%s: true\\n' apiserver controller-manager scheduler |\ntee /etc/rancher/rke2/config.yaml.d/zz-etcd-sync.yaml &&
      systemctl restart rke2-server"
    start: rm -f /etc/rancher/rke2/config.yaml.d/zz-etcd-sync.yaml && systemctl restart rke2-server
  etcd:
    data: /var/lib/rancher/rke2/server/db/etcd
    service: rke2-server
    # The service stops the kubelet, but no container (bundle/lib/systemd/system/rke2-server.service). The commands of
    # the containers are in pkg/executor/staticpod/staticpod.go.
    containers: ^etcd --config-file=/var/lib/rancher/rke2/|^kube-apiserver .*--etcd-cafile=/var/lib/rancher/rke2/
    stop: [systemctl stop rke2-server]
    start: systemctl start --no-block rke2-server
