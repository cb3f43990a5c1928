# Run by run.sh, in namespaces of its own: the previous release runs a directory of `thsm init --compose`, which has no
# roster. Then compose/up migrates it, and Knot signs with the same keys.
set -euo pipefail
mount -t tmpfs tmpfs /run
# In which podman keeps its locks.
mount -t tmpfs tmpfs /dev/shm
ip link set lo up

project=thsm-test-migration networks="bus dns"
. test/containers/podman.sh
deployment=$work/deployment old=$work/old
zone=threshold.example
export COMPOSE_PROJECT_NAME=$project THSM_DNS_ADDRESS=127.0.0.1:53 THSM_DEPLOYMENT=$deployment
ds() { podman exec "$(container knot)" keymgr -c /etc/knot/knot.conf "$zone" ds; }

say "release 0.6.0 signs without a roster"
mkdir -p "$old/bin"
git archive b90899f compose packaging/nats-server.pin package.json LICENSE | tar -x -C "$old"
ln -s "$PWD/.tools" "$PWD/.tools/released/b90899f/dist" "$old"
# That release misses libraries outside the standard directories.
cp compose/build-local "$old/compose"
ln -s /bin/true "$old/bin/setup"
logged node "$old/dist/programs/thsm.js" init --dir "$deployment" --compose --zone "$zone" --owner 10001:10001
THSM_IMAGE_PREFIX=localhost/thsm-test-old- logged "$old/compose/up" --local "$deployment" "$zone"
validate
before=$(ds)
logged podman-compose --project-name "$project" --file "$old/compose/compose.yaml" down

say "compose/up migrates the directory"
logged compose/up --local "$deployment" "$zone"
for node in n1 n2 n3 n4 n5; do wait_log 60 "$node" 1 '"msg":"serving"'; done
sign_anew
[ "$(ds)" = "$before" ] || fail "the zone has other keys"
wait_log 120 auditor 1 'its receipt is on THSM_KEY'
logged podman exec "$(container auditor)" thsm audit verify --as /etc/thsm/auditor.toml
say "passed"
