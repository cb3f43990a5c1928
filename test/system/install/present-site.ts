/**
 * @module What a reader of docs/start/production.md has beforehand, as simulated hosts. The primary ns1 signs the members of a
 * catalog with key files, and the secondary sec serves them. The reader's computer ctl also has the signed parent and a caching resolver.
 */
import { Hosts, startKnot } from "../../support/hosts.js";

const newMachines = ["n1", "n2", "n3", "n4"];
const address = (host: string): string => `$(getent hosts ${host} | cut -d ' ' -f 1)`;
const apex = String.raw`$TTL 60\n@ SOA ns.test. root 1 1m 1m 1w 60\n@ NS ns.test.\n`;
const server = "server:\n  rundir: /run/knot\n  listen: 0.0.0.0@53\n  automatic-acl: on";
const primary = `${server}
remote:
  - id: sec
    address: ${address("sec")}
policy:
  - id: own
    algorithm: ecdsap256sha256
template:
  - id: member
    notify: [sec]
    zonefile-load: difference
    zonefile-sync: -1
    dnssec-signing: on
    dnssec-policy: own
zone:
  - domain: catalog.invalid
    notify: [sec]
    catalog-role: interpret
    catalog-template: member`;
const secondary = `${server}
remote:
  - id: ns1
    address: ${address("ns1")}
template:
  - id: member
    master: ns1
zone:
  - domain: catalog.invalid
    master: ns1
    catalog-role: interpret
    catalog-template: member`;
const resolver = `server:
  interface: 0.0.0.0
  access-control: 0.0.0.0/0 allow
  do-not-query-localhost: no
  local-zone: test. nodefault
  trust-anchor: "$(keymgr -c /srv/parent/knot.conf test ds | head -1)"
  val-log-level: 2
stub-zone:
  name: test
  stub-addr: 127.0.0.1@5303`;

export class PresentSite extends Hosts {
  readonly zones: string[] = Array.from(
    { length: Number(process.env["THSM_ZONES"] ?? 3) },
    (_, i) => `z${i + 1}.test`,
  );

  override async boot(): Promise<void> {
    await this.build();
    await this.tool("up", "ctl", "sec");
    await this.copyTo("ctl", "clone", "packaging/ansible", "docs", "README.md");
    await this.on(
      "ctl",
      `apt-get install -y curl openssh-client unbound knot knot-dnsutils sudo; systemctl disable --now knot
      ssh-keygen -t ed25519 -N '' -f .ssh/id_ed25519; echo StrictHostKeyChecking accept-new >.ssh/config
      mkdir -p clone/dist/release /srv/parent; cp /packages/*.deb clone/dist/release`,
    );
    await this.add("ns1", ...newMachines);
    for (const [host, settings] of Object.entries({ ns1: primary, sec: secondary }))
      await this.on(
        host,
        `apt-get install -y knot; cat >/etc/knot/knot.conf <<END\n${settings}\nEND`,
      );
    await this.on(
      "ns1",
      String.raw`printf '${apex}version TXT "2"\n' >/var/lib/knot/catalog.invalid.zone; systemctl restart knot`,
    );
    await this.on("sec", "systemctl restart knot");
    await this.on(
      "ctl",
      String.raw`printf '${apex}ns A %s\n' ${address("sec")} | sed 's/NS ns.test./NS parent.invalid./' >/srv/parent/test.zone
      ${startKnot("parent", "127.0.0.1@5303", "zone:\n  - domain: test\n    storage: /srv/parent\n    dnssec-signing: on")}`,
    );
    await this.until("ctl", "kdig @127.0.0.1 -p 5303 +short test DNSKEY | grep .");
    await this.on(
      "ctl",
      `cat >/etc/unbound/unbound.conf <<END\n${resolver}\nEND\nsystemctl reset-failed; systemctl restart unbound`,
    );
    await this.addZones(this.zones);
    await this.delegate(this.zones, "ns1");
  }

  /** New machines, which have only what Ansible needs. */
  async add(...names: string[]): Promise<void> {
    await this.tool("up", ...names);
    const key = await this.on("ctl", "cat .ssh/id_ed25519.pub");
    const script = `apt-get install -y openssh-server python3-apt; mkdir -p .ssh; echo ${key} >.ssh/authorized_keys
      echo nameserver ${address("ctl")} >/etc/resolv.conf`;
    await Promise.all(names.map((host) => this.on(host, script)));
  }

  /** Waits until the secondary serves the zones with signatures. */
  async addZones(zones: readonly string[]): Promise<void> {
    await this.on(
      "ns1",
      String.raw`knotc zone-begin catalog.invalid
      for zone in ${zones.join(" ")}; do
        printf '${apex}* A 192.0.2.1\n' >/var/lib/knot/$zone.zone
        knotc zone-set catalog.invalid $(echo $zone | tr . -).zones 0 PTR $zone.
      done
      knotc zone-commit catalog.invalid`,
    );
    for (const zone of zones) await this.until("sec", `knotc zone-read ${zone} @ RRSIG`);
  }

  async delegate(zones: readonly string[], signer: string): Promise<void> {
    const records = await this.on(
      signer,
      `for zone in ${zones.join(" ")}; do
        echo $zone. 60 NS ns.test.; runuser -u knot -- keymgr $zone ds | sed -n '1s/ DS / 60 DS /p'
      done`,
    );
    await this.on(
      "ctl",
      `knotc="knotc -c /srv/parent/knot.conf"; $knotc zone-begin test
      echo '${records}' | xargs -L 1 $knotc zone-set test; $knotc -b zone-commit test`,
    );
  }

  /** From now on, the resolver is asked for a name in each zone, again and again. */
  async startQueries(): Promise<void> {
    const query = "kdig @127.0.0.1 +dnssec +retry=0 +timeout=20 $(date +%s).$zone A 2>&1";
    await this.on(
      "ctl",
      `systemd-run sh -c 'while :; do for zone in ${this.zones.join(" ")}; do sleep 1
        ${query} | grep -q "Flags:.* ad;" && echo valid || echo "$zone $(date)"; done; done >/root/answers'`.replaceAll(
        "$",
        "$$$$",
      ),
    );
  }

  /** Each is `valid`, or names the zone and the time. */
  async answers(): Promise<string[]> {
    return (await this.on("ctl", "cat answers")).split("\n");
  }

  addressOf(host: string): Promise<string> {
    return this.on("ctl", `echo ${address(host)}`);
  }
}
