# Run by run.sh, in namespaces of its own: one command brings cluster.yaml up with images of what this machine has. A resolver
# on another host validates the zone, and signing goes on while a NATS server, two nodes and the daemon are killed one after
# another.
set -euo pipefail
mount -t tmpfs tmpfs /run
mkdir /run/netns
# In which podman keeps its locks.
mount -t tmpfs tmpfs /dev/shm
ip link set lo up
ip netns add outside
ip link add dns type veth peer name eth0 netns outside
ip addr add 10.77.0.1/24 dev dns
ip link set dns up
ip -n outside addr add 10.77.0.53/24 dev eth0
ip -n outside link set eth0 up

project=thsm-test-cluster networks="bus n1 n2 n3 n4 n5 client dns"
. test/containers/podman.sh
deployment=$work/deployment
zone=threshold.example
export COMPOSE_PROJECT_NAME=$project THSM_DNS_ADDRESS=10.77.0.1:53

say "compose/up --local"
compose/up --local "$deployment" "$zone" >"$work/told" 2>"$work/log" || {
  tail -n 30 "$work/log" >&2
  fail "compose/up failed"
}
say "the commands that it names"
sed -n 's/^  //p' "$work/told" >"$work/named"
logged bash -e "$work/named"

# resolve DS: asks a resolver that has this DS for the zone, and nothing in its cache.
resolve() {
  local resolver
  echo "$1" >"$work/anchor"
  ip netns exec outside unbound -d -c /dev/stdin >"$work/unbound" 2>&1 <<EOF &
server:
  interface: 10.77.0.53
  access-control: 10.77.0.0/24 allow
  username: ""
  chroot: ""
  pidfile: ""
  use-syslog: no
  trust-anchor-file: "$work/anchor"
stub-zone:
  name: $zone
  stub-addr: 10.77.0.1
EOF
  resolver=$!
  kdig @10.77.0.53 +retry=10 +timeout=2 +dnssec "www.$zone" A >"$work/answer" 2>&1 || true
  kill "$resolver"
  wait "$resolver" || true
}
# What the zone's owner gives to the parent.
ds=$(podman exec "$(container knot)" keymgr -c /etc/knot/knot.conf "$zone" ds | awk '$5 == 2')
resolves() {
  resolve "$ds"
  grep -q 'status: NOERROR' "$work/answer" && grep -q 'Flags:.* ad[; ]' "$work/answer" || {
    cat "$work/answer" "$work/unbound" >&2
    fail "the resolver does not accept the zone"
  }
}
resolves
resolve "${ds%????}0000"
grep -q 'status: SERVFAIL' "$work/answer" || fail "the resolver accepts whatever it gets"
validate
say "$signatures signatures, accepted by a validating resolver on another host"
logged podman exec "$(container knot)" thsm knot status --socket /tmp/knot.sock

for service in nats-1 nats-2 nats-3 n1 n2 n3 n4 n5 pkcs11d knot; do
  logged podman healthcheck run "$(container "$service")"
  podman exec "$(container "$service")" bash -c '
    [ "$UID:$(ulimit -c)" = 10001:0 ] && ! 2>/dev/null : >/file
    while read -r name value; do [ "$name" != CapEff: ] || [ "$value" = 0000000000000000 ] || exit 1; done </proc/self/status
  ' || fail "$service may do more than it needs"
done

# reaches FROM TO PORT
reaches() {
  local to
  for to in $(podman inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}' "$(container "$2")"); do
    ! timeout 3 podman exec "$(container "$1")" bash -c "exec 3<>/dev/tcp/$to/$3" 2>/dev/null || return 0
  done
  return 1
}
reaches n1 nats-2 4222 || fail "n1 does not reach the bus"
! reaches knot nats-2 4222 || fail "the name server reaches the bus"
! reaches n1 n2 9748 || fail "a node reaches another one"

say "nats-2 is killed"
logged podman kill "$(container nats-2)"
sign_anew
for node in n2 n4; do
  say "$node is killed, too"
  logged podman kill "$(container "$node")"
  sign_anew
done
say "the daemon crashes, and is started again"
kill -9 "$(podman inspect --format '{{.State.Pid}}' "$(container pkcs11d)")"
sign_anew
resolves

say "all come back"
logged podman start "$(container nats-2)" "$(container n2)" "$(container n4)"
for node in n2 n4; do wait_log 60 "$node" 2 '"msg":"serving"'; done
podman top "$(container nats-2)" args | grep 'thsm-agent --supervise' >/dev/null || fail "nats-2 has no agent"
podman exec "$(container auditor)" ls /var/lib/thsm/000001/receipt >/dev/null ||
  fail "the auditor has archived nothing: $(podman logs "$(container auditor)" 2>&1)"
say "the certificates are renewed"
cp "$deployment/n1/cert.pem" "$work/cert.pem"
logged podman run --rm --pull never --network "${project}_bus" -v "$deployment/admin:/admin" \
  localhost/threshold-hsm-thsm thsm cluster renew --dir /admin
timeout 120 sh -c 'while cmp -s "$0" "$1"; do sleep 1; done' "$deployment/n1/cert.pem" "$work/cert.pem" ||
  fail "n1 has not stored its new certificate"
podman exec "$(container auditor)" thsm audit verify --as /etc/thsm/auditor.toml >"$work/audit" 2>&1 || {
  cat "$work/audit" >&2
  fail "the audit found something"
}
tail -n 30 "$work/audit"
say "passed"
