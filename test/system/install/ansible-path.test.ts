/** @module docs/start/production.md from its first command to its last, while a caching resolver validates every zone. */
import { expect } from "chai";
import { bootableHosts } from "../../support/hosts.js";
import { Manual } from "../../support/manual.js";
import { installed, needs } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { Terminal, type Replies } from "../procedures/terminal.js";
import { PresentSite } from "./present-site.js";

needs(bootableHosts(), installed("go")).describe("the short path to production", function () {
  this.timeout(2_400_000);
  const step = procedure();
  const manual = new Manual();
  const section = (title: string) => manual.section("start/production", title);
  const passphrases = new Map<string, string>();
  let site: PresentSite;
  before(async () => {
    site = new PresentSite();
    await site.boot();
    await site.startQueries();
  });
  after(() => site.close());

  const type = (host: string, command: string, replies: Replies = []): Promise<string> =>
    new Terminal(site, host, command, replies).ends();
  const play = (): Promise<string> =>
    site.on(
      "ctl",
      `set -o pipefail; cd clone; ${section("Install the cluster").command("ansible-playbook")} </dev/null 2>&1 | cat`,
    );
  const editKnot = (host: string, script: string): Promise<string> =>
    site.on(host, `sed -i '${script}' /etc/knot/knot.conf`);
  const prependToKnot = (settings: string): Promise<string> =>
    site.on(
      "ns1",
      `cd /etc/knot; cat - knot.conf >new <<'END'\n${settings}\nEND\ncat new >knot.conf`,
    );
  /** A report takes up to 80 s, and the accounting follows it. */
  async function isHealthy(): Promise<void> {
    const check = (): Promise<void> => site.until("n4", "thsm status || ! sleep 5");
    await check()
      .catch(check)
      .catch(async () => expect.fail(await site.on("n4", "thsm status || :")));
  }
  async function update(name: string): Promise<void> {
    const [zone] = site.zones;
    await site.on(
      "ns1",
      `knotc zone-begin ${zone}; knotc zone-set ${zone} ${name} 60 TXT new; knotc -b zone-commit ${zone}`,
    );
    await site.until("sec", `knotc zone-read ${zone} ${name} RRSIG`);
  }

  step("installs a cluster on four machines", async () => {
    const install = section("Build the packages").command("sudo apt install");
    await site.on("ctl", `cd clone; ${install} -y`);
    for (const name of ["anna", "bert", "carla"]) {
      const create = section("Create three custodians").command("thsm custodian", { anna: name });
      const screen = await type("ctl", `${create} && cp /media/${name}/*.toml clone`);
      passphrases.set(name, /^passphrase.*: (.*)/m.exec(screen)![1]!);
    }
    await site.on(
      "ctl",
      "cd clone; sed s/20GiB/2GiB/ packaging/ansible/inventory.example.yml >inventory.yml",
    );
    await play();
    await isHealthy();
  });

  step("moves the zones in", async () => {
    const move = section("Move the zones in");
    const page = move.script();
    const [server] = /^server:[^]*config: .*/m.exec(page)!;
    const [policy] = /^keystore: hsm[^]*delete-delay.*/m.exec(page)!;
    await editKnot("ns1", String.raw`s/algorithm: .*/&\n    manual: on/`);
    await prependToKnot(server);
    await site.on("ns1", move.command("systemctl restart"));
    await site.on("ns1", move.command("THSM_PIN=", { THSM_PIN: "THSM_PIN" }));
    await editKnot("ns1", `s/manual: on/${policy.replaceAll("\n", String.raw`\n    `)}/`);
    await site.on("ns1", move.command("knotc reload"));
    await update("moved");
    await site.until(
      "n4",
      `[ $(thsm audit ksk | grep -c 'is not expected') = ${2 * site.zones.length} ] || ! sleep 5`,
    );
    await site.until("n4", "thsm audit ksk | grep AUDIT_KSK_UNKNOWN_KEY || ! sleep 5");
    await type("n4", move.command("thsm audit", { AUDIT_KSK: "AUDIT_KSK" }), [
      [/press Enter: $/, "our move"],
    ]);
    await isHealthy();
  });

  step("destroys the key files only after a rehearsal", async () => {
    const destroy = section("Destroy the key files");
    const files = (): Promise<string> => site.on("ns1", "ls /var/lib/knot/keys/keys | wc -l");
    const shred = destroy.command("thsm knot shred");
    await site.until("ns1", "thsm status | grep '^imported .*: safe in the cluster' || ! sleep 5");
    expect(await site.on("ns1", `${shred} || echo $?`)).to.match(/no rehearsal[^]*3$/);
    expect(await files()).to.equal(`${2 * site.zones.length}`);

    const rehearse = destroy.command("THSM_PIN=", { THSM_PIN: "THSM_PIN" });
    const rehearsal = new Terminal(site, "ns1", rehearse, []);
    const request = await rehearsal.shows(/request for the custodians: \/tmp\/rehearsal\/(.*)\n/);
    const fingerprint = await rehearsal.shows(/custodians: .*\n +fingerprint (.*)\n/);
    await site.tool("copy", `ns1:/tmp/rehearsal/${request}`, "ctl:");
    for (const name of ["anna", "carla"]) {
      const approve = destroy.command("thsm custodian", { anna: name, FILE: request });
      const screen = await type("ctl", approve, [
        [/passphrase for .*: $/, passphrases.get(name)!],
        [/their screen show\? $/, fingerprint],
      ]);
      await site.tool("copy", `ctl:${/^answer: (.*)/m.exec(screen)![1]}`, "ns1:/tmp/rehearsal");
    }
    await rehearsal.ends();
    await site.on("ns1", shred);
    expect(await files()).to.equal("0");
    await update("shredded");
  });

  step("adds a pair of signers", async () => {
    await site.add("signer1", "signer2");
    const [ns1, first, second, sec, ctl] = await Promise.all(
      ["ns1", "signer1", "signer2", "sec", "ctl"].map((host) => site.addressOf(host)),
    );
    const edits = String.raw`/# thsm_standby/,/policy:/s/# //
      s/ ns1.example.net:/&\n        signer[1:2].example.net:/
      s/\(signer1.*address: \)[0-9.]*/\1${first}/; s/\(signer2.*address: \)[0-9.]*/\1${second}/
      s/source: .*/source: ${ns1}/; s/secondaries: .*/secondaries: [${sec}]/; s/parents: .*/parents: [${ctl}]/`;
    await site.on("ctl", `sed -i '${edits}' clone/inventory.yml`);
    await play();
    const saved = (name: string): Promise<string> => site.on("ctl", `cat clone/knot-${name}.conf`);
    for (const [host, key] of Object.entries({ ns1: "source", sec: "secondaries" })) {
      await site.tool("copy", `signer1:/etc/knot/${key}.tsig`, `${host}:/etc/knot`);
      await site.on(host, "chgrp knot /etc/knot/*.tsig; chmod 640 /etc/knot/*.tsig");
    }
    await editKnot(
      "ns1",
      String.raw`s/keystore: hsm/&\n    manual: on/; s/\[sec/&, signer1, signer2/`,
    );
    await prependToKnot((await saved("source")).split("template:")[0]!);
    await site.on("ns1", "knotc reload");
    await site.on(
      "sec",
      `sed -i '/^remote:/,$d' /etc/knot/knot.conf; cat >>/etc/knot/knot.conf <<'END'\n${await saved("secondary")}\nEND\nknotc reload`,
    );
    const takeover = section("Add a pair of signers").command("thsm knot takeover");
    await site.until("signer1", `knotc zone-status ${site.zones.at(-1)}`);
    await site.on("signer1", takeover);
    await editKnot("ns1", "/dnssec-/d");
    await site.on("ns1", "knotc reload");
    await update("paired");
    // The signer's first serials are also those that ns1 has published.
    const [signed, served] = await Promise.all(
      ["signer1", "sec"].map((host) => site.on(host, `knotc zone-read ${site.zones.at(-1)}`)),
    );
    expect(served).to.equal(signed);
  });

  step("retires the former primary", async () => {
    const retire = "runuser -u thsm-admin -- thsm --json cluster change --retire ns1 --wait 0";
    const { code } = JSON.parse(await site.on("ctl", `cd /; ${retire}`)) as { code: string };
    const approve = section("Add a pair of signers").command("thsm node approve");
    for (const node of ["n1", "n2", "n3"])
      await site.until(node, `${approve} --code '${code}' --confirm`);
    await editKnot("ns1", "/^keystore:/,/config:/d; /keystore: hsm/d");
    await site.on("ns1", "apt-get purge -y 'threshold-hsm*'; systemctl restart knot");
    await update("retired");
    await isHealthy();
  });

  step("signs a new zone, and survives the active signer and then a node", async () => {
    await site.addZones(["new.test"]);
    await site.until("signer2", "thsm knot status | grep 'new.test. *standby'");
    await site.tool("kill", "signer1");
    await site.on(
      "signer2",
      `for _ in $(seq 120); do thsm knot status | grep -q 'new.test. *active' && exit; sleep 5; done
      { thsm knot status; cat /var/lib/thsm-report/peer.json; thsm --json status; } >&2 || :; false`,
    );
    await update("standby");
    await site.tool("kill", "n1");
    await update("three");
  });

  step("never gave the resolver a bogus answer, and has no other command", async () => {
    const answers = await site.answers();
    expect(answers.length).to.be.above(300);
    expect(answers.filter((one) => one !== "valid")).to.deep.equal([]);
    expect(manual.omitted).to.deep.equal([]);
  });
});
