/** @module The Ansible role, in a user's playbook, installs the previous release, updates it, and then sets up the standby. */
import { expect } from "chai";
import { previous } from "../../released/releases.js";
import { bootableHosts } from "../../support/hosts.js";
import { installed, needs, releasedBuild } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { AnsibleSite, type PlaybookRun } from "./ansible-site.js";

const nodes = ["n1", "n2", "n3"];
const signers = ["ns1", "ns2"];
const machines = [...nodes, ...signers, "aud"];

needs(bootableHosts(), installed("go"), installed("gpg"), releasedBuild(previous.commit)).describe(
  "the Ansible role, on a cluster of the previous release",
  function () {
    this.timeout(2_400_000);
    const step = procedure();
    let site: AnsibleSite;
    before(async () => {
      site = new AnsibleSite();
      await site.boot(previous.commit, machines);
      // Three nodes and one NATS server are enough here. The auditor is also the workstation.
      await site.on(
        "ctl",
        String.raw`sed -i 's/n\[1:3]/n1/; s/1:4/1:3/; s/admin\./aud./; s/^  vars:/&\n    thsm_allow_outage: true/' inventory.yml`,
      );
    });
    after(() => site.close());

    async function succeeds(...args: Parameters<AnsibleSite["play"]>): Promise<PlaybookRun> {
      const run = await site.play(...args);
      expect(run.code, run.text).to.equal(0);
      return run;
    }

    const processOf = (host: string): Promise<string> =>
      site.on(host, "systemctl show -P MainPID thsm-node@node");
    const asClient = (command: string): Promise<string> =>
      site.on("ns1", `THSM_PIN=$(cat /var/lib/thsm.pin) thsm ${command}`);

    async function setUpSigners(flags = ""): Promise<PlaybookRun> {
      const [ctl, ...addresses] = await Promise.all(
        ["ctl", ...signers].map((host) => site.addressOf(host)),
      );
      const thsm_standby = {
        signers: signers.map((host, i) => ({ host: `${host}.example.net`, address: addresses[i] })),
        source: `${ctl}@5301`,
        secondaries: [`${ctl}@5302`],
        parents: [`${ctl}@5303`],
        zones: ["example.com"],
      };
      const limit = "--limit thsm_clients,thsm_auditors";
      return await succeeds("own", `${limit} -e '${JSON.stringify({ thsm_standby })}' ${flags}`);
    }

    step("installs that release from a playbook with Ansible's default settings", async () => {
      await succeeds("own");
      expect(await site.on("n1", "thsm --version")).to.include(previous.version);
      await site.until("aud", "thsm status || ! sleep 5");
      await asClient("key generate --label old --algorithm ed25519");
    });

    step("restarts a node of that release whose configuration was edited", async () => {
      const before = await processOf("n3");
      await site.on("n3", "echo >>/etc/thsm/node.toml");
      await succeeds("update", "--limit n3.example.net");
      expect(await processOf("n3")).not.to.equal(before);
    });

    step("updates every machine to this version", async () => {
      await site.publishThisVersion();
      const before = await Promise.all(nodes.map(processOf));
      await succeeds("update");
      const after = await Promise.all(nodes.map(processOf));
      expect(after.filter((id, i) => id === before[i])).to.deep.equal([]);
      for (const host of machines) {
        expect(await site.on(host, "thsm --version"), host).not.to.include(previous.version);
        expect(await site.on(host, "thsm doctor || :"), host).not.to.include("RESTART_NEEDED");
      }
      await asClient("sign --key old -o /dev/null /etc/hostname");
    });

    step("keeps an operator's knot.conf and TSIG key, and logs no secret", async () => {
      const own = "cat /etc/knot/{knot.conf,source.tsig}";
      const before = await site.on(
        "ns2",
        `echo '# mine' >>/etc/knot/knot.conf
        keymgr -t source | install -m 640 -g knot /dev/stdin /etc/knot/source.tsig; ${own}`,
      );
      await setUpSigners("-vvv");
      expect(await site.on("ns2", own)).to.equal(before);
      await site.on("ns1", "grep thsm.conf /etc/knot/knot.conf");
      const secrets = "sed -n 's/.*secret: //p' /etc/knot/*.tsig";
      const keys = await site.on("ns1", secrets);
      expect(await site.on("ns2", secrets)).to.equal(keys);
      const log = await site.on("ctl", "cat ansible.log");
      expect(log).to.include("KEPT your configuration");
      const all = [...keys.split("\n"), await site.on("ns1", "cat /var/lib/thsm.pin")];
      expect(all.map((secret) => log.includes(secret))).to.deep.equal([false, false, false, false]);
    });

    step("configures both signers, activates neither, and then changes nothing", async () => {
      await site.on("ns2", "rm /etc/knot/knot.conf");
      await site.serveAroundSigners();
      await setUpSigners();
      expect((await setUpSigners()).changes).to.deep.equal({ ns1: 0, ns2: 0, aud: 0 });
      for (const host of signers)
        await site.until(host, "{ thsm knot status || :; } | grep -w shadow || ! sleep 2");
      expect(await asClient("key list")).not.to.include("example.com");
    });

    step(
      "leaves a standby that can take over, and an auditor that accounts for the KSK",
      async () => {
        await site.on("ns1", "thsm knot takeover");
        await site.until("ns2", "thsm knot takeover --dry-run || ! sleep 5");
        await site.on("ns2", "thsm knot takeover");
        await site.until("aud", "thsm audit ksk | grep example.com && thsm audit ksk || ! sleep 5");
      },
    );
  },
);
