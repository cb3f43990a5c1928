/** @module An audit that leaves out what an earlier one has read still reports the faults of new entries. */
import { expect } from "chai";
import type { HistorySource } from "../../src/audit/index.js";
import { GrowingTree } from "../../src/streams/checkpoint/merkle.js";
import { leafOfMessage } from "../../src/streams/checkpoint/checkpoint.js";
import { formatNote } from "../../src/streams/checkpoint/note.js";
import { Cluster } from "../../src/identity/cluster.js";
import { assembleMessage } from "../../src/streams/wire/envelope.js";
import type { Archived } from "../../src/streams/wire/receipt-event.js";
import { toHex } from "../../src/base/util/encoding.js";
import { auditedSource, memoryHistory } from "./audited.js";
import { noteOf, publish } from "./checkpoint-notes.js";
import { HistoryBuilder, type Session } from "./history.js";

/** Signs in three segments. The first is left out, the second was audited, and `spoil` adds to the third. */
async function codesAfter(
  spoil: (history: HistoryBuilder, session: Session) => void,
): Promise<string[]> {
  const history = new HistoryBuilder();
  const session = history.openSession();
  history.makeKey(session);
  history.signed(session);
  const old = await memoryHistory(history.streams).bounds();
  history.signed(session);
  const audited = {
    bounds: await memoryHistory(history.streams).bounds(),
    receipt: receiptOf(history),
  };
  history.signed(session);
  spoil(history, session);
  const all = memoryHistory(history.streams);
  const source: HistorySource = {
    ...all,
    entries: (stream) => all.entries(stream, stream === "THSM_KEY" ? 1 : old[stream].last + 1),
    audited,
  };
  const cluster = new Cluster(Object.assign(history.clusterFile(), { roster: { quorum: 2 } }), "/");
  return (await auditedSource(source, cluster)).codes;
}

function receiptOf(history: HistoryBuilder): Archived {
  const tree = new GrowingTree();
  for (const { subject, payload, signature } of history.streams.THSM_REQ)
    tree.append(leafOfMessage(assembleMessage("THSM_REQ", subject, payload, signature).hash));
  const notes = history.nodes.map((node) => noteOf(history, node, tree.size));
  const signatures = notes.flatMap((note) => note.signatures);
  return {
    streams: [`THSM_REQ 1 ${tree.size} ${"0".repeat(64)}`],
    checkpoint: formatNote({ text: notes[0]!.text, signatures }),
    subtrees: tree.subtrees.map((one) => toHex(one)),
  } as unknown as Archived;
}

describe("an audit that starts after an already audited archive segment", () => {
  it("has no findings if a session, hash chains and checkpoints continue across the segment's end", async () => {
    const codes = await codesAfter((history) =>
      publish(history, "ada", noteOf(history, "ada", 4), 4),
    );
    expect(codes).to.deep.equal([]);
  });

  const faults: Record<string, Parameters<typeof codesAfter>[0]> = {
    AUDIT_CHECKPOINT_WRONG_ROOT: (history) =>
      publish(history, "ada", noteOf(history, "ada", 4, 1), 4),
    AUDIT_RESULT_WITHOUT_QUORUM: (history, session) =>
      history.result(history.request(session), [1, 2]),
    AUDIT_SEQUENCE_GAP: ({ streams }) => streams.THSM_SHARE.splice(-2, 1),
    AUDIT_KEY_UNTESTED(history, session) {
      history.redeal(session, 2);
      history.streams.THSM_SHARE.splice(-2);
    },
  };
  for (const [code, spoil] of Object.entries(faults))
    it(`still reports a fault with the code ${code}`, async () =>
      expect(await codesAfter(spoil)).to.include(code));
});
