# shellcheck shell=bash
# The life of a pair, with the commands of the manual.

run_kubeadm_story() {
  gather_etcd etcd-3.6.5
  step "Start the router, the name server and the registry" start_admin
  step "Publish the images" publish_images kubeadm
  step "Publish release $EARLIER_RELEASE" publish_earlier_release
  step "Build the Dockerfiles" build_dockerfiles
  step "Start two clusters" start_clusters
  step "Install the application" install_application
  step "Install release $EARLIER_RELEASE" install_earlier_release
  step "Upgrade" upgrade
  step "Restore a deleted namespace" restore_namespace
  step "Install on both clusters" install_on_both_clusters
  step "Hold a new Lease" hold_new_lease
  step "Prepare the nodes, and rehearse" prepare_nodes
  step "Refuse an upgrade and an uninstallation, and roll back" roll_back_after_refusals
  step "Uninstall while packets are dropped" uninstall_while_packets_are_dropped
  step "Install with a mistyped address" reinstall_with_mistyped_address
  check_cron_job_ran_only_on site-a
  step "Raise the revisions" raise_revisions site-b
  step "Switch over" switch_over site-a site-b
  step "Rejoin" rejoin site-a site-b
  step "Switch back" switch_over site-b site-a
  step "Rejoin" rejoin site-b site-a
  step "Cut the power, and fail over" fail_over
  step "Rejoin the failed cluster" rejoin_after_failover site-a site-b
  check_writers site-a site-b site-a site-b
  step "Uninstall" uninstall
  echo "The application served $(<"$LAB/recovery-seconds") s after the failover command, including $INJECTOR_SECONDS s for the injector."
}

install_earlier_release() {
  local values
  values="--set encryption.hostFile=$(encryption_file) --set config.defer=cronjobs.batch"
  # The block's last command, `check`, succeeds only after the first sync.
  manual_block README.md "install etcd-sync charts/etcd-sync" | sed -e '1i cd /shared/earlier' -e "s|--wait|& $values|" -e '$d' |
    run_on admin
  await_replication site-b
  prints "etcd-sync $EARLIER_VERSION" console site-b --version
}

upgrade() {
  manual_block docs/upgrades.md "helm upgrade" | run_on admin
  await_rollouts site-b
  prints "etcd-sync $(current_version)" console site-b --version
  await prints "Acquired leader lease" synchronizer_logs site-b
  await_replication site-b
  must_fail prints "resync by difference begins" synchronizer_logs site-b
  check_no_pods site-b
}

encryption_file() {
  if is_k3s site-a; then
    echo "$K3S_DATA/cred/encryption-config.json"
  else
    echo /etc/kubernetes/encryption-provider.conf
  fi
}

# Checks that a standby has the application's Deployment, and none of its pods.
check_no_pods() {
  prints web on "$1" kubectl -n shop get deployments
  prints "No resources" on "$1" kubectl -n shop get pods
}

# Usage: list_holds SITE
list_holds() {
  on "$1" kubectl get leases --all-namespaces --selector etcd-sync.io/hold
}

# Gives the primary a Lease, as an operator would.
hold_new_lease() {
  on site-a kubectl -n shop create -f /test/lease.yaml
  await prints operator list_holds site-b
}

synchronizer_logs() {
  on "$1" kubectl -n cpaas-system logs -l app=etcd-sync --tail=-1
}

await_rollouts() {
  on "$1" kubectl -n cpaas-system rollout status deployment --timeout=5m
  await must_fail prints Terminating on "$1" kubectl -n cpaas-system get pods
}

restore_namespace() {
  local uids command
  uids="$(application_uids site-a)"
  on site-a kubectl delete namespace shop
  must_fail serves site-a
  await prints "rewind restore" console site-b rewind list --since 30m
  command="$(console site-b rewind list --since 30m | grep -o 'rewind restore .*--namespace shop.*' | tail -n 1)"
  operate site-b site-a "$command"
  await serves site-a
  [ "$(application_uids site-a)" = "$uids" ] || fail "the restored objects have other UIDs"
  prints "STATUS: deployed" on site-a helm status shop --namespace shop
  await_replication site-b
}

