# shellcheck shell=bash
# Checks the host, and collects the programs that the machines see.

PACKAGES=(bind9 buildah busybox-static conntrack containerd containernetworking-plugins docker-registry iptables runc)
FREE_GIB_MIN=10

check_host() {
  local lacking=() program scratch="${TMPDIR:-/tmp}"
  [ "$EUID" = 0 ] || lacking+=("root")
  grep -qx 'VERSION_CODENAME=bookworm' /etc/os-release || lacking+=("Debian 12")
  [ -w /sys/fs/cgroup/memory ] || lacking+=("writable cgroups of version 1")
  unshare --net --mount --pid --uts --ipc --cgroup --fork true 2>/dev/null || lacking+=("the permission to create namespaces")
  grep -qw overlay /proc/filesystems || lacking+=("the kernel module overlay")
  [ -d /proc/sys/net/bridge ] || lacking+=("the kernel module br_netfilter")
  if [ "$(stat -f -c %T "$scratch")" = overlayfs ] || (($(df -BG --output=avail "$scratch" | tr -cd 0-9) < FREE_GIB_MIN)); then
    lacking+=("$FREE_GIB_MIN GiB in TMPDIR, on a file system other than overlayfs")
  fi
  for program in cc curl git go ip jq openssl pgrep script strip; do
    command -v "$program" >/dev/null || lacking+=("the program $program")
  done
  if [ "${#lacking[@]}" -gt 0 ]; then
    echo "make test-kubeadm: NOT RUN. This host lacks:" >&2
    printf '  %s\n' "${lacking[@]}" >&2
    exit 77
  fi
}

tool_directory() {
  "$REPOSITORY/tools/build.sh" "$1" | cut -d' ' -f2-
}

# Fills $LAB/usr, which the machines see on top of the host's /usr, and their checkout.
gather_programs() {
  local programs="$1" bin="$LAB/usr/bin"
  unpack_packages
  cp -L "$(tool_directory kubeadm-1.34)"/kube* "$(tool_directory coredns)/coredns" "$bin"
  cp -L "$(tool_directory helm-4.3)/helm" "$(tool_directory crane)/crane" "$(tool_directory injector)/injector" "$bin"
  # scripts/publish looks its tools up with Go, and cannot build them without a network.
  tool_directory helm >/dev/null
  ln -s "$(go env GOROOT)/bin/go" "$bin/go"
  # Each line has a directory of the host, and where the machines see it.
  printf '%s\t%s\n' "$(go env GOROOT)" "$(go env GOROOT)" "$(go env GOMODCACHE)" /root/go/pkg/mod \
    "$(dirname "$(tool_directory crane)")" /root/.cache/etcd-sync/tools >"$LAB/host-directories"

  mkdir "$LAB/shared/checkout"
  cp -a "$REPOSITORY"/{charts,packaging,scripts,tools,Cargo.toml,LICENSE,Dockerfile*,.dockerignore} "$LAB/shared/checkout"
  # shellcheck disable=SC2046 # One word for each program.
  stage_image_files checkout "$programs" $(<"$REPOSITORY/packaging/programs.txt")
}

# Usage: gather_etcd TOOL
gather_etcd() {
  cp -L "$(tool_directory "$1")"/{etcd,etcdctl,etcdutl} "$LAB/usr/bin"
}

gather_earlier_release() {
  local releases
  mkdir "$LAB/shared/earlier"
  releases="$("$REPOSITORY/scripts/build-releases" "$EARLIER_RELEASE")"
  git -C "$REPOSITORY" archive "$EARLIER_RELEASE" charts scripts | tar -x -C "$LAB/shared/earlier"
  stage_image_files earlier "$releases/$EARLIER_RELEASE" etcd-sync etcd-sync-monitor
}

# The packages are not installed, because containerd would replace that of a container engine.
unpack_packages() {
  local packages package name
  packages="$(apt-get install --simulate --reinstall --no-install-recommends "${PACKAGES[@]}" | awk '$1 == "Inst" { print $2 }')" ||
    fail "apt-get does not know the packages. Run apt-get update."
  mkdir -p "$LAB/packages/usr/"{bin,sbin,lib}
  ln -s usr/{bin,sbin,lib} "$LAB/packages"
  (cd "$LAB/packages" && xargs apt-get download -qq -o APT::Sandbox::User=root <<<"$packages")
  for package in "$LAB"/packages/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$LAB/packages"
  done
  mv "$LAB/packages/usr" "$LAB/usr"
  for name in ip{,6}tables{,-save,-restore}; do
    ln -sf xtables-nft-multi "$LAB/usr/sbin/$name"
  done
}

# Stands in for `make core-image` and `make static`, with debug builds and without the licence texts.
# Usage: stage_image_files CHECKOUT DIRECTORY PROGRAM...
stage_image_files() {
  local target="$LAB/shared/$1/target" files program
  files="$target/core/$(dpkg --print-architecture)"
  mkdir -p "$files"
  for program in "${@:3}"; do
    strip -o "$files/$program" "$2/$program"
  done
  ln "$LAB/usr/bin/helm" "$files"
  cp /etc/ssl/certs/ca-certificates.crt "$files"
  touch "$files"/{THIRD-PARTY-LICENSES,helm.LICENSE}
  cp -al "$target/core" "$target/static"
  "$REPOSITORY/scripts/dist/links" "$target/links"
}
