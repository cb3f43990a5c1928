/** @module An older copy of the store put back, and a second server that tells another history: both are found. */
import { cp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createHash } from "node:crypto";
import { expect } from "chai";
import { parseCheckpoint } from "../../../src/checkpoint/checkpoint.js";
import { parseNote, type Note } from "../../../src/checkpoint/note.js";
import { connect } from "../../../src/index.js";
import { type HsmClient, type KeyInfo } from "../../../src/index.js";
import { HsmError } from "../../../src/errors.js";
import type { Outcome } from "../../support/run.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditOf, fullCheckpoint, twin, withHistory } from "../../support/history.js";
import { checkpointEverySecond } from "../../support/prepare.js";
import { scenarios } from "../../support/scenarios.js";
import { until } from "../../support/until.js";

describe("a rolled-back or altered audit log", function () {
  this.timeout(300_000);
  const { scenario } = scenarios();
  let cluster: TestCluster;
  let key: KeyInfo;
  let store: string;
  let older: string;
  /** The directory of a second server, which has the older store. */
  let dir: string;
  /** What the audit found in the first server's history, given both checkpoints. */
  let original: readonly string[];

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
      prepare: checkpointEverySecond,
    });
    key = await cluster.makeKey("one", 1024);
    await signAll(await cluster.client(), 2, "before");
    await checkpoint("early");
    await cluster.down();
    store = join(cluster.dir, "nats/store");
    older = cluster.path("older");
    await cp(store, older, { recursive: true });
    dir = await twin(cluster, "twin", older);

    await cluster.up();
    await signAll(await cluster.client(), 3, "lost");
    await checkpoint("late");
    const marked = await cluster.thsm("audit", "verify", "--bookmark", cluster.path("mark"));
    expect(marked.code, marked.text).to.equal(0);
    const checkpoints = [await readKept("early"), await readKept("late")];
    original = (await auditOf(cluster, { checkpoints })).codes;
  });
  after(() => cluster.close());

  /** Returns how each ended: "signed", or an error's code. */
  async function signAll(
    client: HsmClient,
    count: number,
    text: string,
    timeoutMs = 60_000,
  ): Promise<string[]> {
    // Calls of one session would share a request.
    const sign = async (_: unknown, i: number): Promise<string> => {
      const session = await client.openSession("dns", text);
      const data = createHash("sha256").update(`${text} ${i}`).digest();
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
      const end = await session.sign(input, { timeoutMs }).then(
        () => "signed",
        (error: unknown) => (error instanceof HsmError ? error.code : String(error)),
      );
      await session.close();
      return end;
    };
    try {
      return await Promise.all(Array.from({ length: count }, sign));
    } finally {
      await client.close();
    }
  }

  function kept(name: string): string {
    return cluster.path(`${name}.checkpoint`);
  }

  /** Keeps a checkpoint of all nodes over all that is stored. */
  async function checkpoint(name: string): Promise<void> {
    await writeFile(kept(name), await fullCheckpoint(cluster));
  }

  async function readKept(name: string): Promise<Note> {
    return parseNote(await readFile(kept(name), "utf8"));
  }

  function codesOf({ text }: Outcome): Set<string> {
    return new Set(text.match(/(?<=^FINDING )AUDIT_[A-Z_]+/gm));
  }

  scenario(
    "on a second NATS server fails the audit against a checkpoint from the original server",
    async () => {
      const audit = (...words: string[]) =>
        cluster.thsmAtOnce("audit", ...words, "--as", join(dir, "auditor/auditor.toml"));
      // The same client is led to ask for more there than here: there are no nodes, but its requests are recorded.
      const client = await connect({ configFile: join(dir, "client/client.toml") });
      (await client.unlock(cluster.pin)).fill(0);
      const { size } = parseCheckpoint((await readKept("late")).text);
      const { THSM_REQ } = await withHistory({ dir }, ({ source }) => source.bounds());
      const ends = await signAll(client, size - THSM_REQ.last + 2, "elsewhere", 5000);
      for (const end of ends) expect(end).to.be.oneOf(["ERR_QUORUM_NOT_REACHED", "ERR_DEADLINE"]);

      // By itself it is a history like any other.
      for (const checkpoints of [[], [await readKept("early")]]) {
        expect((await auditOf({ dir }, { checkpoints })).codes).to.deep.equal([]);
      }
      const split = await audit("verify", "--checkpoint", kept("late"));
      expect(split.code, split.text).to.equal(3);
      const codes = ["AUDIT_CHECKPOINT_NOT_RECORDED", "AUDIT_CHECKPOINT_WRONG_ROOT"];
      expect(codesOf(split)).to.deep.equal(new Set(codes));
      const proof = await audit("prove", "consistency", kept("early"), kept("late"));
      expect(proof.code, proof.text).to.equal(3);
      // The first server's history has both.
      expect(original).to.deep.equal([]);
    },
  );

  scenario(
    "after a store rollback is detected by bookmark and checkpoint, and no node signs on it",
    async () => {
      await cluster.down();
      await rm(store, { recursive: true });
      await cp(older, store, { recursive: true });
      // The audit starts the server of a cluster that is down.
      const alone = await cluster.thsmAtOnce("audit", "verify");
      expect(alone.code, alone.text).to.equal(0);
      const flags = ["--bookmark", cluster.path("mark"), "--checkpoint", kept("late")];
      const against = await cluster.thsmAtOnce("audit", "verify", ...flags);
      expect(against.code, against.text).to.equal(3);
      const codes = [
        "AUDIT_CHECKPOINT_BEYOND_STREAM",
        "AUDIT_CHECKPOINT_NOT_RECORDED",
        "AUDIT_ROLLED_BACK",
      ];
      expect(codesOf(against)).to.deep.equal(new Set(codes));

      await cluster.up();
      const ends = await signAll(await cluster.client(), 1, "after");
      expect(ends).to.not.include("signed");
      // Those that were shown the later requests say so themselves.
      await until("a node says what it was shown", async () => {
        const after = await auditOf(cluster);
        return after.codes.includes("AUDIT_NODE_INCONSISTENT");
      });
    },
    1,
  );
});
