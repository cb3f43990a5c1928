/** @module A guard through refused statements, vetoes, recoveries, the loss of the NATS store, and a move. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { formatStatement } from "../../../src/keys/ceremony/statement-text.js";
import { openBus } from "../../../src/client/bus.js";
import { Disputes } from "../../../src/client/changes/disputes.js";
import { dealJointly } from "../../../src/client/changes/joint.js";
import {
  IdentityLock,
  readClientConfig,
  connect,
  type ApprovedStatement,
  type HsmClient,
  type KeyInfo,
} from "../../../src/client/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { whyNotAutomatic } from "../../../src/keys/replacement.js";
import { silentLogger } from "../../../src/base/log.js";
import { createIdentity } from "../../../src/cli/enroll.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { requestFor } from "../../keys/limited-requests.js";
import { failure } from "../../support/errors.js";
import { sshSignerOf, type SshSigner } from "../../support/ssh-signer.js";
import { procedure } from "../../support/steps.js";
import { auditOf } from "../../support/history.js";
import { addNodes, approveAll, destroyNode, startServing } from "../../support/new-nodes.js";
import { needs, slow } from "../../support/needs.js";
import {
  ann,
  approved,
  ben,
  ceremonyFor,
  currentKey,
  decideGuard,
  guardKey,
  holdCeremony,
  signRrset,
  type Ceremony,
} from "./guarded-key.js";
import { Intruder, shareFiles } from "./intruder.js";

const nodes = ["n1", "n2", "n3"];
const dora = sshSignerOf("dora");

describe("statements, vetoes and moves of a guarded key:", function () {
  this.timeout(600_000);
  const step = procedure();
  const approving = new AbortController();
  let cluster: TestCluster;
  let client: HsmClient;
  let intruder: Intruder;
  let key: KeyInfo;
  let vetoed: Ceremony;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    intruder = new Intruder(cluster);
    client = await cluster.client();
    key = await guardKey(
      cluster,
      client,
      await client.generateKey({ token: "dns", label: "ksk", algorithm: "ed25519" }),
      { delay: 3 },
    );
  });
  after(async () => {
    approving.abort();
    await client.close();
    await intruder.close();
    await cluster.close();
  });

  const veto = ({ text }: { text: string }, by: SshSigner, waitMs = 60_000) =>
    client.vetoStatement({ text, veto: by.sign(text, "thsm-veto") }, { waitMs });
  const recovery = async (): Promise<ApprovedStatement> =>
    approved(
      await client.draftGuard({
        keyId: key.keyId,
        approvers: [dora],
        quorum: 1,
        delay: 0,
        isRecovery: true,
      }),
      [dora],
    );

  step(
    "the library reports why a statement is invalid, and publishes no invalid or duplicate statement",
    async () => {
      const { text, statement } = ceremonyFor(key);
      const other = (fields: object): ApprovedStatement =>
        approved(formatStatement({ ...statement, ...fields }));
      for (const [one, code, reason] of [
        [
          approved(text, [ann, ann, dora]),
          "ERR_REFUSED_BY_POLICY",
          "1 of 2 required approvals: ask ben or cleo",
        ],
        [{ text, approvals: [ann.sign(text, "thsm-veto")] }, "ERR_INVALID_SIGNATURE", "namespace"],
        [other({ cluster: "other" }), "ERR_REFUSED_BY_POLICY", "cluster other"],
        [other({ guard: "0".repeat(64) }), "ERR_CONFLICT", "NOT delivered"],
        [other({ guard: key.guard!.statement.guard }), "ERR_CONFLICT", "outdated"],
        [other({ keyId: "1".repeat(32) }), "ERR_UNKNOWN_KEY", "no key"],
        [
          approved(await client.draftGuard({ keyId: key.keyId, isRecovery: true }), []),
          "ERR_REFUSED_BY_POLICY",
          "at least one",
        ],
      ] as const) {
        expect((await failure(client.submitStatement(one), code)).message).to.include(reason);
      }
      await failure(veto({ text }, dora), "ERR_REFUSED_BY_POLICY");
      await failure(veto({ text: formatStatement(key.guard!.statement) }, ann), "ERR_CONFLICT");
      for (const _ of [1, 2])
        await client.submitStatement(
          approved(text, [...Array.from({ length: 40 }, () => ben), ann]),
        );
      for (const by of [ann, ann, ben]) await veto({ text }, by);
      const types = (await (await intruder.as("c1")).sender.events(key.keyId)).map(
        ({ type }) => type,
      );
      expect(types.filter((type) => /^statement-(submitted|vetoed)/.test(type))).to.deep.equal([
        "statement-submitted",
        "statement-submitted",
        "statement-vetoed",
      ]);
    },
  );

  step(
    "a refresh fails if its request does not name the key's current guard, and no daemon moves the key automatically",
    async () => {
      const config = await readClientConfig(cluster.env["THSM_CONFIG"] ?? "");
      const [members, identity] = [
        await readCluster(config.cluster),
        await IdentityLock.of(config),
      ];
      await identity.open(cluster.pin);
      const { signal } = approving;
      const bus = await openBus(config, members, identity, silentLogger, signal, () => {});
      const record = await intruder.recordOf(key);
      const context = {
        bus,
        cluster: members,
        client: "c1",
        openSession: () => expect.fail("nothing is dealt"),
      };
      const order = {
        base: { ...record, statements: [] },
        dealers: ["n1", "n2"],
        stepMs: 60_000,
        disputes: new Disputes(),
        onStep: () => {},
      };
      const ended = await dealJointly(context, order, signal);
      await bus.close();
      expect(ended?.reason).to.equal("the attempt does not name the key's present guard");
      expect(whyNotAutomatic(members, record)).to.include("approvers");
    },
  );

  step("vetoes by a quorum of approvers stop a recovery that would replace the guard", async () => {
    const guard = await recovery();
    await client.submitStatement(guard, { waitMs: 0 });
    const waiting = failure(
      client.submitStatement(guard, { waitMs: 3_600_000 }),
      "ERR_REFUSED_BY_POLICY",
    );
    expect(await veto(guard, ann)).to.include({ awaits: "vetoes" });
    expect(await veto(guard, ben)).to.not.have.property("awaits");
    expect((await waiting).message).to.include("vetoed by ann, ben");
  });

  step("a recovery replaces the guard after the full delay, despite a single veto", async () => {
    const [guard, startMs] = [await recovery(), performance.now()];
    await client.submitStatement(guard, { waitMs: 0 });
    await veto(guard, ann);
    await decideGuard(cluster, nodes, guard.text);
    expect(await client.submitStatement(guard)).to.not.have.property("awaits");
    expect(performance.now() - startMs).to.be.above(3000);
    await failure(holdCeremony(client, key), "ERR_REFUSED_BY_POLICY");
    vetoed = await holdCeremony(client, key, [dora]);
  });

  step("a veto is reported as incomplete while one of the key's nodes is down", async () => {
    await cluster.kill("n3");
    expect((await veto(vetoed, dora, 0)).nodes).to.include("n3");
    await startServing(cluster, "n3");
    expect(await veto(vetoed, dora)).to.not.have.property("awaits");
    expect((await auditOf(cluster)).codes).to.deep.equal([]);
  });

  const generate = (): Promise<KeyInfo> =>
    client.generateKey({ token: "dns", label: "ksk", modulusBits: 1024 });

  /** Each node must sign the approved RRset, and refuse it after a veto. */
  async function expectGuarded(other: KeyInfo): Promise<void> {
    const { text, data } = await holdCeremony(client, other);
    const record = await intruder.recordOf(other);
    for (const { kind, reason } of await intruder.ask(record, nodes, requestFor(8, data)))
      expect(kind, reason).to.not.equal("refusal");
    expect(
      await client.vetoStatement({ text, veto: ann.sign(text, "thsm-veto") }),
    ).to.not.have.property("awaits");
    await intruder.expectRefusal(record, nodes, requestFor(8, data), "no statement in force");
    expect((await shareFiles(cluster, nodes, other)).flat()).to.have.lengthOf(3);
  }

  needs(slow).using(step)(
    "a guard stays in force when THSM_KEY is rebuilt after a rollback or a loss of the NATS store",
    async () => {
      const other = await generate();
      await client.close();
      await intruder.saveStore("older");
      client = await cluster.client();
      const { data } = await holdCeremony(client, await guardKey(cluster, client, other));
      for (const store of ["older", undefined]) {
        await client.close();
        await intruder.replaceStore(store);
        await cluster.thsmJson("cluster", "recover", "--dir", cluster.dir);
        await cluster.up();
        client = await cluster.client();
        await signRrset(client, other, data);
        await expectGuarded(other);
      }
    },
  );

  needs(slow).using(step)(
    "a guard stays in force after the client that submitted the guard is retired",
    async () => {
      const { dir } = cluster;
      const change = async (
        parts: string[],
        clients: string[],
        retire: string[],
      ): Promise<void> => {
        await Promise.all([client.close(), intruder.close()]);
        await cluster.down();
        const flags = [
          `--token=dns=${clients.join()}`,
          ...retire.map((name) => `--retire=${name}`),
        ];
        await cluster.thsmJson("cluster", "change", "--dir", dir, ...flags, ...parts);
        await cluster.up();
        client = await cluster.client();
      };
      const pinSource = cluster.path("c2.pin");
      writeFileSync(pinSource, cluster.pin, { mode: 0o600 });
      await createIdentity({ role: "client", name: "c2", out: join(dir, "c2"), pinSource });
      await change([join(dir, "c2/c2.public.toml")], ["c1", "c2"], []);
      const other = await generate();
      const submitter = await connect({ configFile: join(dir, "c2/client.toml") });
      await submitter.unlock(cluster.pin);
      const { data } = await holdCeremony(submitter, await guardKey(cluster, submitter, other));
      await submitter.close();
      await change([], ["c1"], ["c2"]);
      await signRrset(client, other, data);
      await expectGuarded(other);
    },
  );

  needs(slow).using(step)(
    "an interrupted move from a lost node is repeated under the same guard, and the veto holds on the new node",
    async () => {
      await Promise.all([client.close(), intruder.close(), destroyNode(cluster, "n3")]);
      await addNodes(cluster, ["n4"], ["n3"]);
      client = await cluster.client();
      const next = ["n1", "n2", "n4"];
      const move = approved(
        (await client.draftMove({ keyId: key.keyId, nodes: next, lost: ["n3"] })) ?? "",
        [dora],
      );
      const interrupted = client.submitStatement(move, {
        waitMs: 300_000,
        onFingerprint: () =>
          void cluster.kill("n4").then(() => approveAll(cluster, ["n1", "n2"], approving.signal)),
      });
      expect(await interrupted)
        .to.include({ awaits: "move" })
        .and.have.property("failure");
      const meanwhile = await holdCeremony(client, key, [dora]);
      await startServing(cluster, "n4");
      expect(await client.submitStatement(move)).to.not.have.property("awaits");
      key = await currentKey(client, key);
      expect(key.parties).to.deep.equal(next);
      await cluster.kill("n1");
      await signRrset(client, key, meanwhile.data);
      const record = await intruder.recordOf(key);
      await intruder.publish("c1", key, {
        type: "statement-submitted",
        proposal: record.hash,
        ...approved(vetoed.text, [dora]),
      });
      await intruder.expectRefusal(
        record,
        ["n2", "n4"],
        requestFor(15, vetoed.data),
        "no statement in force",
      );
    },
  );
});
