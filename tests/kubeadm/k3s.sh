# shellcheck shell=bash
# The README on two k3s servers, in the same lab.

K3S_DATA=/var/lib/rancher/k3s/server

run_k3s_story() {
  gather_etcd etcd-3.6
  cp -L "$(tool_directory k3s)/k3s" "$LAB/usr/bin"
  cp "$REPOSITORY/tests/kubeadm/systemctl" "$LAB/usr/bin"
  step "Start the router, the name server and the registry" start_admin
  step "Publish the images" publish_images k3s
  step "Start two k3s servers" start_k3s_clusters
  step "Install the application" install_application
  step "Install the chart" install_by_readme
  step "Install on both clusters" install_on_both_clusters
  step "Prepare the nodes, and rehearse" prepare_nodes
  step "Raise the revisions" raise_revisions site-b
  step "Switch over" switch_over site-a site-b
  step "Rejoin" rejoin site-a site-b
  step "Cut the power, and fail over" fail_over_to site-a site-b
  step "Rejoin the failed cluster" rejoin_after_failover site-b site-a
  check_writers site-a site-b site-a
}

start_k3s_clusters() {
  local site file
  create_k3s_disk site-a
  start_k3s site-a
  create_k3s_disk site-b
  # The manual's way to common keys for a new standby.
  for file in cred/encryption-config.json tls/service.key; do
    install -D -m 0600 "$LAB/site-a/root$K3S_DATA/$file" "$LAB/site-b/root$K3S_DATA/$file"
  done
  start_k3s site-b
  for site in site-a site-b; do
    await on "$site" kubectl -n kube-system rollout status deployment/coredns --timeout=5m
    sed "s/: default$/: $site/; s/127.0.0.1/$(network_of "$site").1/" "$LAB/$site/root/etc/rancher/k3s/k3s.yaml" >"$LAB/shared/$site.conf"
  done
  merge_kubeconfigs
}

create_k3s_disk() {
  create_disk "$1" node
  rm "$LAB/$1/root/etc/kubeadm.yaml"
  fill_in "$1" <"$REPOSITORY/tests/kubeadm/files/k3s/config.yaml" | write_file "$1" /etc/rancher/k3s/config.yaml
  fill_in "$1" <"$REPOSITORY/tests/kubeadm/files/k3s/kubelet.conf" |
    write_file "$1" /var/lib/rancher/k3s/agent/etc/kubelet.conf.d/10-lab.conf
}

start_k3s() {
  power_on "$1"
  connect_storage "$1"
  await on "$1" kubectl get --raw /readyz
}

install_by_readme() {
  # The block's last command, `check`, succeeds only after the first sync.
  manual_block README.md "install etcd-sync charts/etcd-sync" |
    sed -e "s|--wait|& --set encryption.hostFile=$(encryption_file)|" -e '$d' | run_on admin
  await_replication site-b
  await prints "LOCAL ETCD missed keys: 0" on site-b bash -euc "$(manual_block README.md "curl \$svc/check")"
  check_no_pods site-b
}

# Usage: fail_over_to STANDBY PRIMARY
fail_over_to() {
  power_off "$2"
  # An operator decides some time after the outage.
  sleep 45
  operate "$1" "$2" failover
  await serves "$1"
}
