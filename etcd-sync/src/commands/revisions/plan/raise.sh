#!/usr/bin/env bash
# Raises the revisions of one standby's etcd. `etcd-sync revisions --prepare` wrote this script for that cluster.
set -euo pipefail
umask 077

# SETTINGS

work="/root/etcd-band-$CLUSTER_ID"

# Prints etcd's data directory. The phase stop records it, because the later phases move the data.
find_data() {
  local databases=("$DATA"/*/member/snap/db)
  if [ -s "$work/data-directory" ]; then
    cat "$work/data-directory"
  elif [ -n "${DATA_DIR:-}" ]; then
    echo "${DATA_DIR%/}"
  elif [ ! -e "$DATA/member" ] && [ "${#databases[@]}" = 1 ] && [ -e "${databases[0]}" ]; then
    # Debian's package has a directory for each member's name.
    echo "${databases[0]%/member/snap/db}"
  else
    echo "$DATA"
  fi
}

DATA="$(find_data)"
old_data="$DATA/member-before-$CLUSTER_ID"
new_data="$DATA/band-$CLUSTER_ID"
manifests=/etc/kubernetes/manifests

usage() {
  cat >&2 <<END
Usage: bash $0 PHASE     (as root, with etcdctl and etcdutl installed)

  stop       On each host, one after the other: stops etcd and the API server.
  copy       With several hosts, on the one that stopped last: sends its database to the others with scp.
  restore    On each host: restores the database with higher revisions, and starts etcd and the API server.
  finish     On each host, when etcd answers: verifies the result, and deletes the old data.
  rollback   On each host, instead of finish: starts etcd with the old data, and keeps the new data.

LOCAL_ENDPOINT is the client URL of this host's member (default: port 2379 of 127.0.0.1). Set credentials with
etcdctl's variables, such as ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY. DATA_DIR is etcd's data directory (now: $DATA).
END
  exit 2
}

fail() {
  echo "$0: $*" >&2
  exit 1
}

is_running() {
  if [ -n "$SERVICE" ]; then
    systemctl is-active --quiet "$SERVICE" || { [ -n "$CONTAINERS" ] && pgrep -f "$CONTAINERS" >/dev/null; }
  else
    # Pods may run other etcd processes.
    pgrep -f "^([^ ]*/)?etcd .*--data-dir=$DATA( |\$)|^kube-apiserver .*--etcd-servers=https://127.0.0.1:2379" >/dev/null
  fi
}

# Usage: move_manifests FROM TO
move_manifests() {
  local name
  for name in kube-apiserver.yaml etcd.yaml; do
    [ -e "$1/$name" ] || [ -e "$2/$name" ] || fail "$1/$name is missing. Check --layout."
  done
  for name in kube-apiserver.yaml etcd.yaml; do
    [ ! -e "$1/$name" ] || mv "$1/$name" "$2/"
  done
}

stop_servers() {
  local deadline=$((SECONDS + 300))
  if [ -n "$SERVICE" ]; then
    systemctl stop "$SERVICE"
    # RKE2's service leaves its containers running.
    [ -z "$CONTAINERS" ] || pkill -f "$CONTAINERS" || true
  else
    move_manifests "$manifests" "$work"
  fi
  while is_running; do
    [ "$SECONDS" -lt "$deadline" ] || fail "the servers still run after five minutes. Check the kubelet, then repeat this phase."
    sleep 1
  done
}

# Starts the servers without waiting, because the first member has no quorum.
start_servers() {
  if [ -n "$SERVICE" ]; then
    systemctl start --no-block "$SERVICE"
  else
    move_manifests "$work" "$manifests"
  fi
}

