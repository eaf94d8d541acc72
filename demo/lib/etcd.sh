# shellcheck shell=bash
# Starts the demo's etcd servers, and reads them with etcdctl, so that no verification relies on etcd-sync alone.

# Writes NAME.yaml for an etcd with one member, and sets a variable to its client URL.
# Usage: configure_etcd NAME VARIABLE
configure_etcd() {
  local name="$1" client peer
  choose_address client
  choose_address peer
  cat >"$name.yaml" <<END
name: $name
data-dir: $name.etcd
listen-client-urls: http://$client
advertise-client-urls: http://$client
listen-peer-urls: http://$peer
initial-advertise-peer-urls: http://$peer
initial-cluster: $name=http://$peer
END
  printf -v "$2" 'http://%s' "$client"
}

# Waits for the log and not for the port, which another program may have taken in the meantime.
# Usage: start_etcd NAME
start_etcd() {
  start_server "$1" etcd --config-file "$1.yaml"
  wait_for_log "$1" "ready to serve client requests"
}

# Writes the keys PREFIX1 to PREFIX<COUNT>, in transactions of 100 keys.
# Usage: put_keys URL PREFIX COUNT
put_keys() {
  local url="$1" prefix="$2" count="$3" first number
  for ((first = 1; first <= count; first += 100)); do
    {
      echo # No comparisons.
      for ((number = first; number < first + 100 && number <= count; number++)); do
        echo "put $prefix$number value-$RANDOM"
      done
      printf '\n\n' # No operations for a failed comparison.
    } | etcdctl --endpoints "$url" txn >/dev/null
  done
}

# Prints the keys and values below a prefix.
# Usage: dump URL PREFIX
dump() {
  etcdctl --endpoints "$1" get --prefix "$2"
}

# Usage: count_keys URL PREFIX
count_keys() {
  etcdctl --endpoints "$1" get --prefix "$2" --limit 1 --write-out fields | sed -n 's/^"Count" : //p'
}

# Succeeds if the keys and values below a prefix are those of an earlier dump.
# Usage: matches_dump URL PREFIX DUMP
matches_dump() {
  local current
  current="$(dump "$1" "$2")" && [ "$current" = "$3" ]
}

# Usage: has_role URL ROLE
has_role() {
  [ "$(etcdctl --endpoints "$1" get /etcd-sync/role --print-value-only)" = "$2" ]
}
