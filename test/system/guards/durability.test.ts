/** @module A guard survives crashes, downgrades, the loss of the NATS store and the retirement of its submitter. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { createIdentity } from "../../../src/cli/enroll.js";
import { connect, type HsmClient, type KeyInfo } from "../../../src/client/index.js";
import { dealingsOf, recordIn } from "../../../src/keys/key-record.js";
import { openMember } from "../../../src/members/member.js";
import { packageFolder } from "../../../src/package.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { requestFor } from "../../keys/limited-requests.js";
import { failure } from "../../support/errors.js";
import { succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { bodyOf } from "../../support/history.js";
import { configOf, startServing, untilLogged } from "../../support/new-nodes.js";
import {
  ann,
  approved,
  ceremonyFor,
  currentKey,
  decideGuard,
  firstTerms,
  guardKey,
  holdCeremony,
  signRrset,
  type Ceremony,
} from "./guarded-key.js";
import { Intruder, shareFiles } from "./intruder.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";

const releases = { "0.1.0": "9c22f56", "0.2.0": "e811f41" };
const programOf = (commit: string, name: string): string =>
  join(packageFolder, ".tools/released", commit, "dist/programs", `${name}.js`);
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

needs(...Object.values(releases).map(releasedBuild)).describe(
  "a guard on a key from release 0.1.0",
  function () {
    this.timeout(900_000);
    const step = procedure();
    let cluster: TestCluster;
    let client: HsmClient;
    let intruder: Intruder;
    let key: KeyInfo;
    let valid: Ceremony;

    const useOld = async (...words: string[]): Promise<KeyInfo> => {
      const { stdout } = await succeed(
        process.execPath,
        [programOf(releases["0.1.0"], "thsm"), "--json", ...words],
        { env: cluster.env },
      );
      return JSON.parse(stdout.toString()) as KeyInfo;
    };
    const generateOld = async (): Promise<KeyInfo> =>
      currentKey(client, await useOld("key", "generate", "--label", "old", "--bits", "1024"));
    const upgrade = async (names: readonly string[]): Promise<void> => {
      for (const node of names)
        await cluster.processes.stop(node).then(() => startServing(cluster, node));
    };

    before(async () => {
      cluster = new TestCluster({ daemon: false });
      Object.assign(cluster.env, await useOld("dev", "up", "--detach", "--dir", cluster.dir));
      await cluster.processes.stop("pkcs11d");
      intruder = new Intruder(cluster);
      client = await cluster.client();
      key = await generateOld();
    });
    after(async () => {
      await client.close();
      await intruder.close();
      await cluster.close();
    });

    step(
      "can be set only when every node that holds the key runs the current release",
      async () => {
        await upgrade(nodes.slice(1));
        await failure(guardKey(cluster, client, key), "ERR_UNSUPPORTED_MECHANISM");
        expect(await client.statements("dns")).to.deep.equal([]);
        await upgrade(["n1"]);
        key = await guardKey(cluster, client, key);
        valid = await holdCeremony(client, key);
      },
    );

    for (const [release, commit] of Object.entries(releases)) {
      step(
        `keeps three nodes that are downgraded to release ${release} from signing or erasing their shares, even after the key is destroyed`,
        async () => {
          const downgraded = nodes.slice(0, 3);
          const [shares, control] = [await shareFiles(cluster, nodes, key), await generateOld()];
          expect(shares.flat()).to.have.lengthOf(5);
          for (const name of downgraded) {
            await cluster.processes.stop(name);
            const args = [programOf(commit, "thsm-node"), "--config", configOf(cluster, name)];
            await untilLogged(cluster, name, '"serving"', () =>
              cluster.processes.start({ name, command: process.execPath, args, env: cluster.env }),
            );
          }
          const { preimages: _, ...digest } = requestFor(8, ceremonyFor(key).data);
          for (const { kind } of await intruder.ask(
            await intruder.recordOf(control),
            downgraded,
            digest,
          ))
            expect(kind).to.not.equal("refusal");
          const record = await intruder.recordOf(key);
          for (const dealing of dealingsOf(record)) {
            const answers = await intruder.ask(recordIn(record, dealing), downgraded, {
              ...digest,
              dealing: undefined,
            } as object);
            for (const { kind } of answers) expect(kind).to.equal("refusal");
          }
          for (const { keyId } of [key, control]) await client.destroyKey(keyId, { waitMs: 0 });
          await until(
            "the other key is erased",
            async () => (await shareFiles(cluster, nodes, control)).flat().length === 0,
          );
          await upgrade(downgraded);
          expect(await shareFiles(cluster, nodes, key)).to.deep.equal(shares);
          await client.keepKey(key.keyId, { timeoutMs: 60_000 });
          await signRrset(client, key, valid.data);
        },
      );
    }
  },
);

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
      dealerless: false,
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