# Runs etcdctl with this host's member. ETCDCTL_ENDPOINTS is ignored, because it may name another host.
local_etcdctl() {
  if [ -z "${ETCDCTL_CACERT:-}" ] && [ -e "${CERTIFICATES[0]}" ]; then
    export ETCDCTL_CACERT="${CERTIFICATES[0]}" ETCDCTL_CERT="${CERTIFICATES[1]}" ETCDCTL_KEY="${CERTIFICATES[2]}"
  fi
  local endpoint="${LOCAL_ENDPOINT:-http${ETCDCTL_CACERT:+s}://127.0.0.1:2379}"
  env -u ETCDCTL_WRITE_OUT ETCDCTL_ENDPOINTS="$endpoint" etcdctl "$@"
}

# Reads the role into `answer`.
# Usage: read_role l|s     (linearizable, or serializable, which needs no quorum)
read_role() {
  answer="$(local_etcdctl get /etcd-sync/role --consistency="$1" -w fields)"
}

# Prints a field of `answer`, or nothing.
field() {
  sed -n "s/^\"$1\" : //p" <<<"$answer" | tr -d '"'
}

require_standby() {
  case "$(field Value)" in
    "" | standby) ;;
    *) fail "this cluster was promoted after the script was written. Nothing was changed. Any old data is in $old_data and $work." ;;
  esac
}

# Checks that `stop` has recognized this host, and sets `member` to the ID of its member.
require_prepared_host() {
  [ -s "$work/member" ] || fail "the phase stop has not run on this host, or this is not the prepared cluster. Nothing was changed."
  member="$(cat "$work/member")"
}

# Checks that the member has not run since `stop`, so that it cannot have been promoted.
require_still_stopped() {
  if is_running || ! sha256sum --check --status "$work/stopped.sha256"; then
    fail "etcd has run since the phase stop, so it may have been promoted. Run rollback on each host, and begin again."
  fi
}

# Prints the last revision in a database file that no etcd has open.
revision_of() {
  timeout 300 etcdutl snapshot status "$1" -w json | sed -n 's/.*"revision":\([0-9]*\).*/\1/p'
}

phase_stop() {
  [ ! -e "$old_data" ] || fail "this host is already restored. Run finish or rollback."
  [[ "$(etcdutl snapshot restore --help)" == *bump-revision* ]] || fail "install the etcdutl of your etcd release."
  if read_role s; then
    [ "$(field ClusterID)" = "$CLUSTER_ID" ] || fail "this host is not in the prepared cluster. Nothing was changed."
    require_standby
    [ "$(field ModRevision)" = "$ROLE_REVISION" ] || fail "the role has changed. Run etcd-sync revisions --prepare again."
    member="$(field MemberID)"
    [ -n "${NAMES[$member]:-}" ] || fail "the members have changed. Run etcd-sync revisions --prepare again."
    grep -qaF "\"id\":$member," "$DATA/member/snap/db" || fail "$DATA is not the prepared cluster's data. Set DATA_DIR, or check --layout."
    is_running || fail "etcd does not run in the way that the script expects. Check --layout. Nothing was changed."
    mkdir -p "$work"
    rm -f "$work/stopped.sha256" "$work/db.sha256"
    echo "$DATA" >"$work/data-directory"
    echo "$member" >"$work/member"
  elif is_running || [ ! -s "$work/member" ]; then
    fail "etcd does not answer on this host. Check LOCAL_ENDPOINT and the credentials. Nothing was changed."
  fi
  stop_servers
  [ -s "$work/stopped.sha256" ] || sha256sum "$DATA/member/snap/db" >"$work/stopped.sha256"
  echo "Stopped."
}

phase_copy() {
  local other
  require_prepared_host
  require_still_stopped
  # All members must restore the same database.
  [ ! -e "$work/db.sha256" ] || cmp -s "$DATA/member/snap/db" "$work/db" || fail "another host has already sent its database. Run restore."
  cp "$DATA/member/snap/db" "$work/db"
  [ "$(revision_of "$work/db")" -ge "$REVISION" ] || fail "this member is behind. Run rollback on each host, and let it catch up."
  sha256sum <"$work/db" >"$work/db.sha256"
  for other in "${!ADDRESSES[@]}"; do
    [ "$other" = "$member" ] || scp "$work/db" "$work/db.sha256" "${ADDRESSES[$other]}:$work/" ||
      fail "run stop on each other host, and put $work/db and db.sha256 into the same directory there."
  done
}

