/** @module What a production cluster with three nodes and no custodians does with default settings. */
import { randomBytes } from "node:crypto";
import { appendFile } from "node:fs/promises";
import { expect } from "chai";
import { connect, type KeyInfo } from "../../../src/client/index.js";
import { ClientOutbox } from "../../../src/client/outbox/outbox.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { procedure } from "../../support/steps.js";

describe("a production cluster with default settings", function () {
  this.timeout(240_000);
  const step = procedure();
  const nodes = ["n1", "n2", "n3"];
  let machines: Machines, keyId: string;
  const generate = (label: string, algorithm: string) =>
    machines.thsm("key", "generate", "--label", label, "--algorithm", algorithm);
  async function codes(): Promise<string[]> {
    const viewer = machines.at("aud", "auditor.toml");
    const { stdout } = await machines.root.thsmAtOnce("--json", "status", "--as", viewer);
    return (JSON.parse(stdout.toString()) as ClusterStatus).findings.map(({ code }) => code);
  }

  before(async () => {
    machines = new Machines();
    await machines.create(["s1", ...nodes], ["--storage", "8MiB"]);
    await machines.joinAll(["s1", ...nodes, "client", "aud"]);
    for (const name of nodes)
      await machines.edit(`${name}/node.toml`, /^destroyDelayDays.*\n/gm, "");
    for (const name of ["s1", ...nodes, "client", "aud"]) await machines.start(name);
  });
  after(() => machines.root.close());

  step("warns of a key without a backup", async () => {
    keyId = await machines.ok("key", "generate", "--label", "k", "--algorithm", "ed25519");
    expect(await codes()).to.include("no-backup");
  });

  step("delays a destruction although no node.toml has a delay", async () => {
    expect((await machines.thsm("key", "destroy", keyId)).text).to.include("has not reported");
    await machines.ok("key", "destroy", keyId, "--force");
    await machines.ok("key", "keep", keyId);
    await machines.ok("sign", "--key", keyId, "-o", machines.at("signature"), machines.bundle);
  });

  step(
    "refuses a key that one lost disk would destroy, unless acceptKeyLoss names the token",
    async () => {
      const redealt = await machines.thsm("key", "redeal", keyId, "--threshold", "3");
      expect(redealt.text).to.match(/nothing was changed: .* is lost if one node loses its disk/);
      await appendFile(machines.at("client", "client.toml"), "threshold = 3\n");
      const refused = await generate("fragile", "ed25519");
      expect(refused.text).to.include("ERR_REFUSED_BY_POLICY");
      expect(JSON.parse(await machines.ok("--json", "key", "list")) as KeyInfo[]).to.have.lengthOf(
        1,
      );
      const hsm = await connect({ configFile: machines.at("client", "client.toml") });
      try {
        await hsm.unlock(machines.root.env["THSM_PIN"]!);
        const bond = { owner: `${"a".repeat(32)}.1`, ends: new Date(Date.now() + 600_000) };
        const brief = await hsm.generateKey({
          token: "dns",
          label: "brief",
          algorithm: "ed25519",
          bond,
        });
        await failure(hsm.makeKeyPermanent(brief.keyId, {}), "ERR_REFUSED_BY_POLICY");
      } finally {
        await hsm.close();
      }
      expect((await machines.thsm("status")).text).to.include("a rollover will stop the zone");
      await appendFile(machines.at("client", "client.toml"), 'acceptKeyLoss = ["dns"]\n');
      expect((await generate("fragile", "ed25519")).code).to.equal(0);
      expect((await machines.thsm("status")).text).to.not.match(/rollover|backup/);
    },
  );

  step(
    "stops signing instead of losing entries while the auditor is away, and resumes",
    async () => {
      await machines.ok("audit", "archive", "--now");
      await appendFile(machines.at("client", "client.toml"), "timeoutMs = 10000\n");
      const hsm = await connect({ configFile: machines.at("client", "client.toml") });
      try {
        await hsm.unlock(machines.root.env["THSM_PIN"]!);
        const session = await hsm.openSession("dns", "signer");
        const signs = (): Promise<boolean> =>
          session
            .sign({ keyId, encoding: "eddsa", data: randomBytes(16_000) })
            .then(Boolean, () => false);
        let signed = 0;
        while (signed < 150 && (await signs())) signed++;
        expect(signed).to.be.within(1, 149);
        expect(await codes())
          .to.include("archive-behind")
          .and.not.include("entries-lost");
        expect(await machines.ok("audit", "archive", "--now")).to.not.include("AUDIT_EVICTED");
        await eventually("signing resumes", signs, 120_000);

        // Filling the queue for THSM_AUDIT would take some 40,000 signatures.
        const real = Object.getOwnPropertyDescriptor(ClientOutbox.prototype, "isFull")!;
        Object.defineProperty(ClientOutbox.prototype, "isFull", { get: () => true });
        const refused = session.sign({ keyId, encoding: "eddsa", data: randomBytes(1) });
        await failure(refused, "ERR_STREAM_FULL").finally(() =>
          Object.defineProperty(ClientOutbox.prototype, "isFull", real),
        );
      } finally {
        await hsm.close();
      }
    },
  );

  step("destroys no key unasked while no agent can show the signers' reports", async () => {
    await machines.start("s1", false);
    await eventually(
      "the nodes",
      async () => (await machines.thsm("status")).text.includes("3 of 3"),
      120_000,
    );
    expect((await machines.thsm("key", "destroy", keyId)).text).to.include("a signer may need it");
    await machines.ok("key", "destroy", keyId, "--force");
  });
});
