# shellcheck shell=bash
# A disposable copy of this machine to install packages on: an overlay of /, with its changes in memory.
#
# Sourcing this file restarts the test in scripts/isolate. Mounts, addresses and processes exist only in those namespaces, so the
# kernel removes them however the test ends.

# shellcheck source=tests/packages/assert.sh
. "$(dirname "${BASH_SOURCE[0]}")/assert.sh"
[ "$EUID" = 0 ] || fail "run this test as root: it mounts an overlay and creates a user in it"
[ -n "${PACKAGE_TEST_ISOLATED:-}" ] || PACKAGE_TEST_ISOLATED=1 exec "$repository/scripts/isolate" "$0" "$@"

PATH="$PATH:/usr/sbin:/sbin"
work="$(mktemp -d)"
root="$work/root"

# Runs a command on the copy, in /srv/download, without the environment of the test.
on_machine() {
  chroot "$root" /usr/bin/env -i --chdir=/srv/download PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C "$@"
}

# Mounts a writable view of a directory. Changes stay in memory.
# Usage: mount_overlay DIRECTORY MOUNT_POINT
mount_overlay() {
  local layers
  layers="$(mktemp -d -p "$work")"
  mount -t tmpfs tmpfs "$layers"
  mkdir "$layers"/{upper,work}
  mount -t overlay -o "lowerdir=$1,upperdir=$layers/upper,workdir=$layers/work" overlay "$2" ||
    fail "cannot mount an overlay of $1: the kernel needs overlayfs"
}

create_machine() {
  local device
  mkdir "$root"
  mount_overlay / "$root"
  mount -t proc proc "$root/proc"
  mount -t tmpfs -o mode=0755 tmpfs "$root/run"
  mount -t tmpfs -o mode=0755 tmpfs "$root/dev"
  for device in null urandom; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
  done
  ln -s /proc/self/fd "$root/dev/fd"
  # An installed program must not need a file of the checkout.
  hide_directory "$repository"
  mkdir -p "$root/srv/download"
  if on_machine sh -c 'getent passwd etcd-sync || command -v etcd-sync'; then
    fail "etcd-sync or its user is installed on this machine: run the test on a machine without them"
  fi
}

hide_directory() { [ ! -d "$root$1" ] || mount -t tmpfs tmpfs "$root$1"; }

# Copies a release to the machine, and verifies its checksums.
download_release() {
  [ -f "$1/SHA256SUMS" ] || fail "$1 has no SHA256SUMS: run make dist"
  cp "$1"/* "$root/srv/download"
  on_machine sha256sum --check --quiet SHA256SUMS
}

# Runs the first shell block below a heading of docs/install-hosts.md on the machine.
# Usage: follow_instructions HEADING [DIRECTORY]
follow_instructions() {
  local commands
  commands="$(awk -v heading="### $1" '$0 == heading { found = 1 } inside && /^```/ { exit } inside; found && /^```sh/ { inside = 1 }' \
    "$repository/docs/install-hosts.md")"
  [ -n "$commands" ] || fail "docs/install-hosts.md has no commands below '### $1'"
  on_machine env --chdir="${2:-.}" sh -ec "$commands" >"$work/instructions.log" 2>&1 ||
    fail "the commands of '$1' in docs/install-hosts.md failed: $(tail -20 "$work/instructions.log")"
}

# Checks that the shell finds each program in this directory, and that it has the workspace's version.
assert_programs_in() {
  local program
  for program in "${programs[@]}"; do
    assert_equal "path of $program" "$(on_machine sh -c "command -v $program")" "$1/$program"
    assert_equal "version of $program" "$(on_machine "$program" --version)" "$program $version"
  done
}

# Checks what both packages install beside the programs. The argument is the directory of the units.
assert_support_files() {
  local program unit page
  for program in "${programs[@]}" kubectl-etcd_sync; do
    assert_contains "man page of $program" "$(on_machine man "$program" 2>/dev/null)" SYNOPSIS
  done
  for unit in "$repository"/packaging/systemd/*.service; do
    unit="$1/${unit##*/}"
    on_machine systemd-analyze verify --man=no "$unit" || fail "systemd rejects $unit"
    page="$(sed -n 's/^Documentation=file://p' "$root$unit")"
    [ -s "$root$page" ] || fail "$unit refers to $page, which is not installed"
  done
  assert_contains "output of the kubectl plugin" "$(on_machine kubectl-etcd_sync 2>&1)" "usage: kubectl etcd-sync"
}
