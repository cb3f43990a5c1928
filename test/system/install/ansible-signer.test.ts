/** @module The role's last tasks for a signer, on a running pair with the knot.conf that the role of 0.6.0 wrote. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { installed, needs } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { newerKnot, Reference, startCluster } from "../signers/reference.js";
import type { Server } from "../signers/server.js";

const roles = join(packageFolder, "packaging/ansible/roles");

needs(newerKnot, installed("ansible-playbook")).describe("the Ansible role", function () {
  this.timeout(600_000);
  const step = procedure();
  let cluster: TestCluster, dns: Reference, signers: Server[], parents: string[];

  before(async () => {
    cluster = await startCluster();
    dns = await Reference.start(cluster);
    signers = [dns.servers.signer1, dns.servers.signer2];
    parents = [await dns.active.shell("knotc conf-read 'remote[parent1].address' | cut -d' ' -f3")];
    await dns.inStep();
    await dns.takeOver();
    // The earlier tasks would change this machine's users.
    const tasks = readFileSync(join(roles, "threshold_hsm/tasks/signer.yml"), "utf8");
    writeFileSync(
      cluster.path("tasks.yml"),
      tasks.slice(tasks.indexOf("- name: Set up the signer")),
    );
    for (const signer of signers)
      await signer.shell(`printf '#!/bin/sh\\necho "$@" >>/run/systemctl.log; echo LoadState=loaded; echo ActiveState=active' |
        install /dev/stdin /usr/local/bin/systemctl; cp /etc/knot/knot.conf /etc/knot/knot.conf.thsm`);
  });
  after(async () => {
    await dns?.close();
    await cluster?.close();
  });

  /** Returns the output. `host` tells the role which signer this is. */
  async function play(signer: Server, host = `ns${signers.indexOf(signer) + 1}`): Promise<string> {
    const thsm_standby = {
      signers: signers.map(({ port }, i) => ({
        host: `ns${i + 1}`,
        address: `127.0.0.${i + 1}@${port}`,
      })),
      source: `127.0.0.1@${dns.servers.source.port}`,
      secondaries: dns.secondaries.map(({ port }) => `127.0.0.1@${port}`),
      parents,
      zones: ["example.com"],
    };
    const vars = {
      thsm_standby,
      thsm_repository: "unused",
      thsm_repository_key: "unused",
      ansible_python_interpreter: "{{ ansible_playbook_python }}",
    };
    const tasks = [
      { import_role: { name: "threshold_hsm", tasks_from: "settings" } },
      { import_tasks: cluster.path("tasks.yml") },
    ];
    const plays = JSON.stringify([{ hosts: "all", gather_facts: false, vars, tasks }]);
    return await signer.shell(`echo '${plays}' >play.yml; echo ${host} >hosts
      LC_ALL=C.UTF-8 ANSIBLE_HOME=$PWD ANSIBLE_REMOTE_TMP=$PWD ANSIBLE_ROLES_PATH=${roles} \\
        ${findProgram("ansible-playbook")} -c local -i hosts play.yml </dev/null 2>&1 | cat`);
  }

  step("keeps a knot.conf that was edited, or whose serials have the other parity", async () => {
    const [first] = signers as [Server];
    const files = (): Promise<string> => first.shell("md5sum /etc/knot/*");
    const before = await files();
    expect(await play(first, "ns2")).to.match(/first signer: remove --second[^]*failed=1/);
    await first.shell("echo '# mine' >>/etc/knot/knot.conf");
    expect(await play(first)).to.match(/KEPT[^]*changed=0 .*failed=0/);
    await first.shell("sed -i '$d' /etc/knot/knot.conf");
    expect(await files()).to.equal(before);
  });

  step("replaces any other, and keeps the keys, the roles and the policy", async () => {
    const keys = (): Promise<string[]> =>
      Promise.all(signers.map((signer) => signer.shell("keymgr example.com list")));
    await dns.inStep();
    const before = await keys();
    for (const [parity, signer] of signers.entries()) {
      // Only the first signer saves the settings for the other servers.
      expect(await play(signer)).to.match(new RegExp(`changed=${3 - parity} .*failed=0`));
      if (parity === 0)
        expect(await signer.shell("cat knot-source.conf")).to.include("include: source.tsig\n");
      expect(await signer.shell("cat /run/systemctl.log /etc/knot/thsm.conf"))
        .to.include("restart knot")
        .and.include(`serial-modulo: ${parity}/2`)
        .and.include("ksk-lifetime: 365d")
        .and.include("thsm-no-takeover");
      await signer.kill();
      await dns.boot(signer);
    }
    await dns.inStep();
    expect((await dns.reportOf(dns.servers.signer2)).zones[0]?.role).to.equal("active");
    expect(await keys()).to.deep.equal(before);
    await dns.update();
    await dns.takeOver();
  });

  step("then changes nothing", async () => {
    expect(await play(dns.standby)).to.match(/changed=0 .*failed=0/);
  });
});
