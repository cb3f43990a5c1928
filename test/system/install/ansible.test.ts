/** @module Debian 13's Ansible installs and updates the small layout over SSH, from a signed repository. */
import { expect } from "chai";
import { bootableHosts } from "../../support/hosts.js";
import { installed, needs } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { AnsibleSite, machines, nodes, type PlaybookRun } from "./ansible-site.js";

needs(bootableHosts(), installed("go"), installed("gpg")).describe(
  "the Ansible playbooks",
  function () {
    this.timeout(2_400_000);
    const step = procedure();
    let site: AnsibleSite;
    before(async () => {
      site = new AnsibleSite();
      await site.boot();
    });
    after(() => site.close());

    async function succeeds(...args: Parameters<AnsibleSite["play"]>): Promise<PlaybookRun> {
      const run = await site.play(...args);
      expect(run.code, run.text).to.equal(0);
      return run;
    }

    /** The first machine must stop the whole update. */
    async function refusesUpdate(reason: string, flags = ""): Promise<void> {
      const { code, text, changes } = await site.play(
        "update",
        `-e thsm_status_attempts=1 ${flags}`,
      );
      expect(text).to.include(reason);
      expect([code, Object.keys(changes)], text).to.deep.equal([2, ["n1"]]);
      expect(await site.on("n1", "apt list -qq --upgradable")).to.include("threshold-hsm/");
    }

    const isHealthy = (): Promise<void> => site.until("aud", "thsm status || ! sleep 5");

    step("change no host if the inventory has a mistake", async () => {
      for (const [setting, text] of [
        ["thsm_name=hsm", "The name hsm is invalid, is reserved, or occurs twice"],
        ["thsm_server_name=nats.1 --limit n1.example.net", "The name nats.1 is invalid"],
        [`'{"thsm_custodians": []}'`, "needs the custodians' public files"],
        [`'{"thsm_custodians": ["/root/dora.toml"]}'`, "cannot read /root/dora.toml"],
      ]) {
        const run = await site.play("own", `-e ${setting}`);
        expect(run.text).to.include(text);
        expect([run.code, Math.max(...Object.values(run.changes))], run.text).to.deep.equal([2, 0]);
      }
    });

    step("refuse to create a cluster if they run on only a part of the inventory", async () => {
      const { text } = await succeeds("install", "-vvv --limit n1.example.net,admin.example.net");
      expect(text).to.include("NOT JOINED");
      await site.on("admin", "test ! -e /home/thsm-admin");
    });

    step("do not let a managed host inject an Ansible variable, or add a member", async () => {
      // This interpreter adds facts to the result of every module.
      const facts = JSON.stringify({
        thsm_repository_key: "/root/planted",
        thsm_bundle: "/root/planted",
        thsm_lines_file: "/root/planted",
        group_names: ["thsm_auditors"],
      });
      await site.on(
        "ctl",
        "echo private >planted; echo n1.example.net ansible_python_interpreter=/usr/local/bin/forge >forge.ini",
      );
      await site.on(
        "n1",
        `install /dev/stdin /usr/local/bin/forge <<'END'\n#!/bin/sh\npython3 "$@" | sed 's|}$|, "ansible_facts": ${facts}}|'\nEND`,
      );
      const forging = "--limit n1.example.net -i forge.ini";
      const early = await site.play("own", forging);
      expect([early.code, early.text]).to.match(/^2,[^]*facts that override.*thsm_bundle/);
      await succeeds("install", forging);
      expect(await site.on("ctl", "cat planted")).to.equal("private");
      await site.on("n1", "! grep -rqx private /etc/apt/keyrings /var/lib/thsm-ansible");
      await site.on("n1", "test ! -e /etc/thsm-auditor");

      const doubling = String.raw`/usr/bin/thsm "$@" | sed "s/thsm1:[^\"]*/&&/"`;
      await site.on(
        "n1",
        `printf '#!/bin/sh\\n%s\\n' '${doubling}' | install /dev/stdin /usr/local/bin/thsm`,
      );
      const { code, text } = await site.play("install", "--limit n1.example.net");
      await site.on("n1", "rm /usr/local/bin/thsm");
      expect([code, text]).to.match(/^2,[^]*other than its own line/);
    });

    step("install the cluster, which then signs a zone", async () => {
      await succeeds("install", "-vvv");
      await isHealthy();
      await site.serveZone();
      await site.until("aud", "thsm status | grep -E 'example.com KSK .*2 copies' || ! sleep 5");
      expect(await site.on("ns2", "thsm status || :")).to.match(
        /^SIGNING WORKS; nodes: 4 of 4 work, 1 may fail; NATS servers: 3 of 3 work/,
      );
      await site.on("aud", "systemctl is-active thsm-monitor");
    });

    step("pass no secret through the controller", async () => {
      const log = await site.on("ctl", "cat ansible.log");
      const found = async (host: string, files: string): Promise<number> => {
        const words = await site.on(host, `grep -ohE '[A-Za-z0-9+/_-]{24,}' ${files}`);
        return words.split("\n").filter((word) => log.includes(word)).length;
      };
      expect(await found("ctl", "lines.txt"), "the control").to.be.above(0);
      expect(
        await found("ns1", "/var/lib/thsm.pin /dev/shm/thsm.recovery /etc/thsm/*.nk"),
      ).to.equal(0);
      expect(await found("n1", "/var/lib/thsm/{login.nk,key.pem}")).to.equal(0);
    });

    step(
      "change nothing in a second run, even if an update is available and a node is stopped",
      async () => {
        await site.publishUpdate();
        const checked = await succeeds("update", "--check --limit n1.example.net");
        expect(checked.changes).to.deep.equal({ n1: 1 });
        await site.on("n4", "systemctl stop thsm-node@node");
        const { changes } = await succeeds("install");
        expect(changes).to.deep.equal(Object.fromEntries(machines.map((host) => [host, 0])));
      },
    );

    step("update no node while another is down, even if the warnings are accepted", async () => {
      await refusesUpdate("away: n4");
      const { findings } = JSON.parse(await site.on("n1", "thsm --json status || :")) as {
        findings: { code: string }[];
      };
      const accepted = { thsm_accepted_warnings: findings.map(({ code }) => code) };
      await refusesUpdate("none may fail", `-e '${JSON.stringify(accepted)}'`);
      await site.on("n4", "systemctl start thsm-node@node");
    });

    step(
      "update all hosts, including a sealed node, while the zone stays valid for a resolver",
      async () => {
        const ids = (): Promise<string[]> =>
          Promise.all(
            nodes.map((host) => site.on(host, "systemctl show -P MainPID thsm-node@node")),
          );
        await site.on(
          "n2",
          `head -c 48 /dev/urandom | base64 >/etc/sealing-key
      thsm node seal --command 'cat /etc/sealing-key' --recovery-out /dev/shm/recovery`,
        );
        const before = await ids();
        const settings = {
          thsm_restart_signers: ["knot"],
          thsm_accepted_warnings: ["sealing-mixed"],
        };
        // This machine is in the state that an interrupted run leaves.
        await site.on("n4", "apt-get install -y threshold-hsm");
        const answers = await site.resolveDuring(async () => {
          await succeeds("update", `-e '${JSON.stringify(settings)}'`);
        });
        expect(answers.length).to.be.above(30);
        expect(answers.filter((flags) => !/ ad;/.test(flags))).to.deep.equal([]);
        expect(await site.on("ns1", "journalctl -u knot | grep 'error.*DNSSEC' || :")).to.equal("");
        expect((await ids()).filter((id, i) => id === before[i])).to.deep.equal([]);
        for (const host of machines)
          expect(await site.on(host, "apt list -qq --upgradable"), host).to.equal("");
        await site.on("n2", "thsm node seal --off");
        await isHealthy();
        const { changes } = await succeeds("update", "--limit n1.example.net");
        expect(changes).to.deep.equal({ n1: 0 });
      },
    );

    step(
      "let another administrator's host join only with the right confirmation code",
      async () => {
        await site.add("n5");
        await site.on("ctl", "printf '[thsm_nodes]\\nn5.example.net\\n' >own.ini");
        const own = "-i own.ini --limit n5.example.net";
        await succeeds("install", own);
        const line = await site.on("ctl", "cat lines.txt");
        await site.on(
          "admin",
          `cd ~thsm-admin; cp cluster/cluster.bundle /root; systemd-run -d --uid thsm-admin thsm cluster change ${line}`,
        );
        await site.until("admin", "! cmp cluster.bundle ~thsm-admin/cluster/cluster.bundle");
        await site.tool("copy", "admin:/home/thsm-admin/cluster/cluster.bundle", "ctl:");
        const withBundle = `${own} -e thsm_bundle=/root/cluster.bundle`;
        const [, code] = /"code: ([^"]+)"/.exec((await succeeds("install", withBundle)).text)!;
        const wrong = await site.play("install", `${withBundle} -e thsm_code=1234`);
        expect([wrong.code, wrong.text]).to.match(/^2,[^]*another code/);
        for (const host of nodes.slice(1))
          await site.on(host, `thsm node approve --code '${code}' --confirm`);
        await succeeds("install", `${withBundle} -e '{"thsm_code": "${code}"}'`);
        await site.until("aud", "thsm status | grep 'nodes: 5 of 5 work' || ! sleep 5");
      },
    );
  },
);
