# Provides the system packages of packages.txt, for bin/setup and bin/prepare.

# These groups also work from .tools/system. The programs of the others look for their files in /usr.
unpackable='build quickstart tests'
# The tests of these groups skip themselves where the distribution has no such package.
optional='opendnssec browser softhsm cross arm64 ansible'
# Lists those packages, so that apt is asked only once.
unavailable=.tools/unavailable-on-$distribution

is_in() { [[ " $2 " == *" $1 "* ]]; }

# bin/prepare sets `only_unpacks`, because npm's installation of a library must not change the system.
may_install() { [ "$(id -u)" = 0 ] && [ -z "${only_unpacks:-}" ]; }

is_present() {
  case $1 in
    /*) compgen -G "$1" >/dev/null ;;
    *.pc) pkg-config --exists "${1%.pc}" 2>/dev/null ;;
    *) has "$1" ;;
  esac
}

# find_missing GROUPS: sets `missing` and `group_of`. Where the package is unknown, the probe stands for it.
find_missing() {
  local group probe apt dnf other=- package
  missing=()
  while read -r group probe apt dnf; do
    is_in "$group" "$1" || continue
    package=${!manager}
    if [ "$package" = - ]; then
      if [[ $probe == /* ]] || is_in "$group" "$optional"; then continue; fi
      package=$probe
      # dnf also finds a package by one of its files.
      [ "$manager" != dnf ] || package="'*/$probe'"
    fi
    if is_present "$probe" || is_in "$package" "${missing[*]} $skipped"; then continue; fi
    missing+=("$package")
    group_of[$package]=$group
  done <bin/lib/packages.txt
}

# An ordinary user cannot update the system's lists, which may be outdated or absent.
update_lists() {
  if ! may_install; then
    mkdir -p .tools/apt/{lists,archives}/partial
    # The system's hooks need root.
    printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >.tools/apt/config
    apt_options=(-c .tools/apt/config -o "Dir::State::lists=$PWD/.tools/apt/lists" -o "Dir::Cache=$PWD/.tools/apt" -o Debug::NoLocking=1)
  fi
  # One broken source does not matter if another has the packages.
  apt-get -q "${apt_options[@]}" update --error-on=any >"$log" 2>&1 9>&- || has_all_lists=
}

drop_unavailable() {
  local package offered
  offered=$(apt-cache "${apt_options[@]}" madison "${missing[@]}" | awk '$NF == "Packages" { printf "%s ", $1 }') || true
  for package in "${missing[@]}"; do
    if is_in "$package" "$offered"; then
      continue
    elif [ -z "$has_all_lists" ]; then
      # sudo may still install a required package, because root can read a mirror's credentials.
      is_in "${group_of[$package]}" "$optional" || continue
      say "apt cannot read all its sources, and does not find $package, so its tests are skipped"
      skipped+=" $package"
    elif is_in "${group_of[$package]}" "$optional"; then
      say "$distribution has no package $package, so its tests are skipped (delete $unavailable to check again)"
      skipped+=" $package"
      echo "$package" >>"$unavailable"
    elif [ "$package" = nats-server ]; then
      build_pinned_server
    else
      fail "apt has no package $package: enable a source that has it (on Ubuntu, universe), or put its programs on the PATH"
    fi
  done
}

# installs_with_sudo WHAT-HAPPENS-OTHERWISE
installs_with_sudo() {
  local answer
  [ -z "${only_unpacks:-}" ] && [ -t 0 ] && [ -t 2 ] && has sudo || return 1
  printf '\nThese packages are missing: %s\n' "${missing[*]}" >&2
  read -r -t 300 -p "Install them with sudo? $1 [y/N] " answer && [[ $answer == [yY]* ]] &&
    sudo bin/lib/apt-install "${missing[@]}" 9>&-
}

unpack_packages() {
  local file package programs
  say "unpacking ${missing[*]} into .tools/system"
  rm -f .tools/apt/archives/*.deb
  (run apt-get -q -y "${apt_options[@]}" install --download-only --reinstall --no-install-recommends "${missing[@]}") ||
    fail "check the network and the sources in /etc/apt, or run as root: apt-get install ${missing[*]}"
  # These find the unpacked headers, even if the programs themselves are installed.
  programs='cc make pkg-config'
  for file in .tools/apt/archives/*.deb; do
    package=$(dpkg-deb --field "$file" Package)
    # The C library must match the system's loader.
    [ "$package" != libc6 ] || continue
    run dpkg-deb --vextract "$file" .tools/system
    ! is_in "$package" "${missing[*]}" || programs+=" $(sed -En 's,^\./(usr/)?s?bin/([^/]+)$,\2,p' "$log")"
  done
  # The links come last, so that the next run repeats an interrupted one.
  for file in $programs; do [ -e ".tools/bin/$file" ] || ln -sf ../../bin/lib/run-unpacked ".tools/bin/$file"; done
  rm -rf .tools/apt
  hash -r
}

provide_with_apt() {
  local package needs_root=()
  for package in "${missing[@]}"; do is_in "${group_of[$package]}" "$unpackable" || needs_root+=("$package"); done
  if may_install; then
    run bin/lib/apt-install "${missing[@]}"
    grep '^bin/setup: ' "$log" >&2 || true
  elif [ ${#needs_root[@]} = 0 ]; then
    installs_with_sudo "Otherwise they are unpacked into .tools." || unpack_packages
  else
    installs_with_sudo "The setup cannot continue without them." ||
      fail "some packages work only when they are installed; as root: apt-get install ${needs_root[*]}"
  fi
}

# provide_packages GROUPS
provide_packages() {
  local manager=other missing apt_options=() has_all_lists=1 skipped=
  local -A group_of
  [ ! -e "$unavailable" ] || skipped=$(xargs <"$unavailable")
  # Fedora has a package of apt, and Debian has one of dnf.
  if has dnf; then manager=dnf; fi
  if has apt-get && [ -e /etc/debian_version ]; then manager=apt; fi
  find_missing "$1"
  [ ${#missing[@]} -gt 0 ] || return 0
  if [ $manager = apt ]; then
    update_lists
    drop_unavailable
    find_missing "$1"
    [ ${#missing[@]} = 0 ] || provide_with_apt
  elif [ "${missing[*]}" = nats-server ] && has go; then
    build_pinned_server
  elif [ $manager = dnf ]; then
    ! is_in nats-server "${missing[*]}" || say "if dnf has no nats-server, install golang instead, and this script builds it"
    fail "some packages are missing (on RHEL, enable EPEL and CRB); as root: dnf install ${missing[*]}"
  else
    fail "install the packages that have these files, and try again: ${missing[*]}"
  fi
}
