# Helpers of bin/setup and its parts. The working directory is the project's root.
log=$PWD/.tools/setup.log

say() { echo "bin/setup: $*" >&2; }

fail() {
  say "$*"
  exit 1
}

run() {
  if ! "$@" >"$log" 2>&1 9>&-; then
    tail -n 40 "$log" >&2
    fail "this failed: $*"
  fi
}

has() { command -v "$1" >/dev/null; }

# Such as debian-13 or ubuntu-24.04.
distribution=$( ([ ! -e /etc/os-release ] || . /etc/os-release; echo "${ID:-linux}-${VERSION_ID:-}"))
