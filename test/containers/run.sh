#!/usr/bin/env bash
# Tries compose/ on a machine without an image registry, and needs root on Debian. Takes some minutes.
#   run.sh              compose.yaml: one NATS server, images of compose/Containerfile on a base made by debootstrap
#   run.sh cluster      cluster.yaml: what compose/up does in one command, and goes on while things are killed
#   run.sh migration    compose/up migrates a directory that release 0.6.0 has run without a roster
#   KEEP=1              leave the images for the next run, which is then quicker
set -euo pipefail
cd "$(dirname "$0")/../.."

if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  echo "test/containers/run.sh: needs root on Debian (it installs podman and makes a base image)" >&2
  exit 77
fi
case ${1:-single} in
  single) script=single own=() ;;
  # With network, mounts and process ids of its own: nothing of it is seen outside, and all of it ends with it.
  cluster | migration) script=$1 own=(unshare --net --mount --pid --fork --kill-child --mount-proc) ;;
  *)
    sed -n '2,6s/^# //p' "$0" >&2
    exit 1
    ;;
esac
# Two at once would remove each other's containers.
exec 9>/var/tmp/thsm-test-containers.lock
flock --nonblock 9 || { echo "another run is under way" >&2; exit 1; }
bin/setup --with-system --with-containers --with-nats-servers
# In a process group of its own: the end of time, or a signal to us, reaches all that runs, and
# the script's trap cleans up.
timeout --kill-after=60 1200 "${own[@]}" bash "test/containers/$script.sh" 9>&- &
bounded=$!
trap 'kill "$bounded"' INT TERM
wait "$bounded" || wait "$bounded"
