/** @module Audits, proofs and receipts continue from the nodes' published trees after a gap in THSM_REQ. */
import { expect } from "chai";
import * as fc from "fast-check";
import { checkpointFor } from "../../src/audit/archive/receipt-checkpoint.js";
import {
  checkProof,
  proveConsistency,
  proveInclusion,
} from "../../src/audit/checkpoints/proofs.js";
import { checkpointIn } from "../../src/streams/checkpoint/checkpoint-note.js";
import {
  checkpointText,
  leafOfMessage,
  nodeNoteKey,
  originOf,
  signCheckpoint,
} from "../../src/streams/checkpoint/checkpoint.js";
import { consistencyProof, inclusionProof, leafHash } from "../../src/streams/checkpoint/merkle.js";
import { formatNote, type Note } from "../../src/streams/checkpoint/note.js";
import { RequestTree } from "../../src/streams/checkpoint/request-tree.js";
import { Cluster } from "../../src/identity/cluster.js";
import { assembleMessage } from "../../src/streams/wire/envelope.js";
import { witnessedTree } from "../../src/streams/topics/receipts.js";
import { toHex } from "../../src/base/util/encoding.js";
import { failure } from "../support/errors.js";
import { audited, memoryHistory } from "./audited.js";
import { HistoryBuilder } from "./history.js";

/** Twelve requests. The nodes publish their trees at the given sizes, and entries 3 to 5 are then lost. */
function withGap(sizes: readonly number[], skipped = 0) {
  const history = new HistoryBuilder();
  const cluster = new Cluster(
    Object.assign({}, history.clusterFile(), { keys: {}, roster: { quorum: 2, archiving: [] } }),
    "/",
  );
  const session = history.openSession();
  history.makeKey(session);
  const tree = new RequestTree(skipped);
  const notes = new Map<number, Note>();
  const publish = (nodes: readonly string[], signed: RequestTree): Note => {
    const { size } = signed;
    const origin = originOf(cluster.name, skipped);
    const text = checkpointText({ origin, size, root: signed.root() });
    const signatures = nodes.map((node) => {
      const key = history.identity(node);
      const line = signCheckpoint(text, nodeNoteKey(cluster.name, node, key.publicKey), key);
      const note = formatNote({ text, signatures: [line] });
      const subtrees = signed.subtrees.map((one) => toHex(one));
      const body = { version: 1, type: "checkpoint-tree", node, size, note, subtrees };
      const subject = { kind: "node-checkpoint", node } as const;
      history.storeChained(node, "THSM_AUDIT", subject, { ...body, time: history.time() });
      return line;
    });
    return { text, signatures };
  };
  for (let size = 1; size <= 12; size++) {
    if (size > 1) history.signed(session);
    const { subject, payload, signature } = history.streams.THSM_REQ.at(-1)!;
    const { hash } = assembleMessage("THSM_REQ", subject, payload, signature);
    if (size > skipped) tree.append(leafOfMessage(hash));
    if (sizes.includes(size)) notes.set(size, publish(history.nodes, tree));
  }
  const { streams } = history;
  streams.THSM_REQ.splice(2, 3);
  const reports = async (checkpoints: Note[] = []): Promise<string[]> =>
    (await audited({ streams, cluster }, { checkpoints })).findings
      .filter(({ code }) => code.includes("CHECKPOINT"))
      .map(({ code, node = "" }) => `${code} ${node}`.trim());
  return { streams, cluster, source: memoryHistory(streams), notes, tree, publish, reports };
}

