# shellcheck shell=bash
# Finds or builds the programs of a demo, and links them into the directory bin of the temporary directory.
# It needs processes.sh, and the current directory must be the checkout.

links="${work:?}/bin"
mkdir "$links"

# Succeeds for the versions in docs/planning/limits.md, "Supported versions".
is_supported_version() {
  [[ "$1" =~ ^3\.([0-9]+)\.([0-9]+)$ ]] || return 1
  local minor="${BASH_REMATCH[1]}" patch="${BASH_REMATCH[2]}"
  case "$minor" in
    5) [ "$patch" -ge 21 ] ;;
    6) [ "$patch" -ge 5 ] ;;
    7) true ;;
    *) false ;;
  esac
}

# Prints the version of an installed program, or nothing. A variable such as ETCD_VERSION would make etcd fail.
# Usage: installed_version PROGRAM ARGUMENT
installed_version() {
  env -i PATH="$PATH" "$@" 2>/dev/null | sed -n "s/^$1 [Vv]ersion: //p" || true
}

# Links the installed etcd and etcdctl if their versions are supported, and otherwise the pinned ones.
link_etcd() {
  local server client pinned
  server="$(installed_version etcd --version)"
  client="$(installed_version etcdctl version)"
  if is_supported_version "$server" && is_supported_version "$client"; then
    ln -s -t "$links" "$(realpath -s "$(command -v etcd)")" "$(realpath -s "$(command -v etcdctl)")"
    return
  fi
  if [ -n "$server" ]; then
    echo "The demo uses its own etcd. It does not support the installed etcd $server with etcdctl ${client:-(missing)}."
  fi
  scripts/require go
  start_group tools/build.sh demo-etcd-3.6 >"$work/pinned-etcd.txt"
  wait $! || fail "etcd could not be built. Install etcd 3.6 and etcdctl, or correct the error above."
  pinned="$(realpath "$(cut -d' ' -f2- "$work/pinned-etcd.txt")")"
  ln -s -t "$links" "$pinned/etcd" "$pinned/etcdctl"
}

# Builds as cheaply as possible: without optimization, debug information, incremental data, unwinding or lints.
# Every Cargo profile inherits a list of optimized crates from Cargo.toml, so RUSTFLAGS overrides it for Rust code.
# The build has its own directory, because other flags would make Cargo rebuild what the tests have built.
# Usage: build_programs TARGET_DIRECTORY PROGRAM...
build_programs() {
  local target="$1"
  shift
  PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
  scripts/require cargo cc protoc
  start_group env CARGO_INCREMENTAL=0 RUSTFLAGS="-C opt-level=0 -C debug-assertions=off --cap-lints allow" \
    cargo build --locked --target-dir "$target" "${@/#/--package=}" \
    --config profile.dev.debug=false \
    --config 'profile.dev.panic="abort"' \
    --config profile.dev.package.aws-lc-sys.opt-level=0 \
    --config profile.dev.package.libsqlite3-sys.opt-level=0
  wait $! || fail "the programs could not be built"
}

# Links our programs from PROGRAMS_DIR, or builds them if that is not set.
# Usage: link_programs PROGRAM...
link_programs() {
  local source="${PROGRAMS_DIR:-}" target="${CARGO_TARGET_DIR:-target}/demo" program
  if [ -z "$source" ]; then
    build_programs "$target" "$@"
    source="$target/debug"
  fi
  for program in "$@"; do
    [ -x "$source/$program" ] || fail "$source has no program $program. Build it there, or unset PROGRAMS_DIR."
    ln -s "$(realpath "$source/$program")" "$links/$program"
  done
}
