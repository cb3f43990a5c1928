/** @module A cluster from `thsm enroll` and `thsm cluster new`, whose NATS server has only an IPv6 address. */
import { mkdir, writeFile } from "node:fs/promises";
import { networkInterfaces } from "node:os";
import { expect } from "chai";
import { createCustodians } from "../../support/custodians.js";
import { Machines } from "../../support/joined-cluster.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { need, needs } from "../../support/needs.js";
import { reservePort } from "../../support/ports.js";

const loopback = networkInterfaces()["lo"]?.some(({ address }) => address === "::1") === true;
const natsServer = natsServers.at(-1)!;
const syncs = !versionOf(natsServer).startsWith("2.9.");

needs(need(loopback, "IPv6"), need(syncs, "nats-server 2.10")).describe(
  "a cluster whose NATS server has only an IPv6 address",
  function () {
    this.timeout(300_000);
    let machines: Machines;
    before(() => (machines = new Machines()));
    after(() => machines.root.close());

    it("can be installed, signs, and reports its status", async () => {
      await mkdir(machines.at());
      await writeFile(machines.at("pin"), "48291673-59302784", { mode: 0o600 });
      const enroll = (role: string, name: string, ...flags: string[]): Promise<string> =>
        machines.ok("enroll", role, name, "--out", machines.at(name), ...flags);
      const nodes = ["n1", "n2", "n3"];
      const lines = await Promise.all([
        enroll("server", "s1", "--host", "::1"),
        ...nodes.map((name) => enroll("node", name)),
        enroll("client", "client", "--pin-source", machines.at("pin")),
        enroll("auditor", "aud"),
      ]);
      const custodians = await createCustodians(machines.root, ["anna", "bert"]);
      expect(await enroll("node", "n1")).to.equal(lines[1]);
      const terms = `--name zones --token dns=client --listen host --port ${await reservePort()}`;
      await machines.ok(
        "cluster",
        "new",
        "--out",
        machines.at("admin"),
        ...terms.split(" "),
        ...lines,
        "--allow-no-spare",
        "--custodians",
        ...custodians,
      );
      for (const file of ["plan.toml", "cluster.bundle"])
        await machines.edit(`admin/${file}`, /^.*monitorPort.*\n/m, "");
      Object.assign(machines.root.env, {
        THSM_NATS_SERVER: natsServer,
        THSM_PIN: "48291673-59302784",
        THSM_CONFIG: machines.at("client", "client.toml"),
      });
      const code = (await machines.codeOn("s1"))!;
      await Promise.all(["s1", ...nodes, "client"].map((name) => machines.join(name, code)));
      await machines.start("s1");
      await Promise.all([...nodes, "client"].map((name) => machines.start(name)));

      await machines.ok("key", "generate", "--label", "zsk", "--algorithm", "ed25519");
      await machines.ok("sign", "--key", "zsk", "-o", machines.at("sig"), machines.at("pin"));
      expect((await machines.thsm("status")).text).to.match(/^SIGNING WORKS; nodes: 3 of 3 work/);
      const { text } = await machines.thsm("doctor", machines.at("s1"), machines.at("n1"));
      expect(text).to.not.match(/CERTIFICATE_|SERVER_|NATS_/);
    });
  },
);
