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

make_tools_folder() {
  local path
  for path in . .tools .tools/{bin,lock,setup.log} node_modules dist dist/programs; do
    [ ! -e "$path" ] || [ -w "$path" ] ||
      fail "you cannot write to $PWD/$path. If root has run the setup in your clone, run as root: chown -hR $(id -un): ${PWD@Q}"
  done
  mkdir -p .tools/bin
  echo '*' >.tools/.gitignore
}

# Such as debian-13 or ubuntu-24.04.
distribution=$( ([ ! -e /etc/os-release ] || . /etc/os-release; echo "${ID:-linux}-${VERSION_ID:-}"))
