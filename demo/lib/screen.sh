# shellcheck shell=bash
# The demo's output: numbered steps, commands, their output, and the results of the verifications.

readonly width=120
step_number=0

step() {
  step_number=$((step_number + 1))
  printf '\n%s. %s\n' "$step_number" "$1"
}

print_command() {
  echo "   \$ $1"
}

print_verified() {
  echo "   Verified: $1"
}

# Indents the lines of stdin, and cuts those that are too long.
indent() {
  sed -E -e 's/^./     &/' -e "s/^(.{$((width - 4))}).{5,}/\1 .../"
}

# Prints a command, runs it, and keeps its output in output.txt. The demo fails unless the exit code is 0, or CODE.
# Usage: run [--exit-code CODE] COMMAND...
run() {
  local expected=0 actual=0
  if [ "$1" = --exit-code ]; then
    expected="$2"
    shift 2
  fi
  print_command "$*"
  # The shell handles a signal at once during `wait`, but not during a command in the foreground.
  "$@" >output.txt 2>&1 &
  wait $! || actual=$?
  if [ "$actual" != "$expected" ]; then
    cat output.txt >&2
    fail "\"$*\" ended with exit code $actual instead of $expected"
  fi
}

# Prints the output of the last command.
print_output() {
  indent <output.txt
}

# Prints the lines of the last command's output that match a pattern, and says how many lines are not shown.
# Usage: print_excerpt PATTERN...
print_excerpt() {
  local patterns hidden
  patterns="$(printf '%s\n' "$@")"
  require_output "$@"
  hidden="$(grep -cvE "$patterns" output.txt || true)"
  grep -E "$patterns" output.txt | indent
  [ "$hidden" = 0 ] || echo "[lines not shown: $hidden]" | indent
}

# Fails unless each pattern matches a line of the last command's output.
# Usage: require_output PATTERN...
require_output() {
  local pattern
  for pattern in "$@"; do
    if ! grep -qE "$pattern" output.txt; then
      cat output.txt >&2
      fail "no line of this output matches \"$pattern\""
    fi
  done
}
