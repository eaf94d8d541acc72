# shellcheck shell=bash
# Assertions and settings for the tests of this directory.

fail() { echo "$0: FAILED: $1" >&2; exit 1; }

# Usage: assert_equal SUBJECT FOUND EXPECTED
assert_equal() { [ "$2" = "$3" ] || fail "$1"$'\n'"found:    $2"$'\n'"expected: $3"; }

# Usage: assert_contains SUBJECT TEXT PART
assert_contains() { [[ $2 = *"$3"* ]] || fail "$1 lacks '$3':"$'\n'"$2"; }

# Usage: assert_rejected MESSAGE COMMAND...
assert_rejected() {
  local output
  if output="$("${@:2}" 2>&1)"; then fail "this should have failed: ${*:2}"; fi
  assert_contains "the error of ${*:2}" "$output" "$1"
}

# Runs a command until it succeeds, for at most a minute.
# Usage: eventually SUBJECT COMMAND...
eventually() {
  local subject="$1" deadline=$((SECONDS + 60)) output
  shift
  until output="$("$@" 2>&1)"; do
    [ "$SECONDS" -lt "$deadline" ] || fail "timed out waiting for $subject: $output"
    sleep 0.2
  done
}

export LC_ALL=C
repository="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
# shellcheck disable=SC2034 # The tests use it.
version="$(sed -n 's/^version = "\(.*\)"/\1/p' "$repository/Cargo.toml")"
# shellcheck disable=SC2034 # The tests use it.
mapfile -t programs <"$repository/packaging/programs.txt"