# Restores the copied database beside the old data. The new token keeps a member with old data from joining.
create_new_data() {
  require_still_stopped
  [ "${#NAMES[@]}" -gt 1 ] || phase_copy
  if [ ! -e "$work/db.sha256" ] || ! sha256sum --check --status "$work/db.sha256" <"$work/db"; then
    fail "this host has no complete copy of the database. Run copy on the host that stopped last."
  fi
  [ "$(revision_of "$work/db")" -ge "$(revision_of "$DATA/member/snap/db")" ] ||
    fail "the copy is older than this host's data. Run rollback on each host, and next time copy from the host that stopped last."
  rm -rf "$new_data"
  etcdutl snapshot restore "$work/db" --skip-hash-check --bump-revision="$BUMP" --mark-compacted --data-dir="$new_data" \
    --name="${NAMES[$member]}" --initial-advertise-peer-urls="${PEER_URLS[$member]}" \
    --initial-cluster="$INITIAL_CLUSTER" --initial-cluster-token="$TOKEN"
  chown -R --reference="$DATA/member" "$new_data/member"
  revision_of "$new_data/member/snap/db" >"$work/restored-revision"
}

phase_restore() {
  require_prepared_host
  if [ ! -e "$old_data" ]; then
    create_new_data
    mv -T "$DATA/member" "$old_data"
  fi
  [ ! -e "$new_data/member" ] || mv -T "$new_data/member" "$DATA/member"
  [ -e "$DATA/member" ] || fail "a rollback was interrupted. Repeat it."
  start_servers
  echo "Restored, and starting."
}

phase_finish() {
  require_prepared_host
  read_role l || fail "etcd does not answer yet. Restore all hosts, and wait. If it does not start, run rollback."
  require_standby
  [ "$(field Revision)" -ge $((REVISION + BUMP)) ] || fail "the revisions are not raised. Run rollback on each host, and begin again."
  # A rollback needs the old data of all hosts. A restored member has a client URL only once it has joined.
  [ "$(local_etcdctl member list -w json | grep -o '"clientURLs"' | wc -l)" = "${#NAMES[@]}" ] ||
    fail "not all members have joined. Restore all hosts, and wait."
  if compgen -G "$work/*.yaml" >/dev/null; then
    fail "move the manifests in $work back to $manifests first."
  fi
  rm -rf "$old_data" "$new_data" "$work"
  echo "The revisions are raised."
}

# Checks that the restored data has no promotion, which a rollback would lose.
require_new_data_not_promoted() {
  if is_running && read_role s; then
    require_standby
  elif [ "$1" != --not-promoted ]; then
    # A copy can be opened even if a failing etcd locks the file.
    cp "$DATA/member/snap/db" "$work/current.db"
    [ "$(revision_of "$work/current.db")" = "$(cat "$work/restored-revision")" ] ||
      fail "etcd does not answer, and its data has changed since the restore. If no switch promoted it, run rollback --not-promoted."
  fi
}

phase_rollback() {
  local suffix
  suffix="rolled-back-$(date +%Y%m%dT%H%M%S)-$$"
  require_prepared_host
  if [ -e "$old_data" ]; then
    if [ -e "$DATA/member" ]; then
      require_new_data_not_promoted "$1"
      stop_servers
      mv -T "$DATA/member" "$DATA/member-$suffix"
      echo "The restored data is kept in $DATA/member-$suffix."
    fi
    mv -T "$old_data" "$DATA/member"
  fi
  start_servers
  mv -T "$work" "$work-$suffix"
  echo "Starting with the old data. Any copies of the database are kept in $work-$suffix."
}

case "$*" in
  stop) phase_stop ;;
  copy) phase_copy ;;
  restore) phase_restore ;;
  finish) phase_finish ;;
  rollback | "rollback --not-promoted") phase_rollback "${2:-}" ;;
  *) usage ;;
esac
