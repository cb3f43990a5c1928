/** @module A guard survives crashes, the loss of the NATS store and the retirement of its submitter. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { createIdentity } from "../../../src/cli/enroll.js";
import { connect, type HsmClient, type KeyInfo } from "../../../src/client/index.js";
import { openMember } from "../../../src/members/member.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { requestFor } from "../../keys/limited-requests.js";
import { bodyOf } from "../../support/history.js";
import { startServing } from "../../support/new-nodes.js";
import {
  ann,
  approved,
  decideGuard,
  firstTerms,
  guardKey,
  holdCeremony,
  signRrset,
} from "./guarded-key.js";
import { Intruder, shareFiles } from "./intruder.js";
import { needs, slow } from "../../support/needs.js";

const nodes = ["n1", "n2", "n3", "n4", "n5"];
const steps = [
  "statement-submitted",
  "guard-confirmed",
  "guard-bound",
  "joint-ready",
  "joint-dealt",
  "joint-accepted",
  "joint-activated",
  "joint-confirmed",
  "statement-vetoed",
];

needs(slow).describe("a key's guard, when parts of the cluster fail,", function () {
  this.timeout(600_000);
  const three = nodes.slice(0, 3);
  let cluster: TestCluster;
  let client: HsmClient;
  let intruder: Intruder;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
    });
    intruder = new Intruder(cluster);
    client = await cluster.client();
  });
  after(async () => {
    await client.close();
    await intruder.close();
    await cluster.close();
  });

  const generate = (): Promise<KeyInfo> =>
    client.generateKey({ token: "dns", label: "ksk", modulusBits: 1024 });

  /** Each node must sign the approved RRset, and refuse it after a veto. */
  async function expectGuarded(key: KeyInfo): Promise<void> {
    const { text, data } = await holdCeremony(client, key);
    const record = await intruder.recordOf(key);
    for (const { kind, reason } of await intruder.ask(record, three, requestFor(8, data)))
      expect(kind, reason).to.not.equal("refusal");
    expect(
      await client.vetoStatement({ text, veto: ann.sign(text, "thsm-veto") }),
    ).to.not.have.property("awaits");
    await intruder.expectRefusal(record, three, requestFor(8, data), "no statement in force");
    expect((await shareFiles(cluster, three, key)).flat()).to.have.lengthOf(3);
  }

  for (const type of steps) {
    for (const victim of three) {
      it(`still takes full effect if ${victim} is killed at the event ${type}`, async () => {
        const [key, pid] = [await generate(), await cluster.pidOf(victim)];
        const { connection } = await openMember(join(cluster.dir, "auditor/auditor.toml"));
        let restarted: Promise<void> | undefined;
        connection.subscribe("thsm.v1.key.*", {
          callback: (_error, { data: payload }) => {
            const event = bodyOf({ payload });
            if (restarted !== undefined || event["type"] !== type || event["key"] !== key.keyId)
              return;
            process.kill(pid, "SIGKILL");
            restarted = cluster.kill(victim).then(() => startServing(cluster, victim));
          },
        });
        try {
          await connection.flush();
          const guard = approved(await client.draftGuard({ ...firstTerms, keyId: key.keyId }));
          await client.submitStatement(guard, { waitMs: 0 });
          await decideGuard(cluster, three, guard.text);
          await client.submitStatement(guard);
          await restarted;
          expect(await client.submitStatement(guard)).to.not.have.any.keys("failure", "awaits");
          await expectGuarded(key);
          expect(restarted).to.not.equal(undefined);
        } finally {
          await connection.close();
          await restarted;
        }
      });
    }
  }

  it("stays in force when THSM_KEY is rebuilt after a rollback or a loss of the NATS store", async () => {
    const key = await generate();
    await client.close();
    await intruder.saveStore("older");
    client = await cluster.client();
    const { data } = await holdCeremony(client, await guardKey(cluster, client, key));
    for (const store of ["older", undefined]) {
      await client.close();
      await intruder.replaceStore(store);
      await cluster.thsmJson("cluster", "recover", "--dir", cluster.dir);
      await cluster.up();
      client = await cluster.client();
      await signRrset(client, key, data);
      await expectGuarded(key);
    }
  });

  it("stays in force after the client that submitted the guard is retired", async () => {
    const { dir } = cluster;
    const change = async (parts: string[], clients: string[], retire: string[]): Promise<void> => {
      await Promise.all([client.close(), intruder.close()]);
      await cluster.down();
      const flags = [`--token=dns=${clients.join()}`, ...retire.map((name) => `--retire=${name}`)];
      await cluster.thsmJson("cluster", "change", "--dir", dir, ...flags, ...parts);
      await cluster.up();
      client = await cluster.client();
    };
    const pinSource = cluster.path("c2.pin");
    writeFileSync(pinSource, cluster.pin, { mode: 0o600 });
    await createIdentity({ role: "client", name: "c2", out: join(dir, "c2"), pinSource });
    await change([join(dir, "c2/c2.public.toml")], ["c1", "c2"], []);
    const key = await generate();
    const submitter = await connect({ configFile: join(dir, "c2/client.toml") });
    await submitter.unlock(cluster.pin);
    const { data } = await holdCeremony(submitter, await guardKey(cluster, submitter, key));
    await submitter.close();
    await change([], ["c1"], ["c2"]);
    await signRrset(client, key, data);
    await expectGuarded(key);
  });
});
