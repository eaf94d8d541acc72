# shellcheck shell=bash
# The demo's temporary directory and background processes. Both are removed when the demo ends.

# Time limit of each wait. Only a broken demo reaches it.
readonly timeout_seconds=120

work="$(mktemp -d -t etcd-sync-demo-XXXXXX)"
work="$(realpath "$work")"
# The process IDs of the programs that must keep running, by name. Each one logs to NAME.log.
declare -A servers=()

clean_up() {
  local pid
  trap '' INT TERM HUP
  for pid in $(jobs -p); do
    # The process group exists only for the jobs of start_group.
    kill -KILL -- "-$pid" "$pid" || true
  done 2>/dev/null
  wait 2>/dev/null
  rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

# Ends the demo with a message, and with the end of each log, because the logs are about to be removed.
fail() {
  local log
  for log in "$work"/*.log; do
    if [ -s "$log" ]; then
      echo "--- The end of $(basename "$log"):"
      tail -n 8 "$log"
    fi
  done >&2
  echo "FAILED: $1" >&2
  exit 1
}

# Keeps the user's settings away from the programs: ETCD_*, ETCDCTL_*, proxies, kubeconfig, .curlrc and all others.
# Journals and saved files go to HOME or to the current directory, so both become the temporary directory.
enter_temporary_directory() {
  local variables
  mapfile -t variables < <(compgen -e)
  export -n "${variables[@]}"
  export PATH="$work/bin:$PATH" HOME="$work"
  # The defaults are too short for a busy machine.
  export ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s
  cd "$work" || exit
}

# Starts a command that has child processes. It gets its own process group, so that clean_up finds them too.
start_group() {
  set -m
  "$@" </dev/null &
  set +m
}

# Prints and starts a program that keeps running.
# Usage: start_server NAME COMMAND...
start_server() {
  local name="$1"
  shift
  print_command "$* 2>$name.log &"
  # Empty the log first, so that no wait finds a line of the previous process.
  : >"$name.log"
  "$@" >>"$name.log" 2>&1 &
  servers[$name]=$!
}

# Usage: kill_server NAME
kill_server() {
  local pid="${servers[$1]}"
  unset "servers[$1]"
  print_command "kill -KILL $pid"
  # The redirection hides the shell's notice "Killed".
  {
    kill -KILL "$pid"
    wait "$pid" || true
  } 2>/dev/null
}

require_running_servers() {
  local name
  for name in "${!servers[@]}"; do
    kill -0 "${servers[$name]}" 2>/dev/null || fail "$name stopped unexpectedly"
  done
}

# Repeats a command until it succeeds.
# Usage: wait_until DESCRIPTION COMMAND...
wait_until() {
  local description="$1" deadline=$((SECONDS + timeout_seconds))
  shift
  until "$@" >"$work/last-attempt.log" 2>&1; do
    require_running_servers
    [ "$SECONDS" -lt "$deadline" ] || fail "waited $timeout_seconds seconds until $description"
    sleep 0.2
  done
  rm "$work/last-attempt.log"
}

# Usage: wait_for_log NAME TEXT
wait_for_log() {
  wait_until "$1 logs \"$2\"" grep -qF "$2" "$1.log"
}

# Sets a variable to 127.0.0.1:PORT, with a port that no socket uses and that this demo has not chosen before.
# The ports are below Linux's ephemeral range, so that no outgoing connection takes the port of a killed etcd.
# Usage: choose_address VARIABLE
declare -A chosen_ports=()
choose_address() {
  local port
  while true; do
    port=$((10000 + RANDOM % 2000))
    if [ -z "${chosen_ports[$port]:-}" ] && ! grep -qs ":$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6; then
      break
    fi
  done
  chosen_ports[$port]=1
  printf -v "$1" '127.0.0.1:%s' "$port"
}
