# Run by run.sh: makes a base image with debootstrap, builds ours on it, starts every container of compose.yaml, has Knot
# sign a zone, ends two nodes, signs again.
set -euo pipefail
project=thsm-test-compose networks="bus dns"
. test/containers/podman.sh
deployment=$work/deployment
zone=threshold.example

if ! podman image exists localhost/thsm-test-trixie; then
  say "base image with debootstrap"
  logged debootstrap --variant=minbase trixie "$work/base" http://deb.debian.org/debian
  tar -C "$work/base" -c . | podman import -q - localhost/thsm-test-trixie:latest >/dev/null
fi
# In place of the registries' images: the host's Node.js and nats-server, where those have them.
install -D "$(node -p process.execPath)" "$work/binaries/usr/local/bin/node"
install -D "$(PATH="$PWD/.tools/bin:$PATH:/usr/sbin" command -v nats-server)" "$work/binaries/nats-server"
tar -C "$work/binaries" -c . | podman import -q - localhost/thsm-test-binaries:latest >/dev/null

say "images of compose/Containerfile"
THSM_BUILDER="buildah bud --isolation chroot --layers" THSM_IMAGE_PREFIX=localhost/thsm-test- \
  logged compose/build \
  --build-arg BASE_IMAGE=localhost/thsm-test-trixie \
  --build-arg NODE_IMAGE=localhost/thsm-test-binaries \
  --build-arg NATS_IMAGE=localhost/thsm-test-binaries

say "all containers of compose/compose.yaml"
port=$(node -e 'const s = net.createServer().listen(0, "127.0.0.1", () => { console.log(s.address().port); s.close(); })')
export THSM_IMAGE_PREFIX=localhost/thsm-test- THSM_DEPLOYMENT=$deployment THSM_DNS_ADDRESS=127.0.0.1:$port
COMPOSE_PROJECT_NAME=$project logged compose/up --single "$deployment" "$zone"
for node in n1 n2 n3 n4 n5; do wait_log 60 "$node" 1 '"msg":"serving"'; done

validate
say "$signatures signatures, valid for kzonecheck and dnssec-verify"
for service in nats pkcs11d knot; do logged podman healthcheck run "$(container "$service")"; done
bus=$(podman inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$(container nats)")
reaches_bus() { podman exec "$(container "$1")" timeout 3 bash -c "exec 3<>/dev/tcp/$bus/4222" 2>/dev/null; }
reaches_bus n1 || fail "n1 does not reach the bus"
! reaches_bus knot || fail "the name server reaches the bus"

say "n2 and n4 are killed; Knot signs again"
logged podman kill "$(container n2)" "$(container n4)"
sign_anew
for node in n2 n4; do
  [ "$(podman inspect --format '{{.State.Running}}' "$(container "$node")")" = false ] || fail "$node runs"
done

say "n2 and n4 come back"
logged podman start "$(container n2)" "$(container n4)"
for node in n2 n4; do wait_log 60 "$node" 2 '"msg":"serving"'; done

say "the auditor reads the history"
wait_log 120 auditor 1 'its receipt is on THSM_KEY'
podman exec "$(container auditor)" thsm audit verify --as /etc/thsm/auditor.toml >"$work/audit" 2>&1 || {
  cat "$work/audit" >&2
  fail "the audit found something"
}
tail -n 12 "$work/audit"
say "passed"
