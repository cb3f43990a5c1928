/** @module Real nodes sign and checkpoint on small streams that evict, while the auditor, one node or all nodes are away. */
import { expect } from "chai";
import { checkProof, openHistory, proveInclusion } from "../../../src/audit/index.js";
import { checkpointIn } from "../../../src/checkpoint/checkpoint-note.js";
import { parseNote } from "../../../src/checkpoint/note.js";
import { rotatedStreams } from "../../../src/streams/layout/eviction.js";
import { Receipts, witnessedTree } from "../../../src/streams/topics/receipts.js";
import { signedIn, type SignedCheckpoint } from "../../../src/streams/topics/witnesses.js";
import { nodeNames } from "../../node/harness.js";
import { eventually } from "../../support/eventually.js";
import { needs, slow } from "../../support/needs.js";
import { startRig, type Rig } from "./rig.js";

const capacity = 60;

describe("checkpoints, on a real cluster whose streams evict old entries,", function () {
  this.timeout(300_000);
  let rig: Rig;

  beforeEach(async () => {
    rig = await startRig(capacity);
    const set = await rig.hosts.thsm("s1/agent.toml", "agent", "set", "--when-full", "evict");
    expect(set.code, set.text).to.equal(0);
    for (const stream of rotatedStreams)
      await rig.hosts.until(
        "eviction",
        async () => (await rig.reader.state(stream))?.usage?.evicts,
      );
  });
  afterEach(() => rig?.stop());

  /** Makes another signature, and waits until every node has signed the same checkpoint of all requests. */
  async function checkpointed(): Promise<SignedCheckpoint> {
    await rig.sign(1);
    const { last } = (await rig.reader.state("THSM_REQ"))!;
    const newestOf = async (node: string): Promise<SignedCheckpoint | undefined> => {
      const message = await rig.reader.last("THSM_AUDIT", `thsm.v1.audit.node.${node}.checkpoint`);
      return message && signedIn(rig.cluster, message);
    };
    const agreed = async (): Promise<SignedCheckpoint | undefined> => {
      const [one, ...others] = await Promise.all(nodeNames.map(newestOf));
      const isShared = others.every(
        (other) => other?.subtrees && other.note.text === one?.note.text,
      );
      return isShared && one?.size === last ? one : undefined;
    };
    return await eventually("a checkpoint of all nodes", agreed, 90_000).catch((cause: Error) => {
      const logs = [...rig.nodes].map(
        ([name, node]) => `--- ${name}\n${node.output().slice(-1500)}`,
      );
      throw new Error([cause.message, ...logs].join("\n"));
    });
  }

  async function logged(node: string, event: RegExp): Promise<void> {
    await eventually(event.source, () => event.test(rig.nodes.get(node)!.output()), 90_000);
  }

  /** Archives, and checks that the receipt has this checkpoint, which proves the newest request. */
  async function archive({ size, skipped }: SignedCheckpoint): Promise<void> {
    const { text } = await rig.hosts.thsm(
      "op/operator.toml",
      "audit",
      "archive",
      "--as",
      rig.auditorFile,
      "--now",
    );
    const receipt = (await new Receipts(rig.cluster, rig.reader).update()).of("aud")?.event;
    expect(receipt && witnessedTree(rig.cluster, receipt), text).to.include({ size, skipped });
    const note = parseNote(receipt!.checkpoint);
    const history = await openHistory({ configFile: rig.auditorFile });
    try {
      const proof = await proveInclusion(history.source, rig.cluster, note, String(size));
      expect(checkProof(rig.cluster, proof, 3).holds).to.equal(true);
    } finally {
      await history.close();
    }
  }

  /** What audits with and without the archive report about checkpoints and nodes. */
  async function reported(): Promise<string[][]> {
    const reports = [await rig.audit(), await rig.audit({ archive: false })];
    return reports.map(({ summary }) =>
      Object.entries(summary.byCode)
        .filter(([code]) => /CHECKPOINT|NODE|FORK/.test(code))
        .map(([code, count]) => `${code} ${count}`),
    );
  }

  it("continue on a node and in an archive that have missed evicted entries", async () => {
    await archive(await checkpointed());
    await rig.nodes.get("n3")!.stop();
    await rig.sign(2 * capacity);
    for (const stream of rotatedStreams)
      expect((await rig.reader.state(stream))?.first, stream).to.be.above(20);
    await rig.startNode("n3");
    await logged("n3", /checkpoints-resumed/);
    await checkpointed();
    const newest = await checkpointed();
    expect(newest.skipped).to.equal(0);
    await archive(newest);
    expect(await reported()).to.deep.equal([[], []]);
    for (const node of rig.nodes.values())
      expect(node.output()).not.to.match(/had-lost-messages|history-(looks-)?broken|restarted/);
  });

  needs(slow).it(
    "start a new Merkle tree after all nodes have missed evicted requests",
    async () => {
      await archive(await checkpointed());
      await Promise.all([...rig.nodes.values()].map((node) => node.stop()));
      const alice = await rig.hosts.connect("alice");
      for (let i = 0; i < 2 * capacity; i++)
        await alice.request("thsm.v1.req.alice.junk", Buffer.alloc(660), { timeout: 30_000 });
      await Promise.all(nodeNames.map((node) => rig.startNode(node)));
      await rig.sign(1);
      for (const node of nodeNames) await logged(node, /checkpoints-(restarted|resumed)/);
      const newest = await checkpointed();
      expect(checkpointIn(rig.cluster, newest.note).skipped).to.be.above(2 * capacity);
      await archive(newest);
      const [whole] = await reported();
      expect(whole).to.deep.equal(["AUDIT_CHECKPOINT_RESTARTED 1"]);
    },
  );
});
