/** @module The files that `thsm init --compose` writes for the Knot DNS container. */

/** Paths in the container; see compose/README.md. */
const pin = "/etc/knot/pin";
const moduleFile = "/usr/local/lib/libthsm-pkcs11.so";

export function knotConfig(zone: string, token: string): string {
  return `# Knot DNS in a container: signs ${zone} with keys that it generates in the HSM.
server:
    # /tmp is empty at each start. knotd would mistake a leftover PID file for a running instance.
    rundir: /tmp
    listen: 0.0.0.0@5300
    # A zone that waits for the cluster must not delay the others.
    async-start: on
log:
  - target: stderr
    any: info
database:
    storage: /var/lib/knot
keystore:
  - id: hsm
    backend: pkcs11
    # pin-source keeps the PIN out of this file.
    config: "pkcs11:token=${token};pin-source=${pin} ${moduleFile}"
acl:
  # The secondaries that may transfer the signed zone. This default allows all private networks.
  - id: secondaries
    address: [127.0.0.0/8, 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16]
    action: transfer
policy:
  - id: threshold
    keystore: hsm
    algorithm: ecdsap256sha256
    # Threads wait for the cluster, which signs their requests in batches. They need no cores of their own.
    signing-threads: 32
    # The time to repair the cluster before signatures expire.
    rrsig-refresh: 7d
zone:
  - domain: ${zone}
    file: /etc/knot/${zone}.zone
    acl: secondaries
    dnssec-signing: on
    dnssec-policy: threshold
    # Knot never writes the zone file. It keeps the DNSSEC records in its journal.
    zonefile-sync: -1
    zonefile-load: difference-no-serial
    journal-content: all
`;
}

/** A minimal zone. examples/zone.sh generates larger ones. */
export function exampleZone(zone: string): string {
  return `$ORIGIN ${zone}.
$TTL 3600
@      SOA   ns1 hostmaster 1 3600 900 604800 300
@      NS    ns1
ns1    A     192.0.2.1
www    A     192.0.2.2
child  NS    ns.child
ns.child A   192.0.2.3
`;
}
