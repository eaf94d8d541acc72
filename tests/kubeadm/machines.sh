# shellcheck shell=bash
# Machines made of namespaces and cgroups. No link leads to the host's network.

# Without this weight, a whole machine would get the CPU time of one thread of the host.
CPU_SHARES=3072

# Prints the host's ID of a machine's first process. Fails if the machine is off.
init_process() {
  local id start_time
  [ -e "$LAB/$1/init" ] || return 1
  read -r id start_time <"$LAB/$1/init"
  [ "$(start_time_of "$id")" = "$start_time" ] || return 1
  echo "$id"
}

# The start time tells a process from a later one with the same ID.
start_time_of() {
  cut -d' ' -f22 "/proc/$1/stat" 2>/dev/null
}

# Runs a command in a machine's checkout.
# Usage: on MACHINE COMMAND...
on() (
  init="$(init_process "$1")" || fail "$1 is off"
  kubeconfig=/etc/kubernetes/admin.conf
  ! is_k3s "$1" || kubeconfig=/etc/rancher/k3s/k3s.yaml
  join_cgroups "$1" system
  exec nsenter --target "$init" --mount --net --pid --uts --ipc --cgroup env --ignore-environment --chdir=/shared/checkout \
    HOME=/root GOPROXY=off PATH=/usr/local/bin:/usr/sbin:/usr/bin KUBECONFIG="$kubeconfig" "${@:2}" 9>&-
)

is_k3s() {
  [ -d "$LAB/$1/root/etc/rancher/k3s" ]
}

# Usage: write_file MACHINE PATH <CONTENT
write_file() {
  install -D -m 0644 /dev/stdin "$LAB/$1/root$2"
}

# Usage: join_cgroups MACHINE SUBDIRECTORY
join_cgroups() {
  local group
  while read -r _ group; do
    echo 0 >"$group/$2/cgroup.procs"
  done <"$LAB/$1/cgroups"
}

# Creates a group below this process's in each hierarchy. Its child `system` has the processes that are not pods.
create_cgroups() {
  local hierarchy own group directory
  while IFS=: read -r _ hierarchy own; do
    hierarchy="${hierarchy#name=}"
    hierarchy="${hierarchy:-unified}"
    [ -d "/sys/fs/cgroup/$hierarchy" ] || continue
    group="/sys/fs/cgroup/$hierarchy${own%/}/$(basename "$LAB")-$1"
    echo "$hierarchy $group" >>"$LAB/$1/cgroups"
    for directory in "$group" "$group/system"; do
      mkdir "$directory"
      # A new cpuset is empty, and accepts no process.
      [ "$hierarchy" != cpuset ] || cp "$directory"/../cpuset.{cpus,mems} "$directory"
    done
    [ ! -e "$group/cpu.shares" ] || echo "$CPU_SHARES" >"$group/cpu.shares"
  done </proc/self/cgroup
}

# The machine `admin` must be on before the others, because it is their router.
power_on() {
  local machine="$1" parent init
  create_cgroups "$machine"
  (
    join_cgroups "$machine" .
    exec setsid unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child \
      "$REPOSITORY/tests/kubeadm/boot" "$LAB" "$machine"
  ) </dev/null >"$LAB/$machine/boot.log" 2>&1 9>&- &
  parent=$!
  disown
  until init="$(pgrep -P "$parent")" && [ -e "/proc/$init/root/run/lab-booted" ]; do
    [ -d "/proc/$parent" ] || fail "$machine does not boot: $(<"$LAB/$machine/boot.log")"
    sleep 0.2
  done
  echo "$init $(start_time_of "$init")" >"$LAB/$machine/init"
  if [ "$machine" = admin ]; then
    create_networks
  else
    connect "$machine" "$init"
  fi
  on "$machine" touch /run/lab-connected
}

# Kills all processes of a machine at once. Its disk stays.
power_off() {
  local init group
  if init="$(init_process "$1")"; then
    kill -KILL "$init"
    await test ! -d "/proc/$init"
  fi
  [ -e "$LAB/$1/cgroups" ] || return 0
  while read -r _ group; do
    [ ! -d "$group" ] || await find "$group" -depth -type d -delete
  done <"$LAB/$1/cgroups"
  rm -f "$LAB/$1"/{init,cgroups}
}

create_networks() {
  local site network chain
  on admin ip address add 10.0.0.53/32 dev lo
  for site in site-a site-b; do
    network="$(network_of "$site")"
    on admin ip link add "$site" up type bridge
    on admin ip address add "$network.254/24" dev "$site"
    for chain in PREROUTING OUTPUT; do
      on admin iptables -t nat -A "$chain" -d "$network.10" -j DNAT --to-destination "$network.1"
    done
  done
}

# Usage: connect SITE INIT_PROCESS
connect() {
  local network router
  network="$(network_of "$1")"
  router="$(init_process admin)"
  nsenter --target "$router" --net ip link add "node$2" up master "$1" type veth peer name eth0 netns "$2"
  on "$1" ip address add "$network.1/24" dev eth0
  on "$1" ip link set eth0 up
  on "$1" ip route add default via "$network.254"
}
