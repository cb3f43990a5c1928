/** @module A production cluster of the previous release gets its first roster while Knot signs. */
import { cp } from "node:fs/promises";
import { expect } from "chai";
import { packageFolder } from "../../../src/package.js";
import { previous, previousBuild } from "../../released/releases.js";
import type { Knot } from "../../support/knot.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { hosts, Machines, nodes, servers } from "../../support/joined-cluster.js";
import { convert } from "./conversion.js";

needs(releasedBuild(previous.commit), slow).describe(
  `the migration of a ${previous.version} cluster to a roster`,
  suite,
);

function suite(this: Mocha.Suite): void {
  this.timeout(900_000);
  const step = procedure();
  let machines: Machines, knot: Knot;

  before(async () => {
    machines = Object.assign(new Machines(), { build: previousBuild });
    await machines.create(false);
    for (const name of hosts) {
      await cp(machines.at("admin", name), machines.at(name), { recursive: true });
      const file = servers.includes(name)
        ? "server.conf"
        : nodes.includes(name)
          ? "node.toml"
          : name === "aud"
            ? "auditor.toml"
            : "client.toml";
      await machines.edit(
        `${name}/${file}`,
        /\/var\/lib\/(nats|thsm-pkcs11d|thsm)/g,
        machines.at(`${name}-state`),
      );
      await machines.edit(`${name}/${file}`, /\/etc\/nats/g, machines.at(name));
      await machines.edit(`${name}/${file}`, /^http: .*/m, "");
    }
    await Promise.all(servers.map((name) => machines.start(name, false)));
    await machines.ok("provision", "--dir", machines.at("admin"), "--wait", "120");
    await Promise.all([...nodes, "client"].map((name) => machines.start(name)));
    knot = await machines.startKnot();
  });
  after(() => machines.root.close());

  step("causes no signature to fail", async () => {
    machines.build = packageFolder;
    await knot.whileSigning(async () => {
      const { text } = await machines.change("--roster", "--archiving", "aud");
      const code = /^code: (.*)$/m.exec(text)?.[1] ?? expect.fail(text);
      for (const name of hosts) {
        await machines.join(name, code);
        await machines.start(name);
        if (servers.includes(name)) await machines.status(/^SIGNING WORKS.*servers: 3 of 3/);
      }
    });
  });

  step(
    "lets the streams turn NATS republishing off and then eviction on, without a failed signature",
    () => knot.whileSigning(() => convert(machines)),
  );

  step(
    "leaves a cluster that can change its roster, and still runs the earlier release's commands",
    async () => {
      const change = ["--token", "other=client"];
      const { text } = await machines.change(...change, "--wait", "0");
      await knot.whileSigning(() =>
        machines.approve(/^code: (.*)$/m.exec(text)![1]!, nodes.slice(0, 3)),
      );
      const admin = ["--dir", machines.at("admin")];
      const key = ["--token", "other", "new"];
      for (const command of [
        ["cluster", "change", ...admin, ...change],
        ["cluster", "renew", ...admin],
        ["provision", ...admin],
        ["key", "generate", "--token", "other", "--label", "new", "--algorithm", "ed25519"],
        ["key", "refresh", ...key],
        ["sign", "--token", "other", "--key", "new", machines.bundle],
        ["key", "destroy", ...key],
        ["audit", "export", machines.at("export")],
        ["audit", "archive", "--now"],
        ["audit", "verify"],
      ]) {
        await machines.ok(...command);
      }
    },
  );
}
