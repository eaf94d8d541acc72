# shellcheck shell=bash
# Ordinary Helm operations on the standby site-b, while a volume waits. None may promote it.

standby_helm() {
  on admin helm --kube-context site-b --namespace cpaas-system "$@"
}

# Usage: hook_log bootstrap|before-uninstall
hook_log() {
  on site-b kubectl -n cpaas-system logs "job/etcd-sync-$1"
}

follow_hook_advice() {
  hook_log before-uninstall | printed_commands helm | grep -v REVISION | run_on site-b
}

roll_back_after_refusals() {
  local values
  values="$(standby_helm get values etcd-sync)"
  must_fail standby_helm upgrade etcd-sync charts/etcd-sync --reuse-values --set config.rewind-window=30d,link=mistyped
  prints "rewind-window" hook_log bootstrap
  must_fail standby_helm uninstall etcd-sync
  follow_hook_advice
  [ "$(standby_helm get values etcd-sync)" = "$values" ] || fail "the rollback changed the values"
  await_replication site-b
}

uninstall_while_packets_are_dropped() {
  local rule=(FORWARD -i site-b -o site-a -j DROP) process
  on admin iptables -I "${rule[@]}"
  must_fail standby_helm uninstall etcd-sync &
  process=$!
  sleep 25
  on admin iptables -D "${rule[@]}"
  wait "$process"
  prints "Checking for 30s" hook_log before-uninstall
  has_role site-b standby
  follow_hook_advice
  await_replication site-b
}

reinstall_with_mistyped_address() {
  standby_helm uninstall etcd-sync --no-hooks --wait
  await prints "No resources" on site-b kubectl -n cpaas-system get pods -l app=etcd-sync
  must_fail standby_helm install etcd-sync charts/etcd-sync --values pair.yaml --set site=site-b,sites.site-a.vip=10.0.0.19 \
    --rollback-on-failure
  prints "cannot be read at https://10.0.0.19:2379" hook_log bootstrap
  prints "the primary is up at its recorded address https://10.0.0.10:2379" hook_log before-uninstall
  has_role site-b standby
  prints "It refused the uninstallation" on site-b etcd-sync status --config /etc/etcd-sync/config.yaml
  follow_hook_advice
  install_on_both_clusters
}
