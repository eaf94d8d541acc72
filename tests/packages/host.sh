# shellcheck shell=bash
# Disposable Debian hosts with a real systemd, in namespaces. Each is an overlay of one image, and has an address on a bridge.
#
# The caller runs in its own network and mount namespaces, and sets `work` to an empty directory and `image` to the image.

# systemd needs none of these, and the host must not change the machine's kernel or clock.
DROPPED_CAPABILITIES=-sys_module,-sys_time,-sys_boot,-sys_rawio,-syslog,-audit_control,-audit_read,-wake_alarm,-mac_admin,-mac_override

cgroups="$(findmnt --noheadings --types cgroup2 --output TARGET | head -1)$(sed -n 's/^0:://p' /proc/self/cgroup)/etcd-sync-hosts.$$"
declare -A init_of

# Installs Debian 13 with etcd and Prometheus into a directory, unless it exists. This needs a Debian mirror.
build_image() {
  local target="$1" partial="$1.partial"
  [ ! -d "$target" ] || return 0
  rm -rf "$partial"
  mkdir -p "$partial"
  debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,sudo,curl,iproute2,adduser,ca-certificates trixie "$partial"
  # With this policy, the installation starts no service on the machine.
  printf '#!/bin/sh\nexit 101\n' | install -m 0755 /dev/stdin "$partial/usr/sbin/policy-rc.d"
  DEBIAN_FRONTEND=noninteractive chroot "$partial" apt-get install --yes --no-install-recommends etcd-server etcd-client prometheus
  rm "$partial/usr/sbin/policy-rc.d"
  chroot "$partial" systemctl disable etcd prometheus
  chroot "$partial" systemctl mask apt-daily.timer apt-daily-upgrade.timer fstrim.timer console-getty.service getty@tty1.service \
    systemd-sysctl.service
  : >"$partial/etc/resolv.conf"
  echo '127.0.0.1 localhost' >"$partial/etc/hosts"
  mv "$partial" "$target"
}

# Runs as process 1 of the new namespaces, and becomes systemd.
# Usage: become_host IMAGE DIRECTORY CAPABILITIES
become_host() {
  local device
  mount -t overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" overlay "$2/root"
  cd "$2/root" || exit
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=0755 tmpfs run
  mount -t tmpfs -o mode=0755 tmpfs dev
  for device in null zero full random urandom tty; do cp -a "/dev/$device" dev/; done
  mkdir dev/pts dev/shm
  mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  pivot_root . mnt
  cd / || exit
  hash -r
  umount --lazy /mnt
  mount --make-rshared /
  exec env -i container=etcd-sync-test /usr/bin/setpriv --bounding-set="$3" /usr/lib/systemd/systemd
}

has_systemd() {
  init_of[$1]="$(pgrep --parent "$2")" && [ -S "/proc/${init_of[$1]}/root/run/systemd/private" ]
}

# Boots a host. Its files stay from an earlier boot.
# Usage: boot_host NAME ADDRESS
boot_host() {
  local name="$1" directory="${work:?}/$1" deadline=$((SECONDS + 120)) parent octets
  mkdir -p "$directory"/{upper,work,root} "$cgroups/$name"
  (
    echo "$BASHPID" >"$cgroups/$name/cgroup.procs"
    exec setsid unshare --pid --fork --kill-child --mount --cgroup --net --uts --ipc \
      bash -ec "$(declare -f become_host); become_host \"\$@\"" host "${image:?}" "$directory" "$DROPPED_CAPABILITIES"
  ) </dev/null >"$directory.log" 2>&1 &
  parent=$!
  disown "$parent"
  until has_systemd "$name" "$parent"; do
    [ "$SECONDS" -lt "$deadline" ] || fail "$name did not boot: $(<"$directory.log")"
    sleep 0.2
  done
  # The hardware address is the same at each boot, because the other hosts remember it.
  IFS=. read -r -a octets <<<"$2"
  ip link add "host${init_of[$name]}" master hosts up type veth \
    peer name eth0 address "$(printf '02:00:%02x:%02x:%02x:%02x' "${octets[@]}")" netns "${init_of[$name]}"
  on_host "$name" "ip address add $2/8 dev eth0 && ip link set eth0 up"
  # A unit that needs hardware may fail. The test checks the units that it uses.
  on_host "$name" "systemctl is-system-running --wait >/dev/null || true"
}

# Runs shell commands on a host, as root, in /root.
# Usage: on_host NAME COMMANDS
on_host() {
  nsenter --target "${init_of[$1]}" --all --root --wd \
    env -i --chdir=/root HOME=/root USER=root PATH=/usr/local/bin:/usr/sbin:/usr/bin SYSTEMD_PAGER= bash -ec "$2"
}

# Kills all processes of a host at once.
cut_power() {
  echo 1 >"$cgroups/$1/cgroup.kill"
  eventually "the end of $1" grep -q 'populated 0' "$cgroups/$1/cgroup.events"
  find "$cgroups/$1" -depth -type d -exec rmdir {} +
}

remove_hosts() {
  local name
  for name in "${!init_of[@]}"; do
    [ ! -d "$cgroups/$name" ] || cut_power "$name"
  done
  [ ! -d "$cgroups" ] || rmdir "$cgroups"
}
