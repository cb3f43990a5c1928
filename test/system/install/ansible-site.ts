/** @module Eight simulated hosts, among them an auditor and a workstation of their own. The controller also has an apt repository and a resolver. */
import { succeed } from "../../support/run.js";
import { Hosts, startKnot } from "../../support/hosts.js";

export const nodes: readonly string[] = ["n1", "n2", "n3", "n4"];
const nameServers: readonly string[] = ["ns1", "ns2"];
export const machines: readonly string[] = [...nodes, ...nameServers, "aud", "admin"];
/** In seconds. Knot renews each RRSIG after a tenth of this. */
const signatureLifetime = 150;

export interface PlaybookRun {
  readonly code: number;
  /** The end of the output. */
  readonly text: string;
  /** By host, from the recap. */
  readonly changes: Readonly<Record<string, number>>;
}

const address = (host: string): string => `$(getent hosts ${host} | cut -d ' ' -f 1)`;
const knotConf = (peer: string, action: string, rest: string): string => `server:
  rundir: /run/knot
  async-start: on
  listen: 0.0.0.0@53
remote:
  - id: peer
    address: ${address(peer)}
acl:
  - id: peer
    remote: peer
    action: ${action}
${rest}
    acl: peer`;
const primary = `keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-source=/var/lib/thsm.pin $(echo /usr/lib/*/pkcs11/libthsm-pkcs11.so)"
policy:
  - id: hsm
    keystore: hsm
    propagation-delay: 1
    rrsig-lifetime: ${signatureLifetime}
    rrsig-refresh: ${0.9 * signatureLifetime}
    rrsig-pre-refresh: 1
zone:
  - domain: example.com
    dnssec-signing: on
    dnssec-policy: hsm
    notify: peer`;