describe("checkpoint verification after a gap in THSM_REQ:", () => {
  it("the audit compares later checkpoints, and names only a node that signs another tree", async () => {
    const { reports, publish, tree, notes } = withGap([2, 4, 7, 12]);
    expect(await reports([notes.get(2)!, notes.get(12)!])).to.deep.equal([]);
    expect(await reports([notes.get(4)!])).to.deep.equal(["AUDIT_CHECKPOINT_BAD"]);
    publish(["bob"], new RequestTree(0, { size: 12, subtrees: tree.subtrees.toReversed() }));
    expect(await reports()).to.deep.equal(["AUDIT_CHECKPOINT_WRONG_ROOT bob"]);
  });

  it("the audit finds later requests that have changed places", async () => {
    const { reports, streams } = withGap([7, 12]);
    const [one, other] = streams.THSM_REQ.splice(-2);
    streams.THSM_REQ.push({ ...other!, seq: 11 }, { ...one!, seq: 12 });
    expect(await reports()).to.have.members(
      ["ada", "bob", "cyd"].map((node) => `AUDIT_CHECKPOINT_WRONG_ROOT ${node}`),
    );
  });

  it("the audit reports a bad checkpoint, and no Merkle proof is made, if only one node has signed the tree that covers the gap", async () => {
    const { reports, publish, tree, source, cluster } = withGap([2]);
    const note = publish(["bob"], tree);
    expect(await reports()).to.deep.equal(["AUDIT_CHECKPOINT_BAD"]);
    await failure(proveInclusion(source, cluster, note, "12"), "ERR_AUDIT_MISMATCH");
  });

  for (const skipped of [0, 7]) {
    it(`Merkle proofs and archive receipts still work in ${skipped > 0 ? "a restarted" : "the continued"} Merkle tree`, async () => {
      const { source, cluster, notes, tree } = withGap([7, 9, 12], skipped);
      const newest = notes.get(12)!;
      const proofs = await Promise.all([
        ...["8", "11", "12"].map((seq) => proveInclusion(source, cluster, newest, seq)),
        ...[7, 9].map((size) => proveConsistency(source, cluster, notes.get(size)!, newest)),
      ]);
      for (const proof of proofs) expect(checkProof(cluster, proof, 3).holds).to.equal(true);
      for (const seq of ["2", "7"])
        await failure(proveInclusion(source, cluster, newest, seq), "ERR_INVALID_ARGUMENT");
      const other = withGap([9], 7 - skipped).notes.get(9)!;
      await failure(proveConsistency(source, cluster, other, newest), "ERR_INVALID_ARGUMENT");
      const continued = witnessedTree(cluster, (await checkpointFor(source, cluster, 1, []))!);
      expect([continued?.skipped, continued?.root()]).to.deep.equal([skipped, tree.root()]);
    });
  }

  it("an auditor puts no checkpoint into its receipt if the requests after the gap do not match the checkpoint's Merkle root", async () => {
    const { source, cluster, streams } = withGap([7, 12]);
    streams.THSM_REQ.push({
      ...streams.THSM_REQ.splice(-2, 2, streams.THSM_REQ.at(-2)!)[0]!,
      seq: 12,
    });
    expect(await checkpointFor(source, cluster, 1, [])).to.equal(undefined);
  });

  it("a restarted tree's checkpoint is refused unless its starting sequence number is between 2 and the tree's size plus 1", async () => {
    const { cluster, notes } = withGap([7], 7);
    const named = (first: string): Note => ({
      text: notes.get(7)!.text.replace("REQ/8", `REQ/${first}`),
      signatures: [],
    });
    expect(checkpointIn(cluster, named("2")).skipped).to.equal(1);
    for (const first of ["", "0", "1", "08", "9", "2/2", "9".repeat(20)])
      await failure(() => checkpointIn(cluster, named(first)), "ERR_INVALID_ARGUMENT");
  });

  it("Merkle proofs are unchanged if subtree hashes stand in for the lost leaves", async () => {
    const all = (index: number): Uint8Array => leafHash(Buffer.of(index));
    await fc.assert(
      fc.property(fc.nat(70), fc.nat(40), fc.nat(40), (lost, ahead, rest) => {
        const base = new RequestTree();
        while (base.size < lost) base.append(all(base.size));
        const left = (index: number): Uint8Array => all(index < lost ? 255 : index);
        const leaves = Object.assign(left, { base });
        const [index, size] = [lost + ahead, lost + ahead + rest + 1];
        expect(inclusionProof(index, size, leaves)).to.deep.equal(inclusionProof(index, size, all));
        const older = Math.max(1, index);
        expect(consistencyProof(older, size, leaves)).to.deep.equal(
          consistencyProof(older, size, all),
        );
      }),
    );
  });
});