install_on_both_clusters() {
  manual_block docs/install.md scripts/install-pair | sed "s|/etc/kubernetes/encryption-provider.conf|$(encryption_file)|" | run_on admin
  await_rollouts site-b
  await_replication site-b
}

# Runs the manual's ssh commands without ssh.
prepare_nodes() {
  local block address command site
  block="$(manual_block docs/install.md scripts/prepare-node)"
  while read -r _ address command; do
    site="site-a"
    [ "$address" = "root@$(network_of site-a).1" ] || site="site-b"
    run_on "$site" <<<"$command"
  done <<<"$block"
}

raise_revisions() {
  console "$1" revisions --prepare --script - >"$LAB/shared/raise-revisions.sh"
  on "$1" bash /shared/raise-revisions.sh stop
  on "$1" bash /shared/raise-revisions.sh restore
  await has_role "$1" standby
  on "$1" bash /shared/raise-revisions.sh finish
  await_replication "$1"
  console "$1" revisions
  # Pods reach the restarted API server only when kube-proxy has reconnected.
  await console "$1" preflight
}

# Usage: switch_over FROM TO
switch_over() {
  operate "$2" "$1" switchover
  await serves "$2"
  prints "No resources" list_holds "$2"
  prints "STATUS: deployed" on "$2" helm status shop --namespace shop
}

# Usage: rejoin OLD_PRIMARY NEW_PRIMARY
rejoin() {
  operate "$2" "$1" rejoin
  if is_k3s "$1"; then
    screen | sed -n '/LEFT TO YOU/,$p' | printed_commands rm | run_on "$1"
  else
    manual_block docs/way-back.md "mv /etc/kubernetes/stopped/" | run_on "$1"
  fi
  await on "$1" kubectl get --raw /readyz
  # Only a switchover leaves cordoned nodes, and so a command to run.
  if [[ "$(screen)" == *"kubectl uncordon"* ]]; then
    screen | sed -n '/LEFT TO YOU/,$p' | printed_commands kubectl | run_on "$1"
  fi
  await_replication "$1"
  raise_revisions "$1"
  check_no_pods "$1"
  serves "$2"
}

fail_over() {
  local client seconds limit=$((RECOVERY_SECONDS + INJECTOR_SECONDS))
  power_off site-a
  # An operator decides some time after the outage.
  sleep 45
  # The command goes on after the application serves, so a client measures beside it.
  seconds_until_serving site-b >"$LAB/recovery-seconds" 9>&- &
  client=$!
  operate site-b site-a failover
  wait "$client"
  seconds="$(<"$LAB/recovery-seconds")"
  [ "$seconds" -le "$limit" ] || fail "the application served $seconds s after the failover command. The limit is $limit s"
}

# The node starts without access to the storage, as docs/way-back.md demands.
# Usage: rejoin_after_failover OLD_PRIMARY NEW_PRIMARY
rejoin_after_failover() {
  power_on "$1"
  await on "$1" kubectl get --raw /readyz
  if is_k3s "$1"; then
    screen | sed -n '/LEFT TO YOU/,$p' | printed_commands mkdir | run_on "$1"
  else
    manual_block docs/way-back.md "mkdir -p /etc/kubernetes/stopped" | run_on "$1"
    await must_fail on "$1" pgrep -x kube-apiserver
  fi
  rejoin "$1" "$2"
  # The Pod is gone from etcd, so only its process shows whether the kubelet has ended it.
  await must_fail on "$1" pgrep -f /data/writers
  connect_storage "$1"
}

# Removes the primary's installation by the manual. Then follows the platform's failover: with a dead primary, uninstalling promotes.
uninstall() {
  name_roles site-a site-b
  manual_block docs/upgrades.md "helm uninstall" | grep -v 'prepared node' | run_on admin
  manual_block docs/upgrades.md "helm uninstall" | grep 'prepared node' | run_on site-b
  await prints "No resources" on site-b kubectl -n cpaas-system get all,secrets,leases
  serves site-b

  power_off site-b
  on site-a helm uninstall etcd-sync -n cpaas-system
  has_role site-a primary
  on site-a etcd-sync dns switch --config /etc/etcd-sync/config.yaml --yes
  await serves site-a
  check_writers site-a site-b site-a site-b site-a
}