export class AnsibleSite extends Hosts {
  /** The machines get only what Ansible needs, and the name servers get Knot. With `release`, the repository has only that release. */
  override async boot(release?: string, hosts: readonly string[] = machines): Promise<void> {
    await this.build();
    if (release !== undefined) await this.buildRelease(release);
    await this.#publish(
      "gpg --batch --passphrase '' --quick-generate-key packages ed25519 sign",
      release,
    );
    await this.tool("up", "ctl");
    await this.copyTo("ctl", ".", "packaging/ansible");
    await this.on(
      "ctl",
      `apt-get install -y ansible-core curl openssh-client unbound knot-dnsutils /packages/threshold-hsm_*.deb
      ssh-keygen -t ed25519 -N '' -f .ssh/id_ed25519; echo StrictHostKeyChecking accept-new >.ssh/config
      printf '[defaults]\\nlog_path=ansible.log\\ninterpreter_python=/usr/bin/python3\\nroles_path=packaging/ansible/roles\\npipelining=true\\n' >ansible.cfg
      echo '[{hosts: all, become: true, roles: [threshold_hsm]}]' >packaging/ansible/own.yml
      systemd-run python3 -m http.server -d /packages 80; cp /packages/thsm/threshold-hsm.asc .
      sed -e 's/20GiB/2GiB/; s/ n4[.]/ aud./; s/ ns1[.]/ ns[1:2]./; s/signer\\([12]\\)/ns\\1/; s/localhost/admin.example.net/; /ansible_connection/d' \\
        -e 's,^  vars:,&\\n    thsm_repository: http://ctl/thsm\\n    thsm_repository_key: /root/threshold-hsm.asc,' \\
        packaging/ansible/inventory.example.yml >inventory.yml
      for name in anna bert carla; do thsm custodian create --name $name --out $name; mv $name/*.toml .; done`,
    );
    await this.add(...hosts);
  }

  async add(...names: string[]): Promise<void> {
    await this.tool("up", ...names);
    const key = await this.on("ctl", "cat .ssh/id_ed25519.pub");
    await Promise.all(
      names.map((host) =>
        this.on(
          host,
          `apt-get install -y openssh-server python3-apt libatomic1 ${nameServers.includes(host) ? "knot" : ""}
          mkdir -p .ssh; echo ${key} >.ssh/authorized_keys; mv /etc/apt/sources.list .`,
        ),
      ),
    );
  }

  /** Publishes all three packages again, with higher versions. */
  publishUpdate(): Promise<void> {
    return this.#publish(`for file in *.deb; do
      dpkg-deb -R $file ../root; sed -i 's/^Version:.*/&+1/' ../root/DEBIAN/control
      dpkg-deb -Zzstd -z1 -b ../root $file; rm -r ../root; done`);
  }

  /** Replaces an earlier release in the repository. */
  publishThisVersion(): Promise<void> {
    return this.#publish("");
  }

  async #publish(preparation: string, folder = "."): Promise<void> {
    const script = `project=$PWD; cd "$0"; export GNUPGHOME=$PWD/../gpg; mkdir -p -m 700 "$GNUPGHOME"
      trap 'gpgconf --kill gpg-agent' EXIT
      ${preparation}
      "$project/packaging/build-repository" packages thsm ${folder}/*.deb`;
    await succeed("bash", ["-ec", script, this.packages], { timeoutMs: 300_000 });
  }

  /** `own` is a user's playbook that gathers facts, and has none of the keywords of our install.yml. */
  async play(playbook: "install" | "update" | "own", flags = ""): Promise<PlaybookRun> {
    const output = await this.on(
      "ctl",
      `ansible-playbook -i inventory.yml packaging/ansible/${playbook}.yml ${flags} </dev/null 2>&1 | cat
      echo \${PIPESTATUS[0]}`,
    );
    const recap = output.matchAll(/^(\w+)\.example\.net +: ok=\d+ +changed=(\d+)/gm);
    return {
      code: Number(output.split("\n").at(-1)),
      text: output.slice(-8000),
      changes: Object.fromEntries(Array.from(recap, ([, host, count]) => [host, Number(count)])),
    };
  }

  addressOf(host: string): Promise<string> {
    return this.on("ctl", `echo ${address(host)}`);
  }

  /** The source, a secondary and the parent run on the controller, at the ports 5301 to 5303, with the settings that the role has saved. */
  async serveAroundSigners(): Promise<void> {
    await this.on("ctl", "apt-get install -y knot; mkdir /srv/{source,secondary,parent}");
    await this.tool("copy", "ns1:/etc/knot/source.tsig", "ctl:/srv/source");
    await this.tool("copy", "ns1:/etc/knot/secondaries.tsig", "ctl:/srv/secondary");
    const saved = (name: string): Promise<string> =>
      this.on("ctl", `find -name knot-${name}.conf -exec cat {} +`);
    await this.on(
      "ctl",
      String.raw`printf '@ SOA ns1.example.net. root 1 1h 15m 1w 1h\n@ NS ns1.example.net.\n' |
        tee /srv/source/example.com.zone >/srv/parent/com.zone
      echo 'example NS ns1.example.net.' >>/srv/parent/com.zone
      ${startKnot("source", "0.0.0.0@5301", await saved("source"))}
      ${startKnot("secondary", "0.0.0.0@5302", await saved("secondary"))}
      ${startKnot("parent", "0.0.0.0@5303", "zone:\n  - domain: com\n    storage: /srv/parent")}`,
    );
  }

  /** ns1 signs example.com with P-256, ns2 is its secondary, and Unbound has the KSK as its trust anchor. */
  async serveZone(): Promise<void> {
    const configure = (text: string): string =>
      `cat >/etc/knot/knot.conf <<END\n${text}\nEND\nsystemctl restart knot`;
    const secondary = "zone:\n  - domain: example.com\n    master: peer";
    await this.on("ns2", `echo 'refresh = "60s"' >/etc/thsm/zones.toml`);
    await this.on("ns2", configure(knotConf("ns1", "notify", secondary)));
    await this.on(
      "ns1",
      `chgrp knot /var/lib/thsm.pin; chmod 640 /var/lib/thsm.pin
      printf '@ 1 SOA ns1.example.net. root 1 5 5 1w 1\\n@ 1 NS ns1.example.net.\\n' >/var/lib/knot/example.com.zone
      ${configure(knotConf("ns2", "transfer", primary))}`,
    );
    await this.until("ns2", "knotc zone-read example.com @ RRSIG");
    const ds = await this.on("ns1", "runuser -u knot -- keymgr example.com ds | head -1");
    await this.on(
      "ctl",
      `cat >/etc/unbound/unbound.conf <<END
server:
  trust-anchor: "${ds}"
  val-sig-skew-min: 0
  val-sig-skew-max: 0
stub-zone:
  name: example.com
${nameServers.map((host) => `  stub-addr: ${address(host)}`).join("\n")}
END
      systemctl reset-failed; systemctl restart unbound`,
    );
  }

  /** Queries Unbound once a second during the work. Returns each answer's flags, or kdig's error. */
  async resolveDuring(work: () => Promise<void>): Promise<string[]> {
    const query = "kdig @127.0.0.1 +dnssec +retry=0 +timeout=20 example.com SOA 2>&1";
    await this.on(
      "ctl",
      `systemd-run -u queries sh -c 'while sleep 1; do ${query} | grep -m 1 -e Flags: -e ERROR:; done >/root/answers'`,
    );
    await work();
    return (await this.on("ctl", "systemctl stop queries; cat answers")).split("\n");
  }
}
