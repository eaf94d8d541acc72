# shellcheck shell=bash
# Names, addresses and assertions. The addresses are those of the manual's examples.

export REGISTRY=registry.example.com
export EARLIER_RELEASE=c69e705d
export EARLIER_VERSION=0.7.0

# Prints the first three bytes of a site's addresses. Its node has .1, its virtual IP .10, and its router .254.
network_of() {
  case "$1" in
    site-a) echo 10.0.0 ;;
    site-b) echo 10.1.0 ;;
  esac
}

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# Usage: step TITLE COMMAND...
step() {
  printf '\n=== %s (at %s s)\n' "$1" "$SECONDS"
  "${@:2}"
}

# Repeats a command until it succeeds, for up to five minutes.
await() {
  local deadline=$((SECONDS + 300)) output
  until output="$("$@" 2>&1)"; do
    [ "$SECONDS" -lt "$deadline" ] || fail "timed out: $*"$'\n'"$output"
    sleep 1
  done
}

# Succeeds if a command's output contains the text, whatever its line breaks and its exit code.
# Usage: prints TEXT COMMAND...
prints() {
  local output
  output="$("${@:2}" 2>&1 || true)"
  echo "$output"
  [[ "$(tr -s '[:space:]' ' ' <<<"$output")" == *"$1"* ]]
}

must_fail() {
  if "$@"; then
    fail "this succeeded: $*"
  fi
}
