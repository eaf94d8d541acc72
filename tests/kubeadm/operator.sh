# shellcheck shell=bash
# Acts as an operator: runs the manual's blocks, answers prompts, and follows printed instructions.

# Prints the first shell block of a page that contains the text.
# Usage: manual_block PAGE TEXT
manual_block() {
  awk -v text="$2" '
    /^```sh$/ { inside = 1; block = ""; next }
    /^```$/ && inside && index(block, text) { printf "%s", block; found = 1; exit }
    /^```$/ { inside = 0 }
    inside { block = block $0 "\n" }
    END { exit !found }' "$REPOSITORY/$1" || fail "$1 has no block with: $2"
}

# Runs the commands of standard input on a machine. Each must succeed.
run_on() {
  local commands
  commands="$(cat)"
  echo "$1\$ $commands"
  on "$1" bash -euo pipefail -c "$commands" </dev/null
}

# Usage: console SITE ARGUMENT...
console() {
  on admin kubectl --context "$1" -n cpaas-system exec deploy/etcd-sync-console -- etcd-sync "${@:2}"
}

# Runs a command in a site's console, on a terminal, with the runbook's command line. Before it types "stopped", it runs the
# printed instructions on the other site. The output stays in $LAB/screen.
# Usage: operate SITE OTHER_SITE ARGUMENT...
operate() {
  local line process keyboard handled=0 unread answer deadline=$((SECONDS + 600))
  local prompt='Type (the [a-z ]*\(([^)]*)\)|([a-z]+)).*: $'
  line="$(manual_block docs/runbook.md "-- etcd-sync failover")"
  line="${line% failover} ${*:3}"
  echo "admin\$ $line"
  [ -p "$LAB/keyboard" ] || mkfifo "$LAB/keyboard"
  exec {keyboard}<>"$LAB/keyboard"
  : >"$LAB/screen"
  on admin env KUBECONFIG="/shared/$1.conf" script --quiet --return --command "$line" /dev/null <&"$keyboard" >>"$LAB/screen" &
  process=$!
  while [ -d "/proc/$process" ]; do
    [ "$SECONDS" -lt "$deadline" ] || fail "the command does not end: $(screen)"
    unread="$(screen)"
    unread="${unread:handled}"
    if [[ "${unread##*$'\n'}" =~ $prompt ]]; then
      answer="${BASH_REMATCH[2]}${BASH_REMATCH[3]}"
      handled=$((handled + ${#unread}))
      case "$answer" in
        confirmed | unchecked) fail "a healthy pair must not ask this: $(screen)" ;;
        stopped) printed_commands 'kubectl|mkdir|mv' <<<"$unread" | run_on "$2" ;;
      esac
      echo "$answer" >&"$keyboard"
    fi
    sleep 0.5
  done
  exec {keyboard}>&-
  screen
  wait "$process"
}

# Prints the output of the last `operate`, without colours.
screen() {
  sed 's/\x1b\[[0-9;]*[a-zA-Z]//g; s/\r//g' "$LAB/screen"
}

# Selects the indented commands that start with one of these programs, and their further lines. Fails if there is none.
printed_commands() {
  awk -v start="^ +($1) " 'continues || $0 ~ start { print; found = 1; continues = /(&&|[|])$/ } END { exit !found }'
}

await_replication() {
  await prints '"name": "replicating"' console "$1" status -o json
  await console "$1" check --deep
}

# Reads the role from etcd itself.
# Usage: has_role SITE ROLE
has_role() {
  [ "$(read_key "$1" /etcd-sync/role)" = "$2" ]
}

# Usage: read_key SITE KEY
read_key() {
  local pki=/etc/kubernetes/pki/etcd ca=ca.crt client=server
  ! is_k3s "$1" || pki="$K3S_DATA/tls/etcd" ca=server-ca.crt client=client
  on "$1" etcdctl --endpoints https://127.0.0.1:2379 --cacert "$pki/$ca" --cert "$pki/$client.crt" --key "$pki/$client.key" get --print-value-only "$2"
}
