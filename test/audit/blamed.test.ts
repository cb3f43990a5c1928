/** @module Results that call a node a culprit: the audit believes what the record proves, not what it is told. */
import { expect } from "chai";
import type { FindingCode } from "../../src/audit/checks/findings.js";
import { explainSignings } from "../../src/audit/questions/explain.js";
import { formatSigningLine, listSignings } from "../../src/audit/questions/list.js";
import { carry } from "../../src/streams/wire/carried.js";
import { assembleMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { audited, memoryHistory } from "./audited.js";
import { HistoryBuilder, type Asked, type Session } from "./history.js";

interface Stage {
  readonly history: HistoryBuilder;
  readonly session: Session;
}

function begin(policy: object = {}): Stage {
  const history = new HistoryBuilder();
  const session = history.openSession();
  history.makeKey(session, policy);
  return { history, session };
}

/** Ada's right answer, and another message under its number that went past the stream. */
function twoWithOneNumber({ history, session }: Stage): { asked: Asked; shown: SignedMessage[] } {
  const asked = history.request(session, { parties: [1, 2, 3] });
  const answer = history.answer(1, asked);
  for (const party of [2, 3]) history.answer(party, asked);
  const { client, session: id, rid } = asked.body;
  const body = JSON.parse(Buffer.from(answer.payload).toString("utf8")) as object;
  const subject = { kind: "share", node: "ada", client, session: id, rid } as const;
  const other = history.sign("ada", "THSM_SHARE", subject, { ...body, time: history.time(7) });
  return { asked, shown: [answer, other] };
}

/** An operator settles what was said of ada. */
function clear({ history }: Stage): SignedMessage {
  const cleared = { version: 1, type: "node-cleared", operator: "oda", node: "ada" };
  const subject = { kind: "clear", operator: "oda", node: "ada" } as const;
  return history.store("oda", "THSM_AUDIT", subject, { ...cleared, time: history.time() });
}

/** What a client says that has found a culprit: an event with the evidence, and the result. */
function blame(stage: Stage, asked: Asked, code: string, shown: SignedMessage[]): void {
  prove(stage, asked, code, shown);
  const evidence = shown.map(({ hash }) => hash);
  stage.history.result(asked, [2, 3], { culprits: ["ada"], evidence });
}

function prove({ history }: Stage, asked: Asked, code: string, shown: SignedMessage[]): void {
  const { client, rid } = asked.body;
  const evidence = shown.map(({ hash }) => hash);
  const event = { version: 1, type: "misbehaviour", client, node: "ada", verdict: "culprit", rid };
  const said = { code, text: "as shown", evidence, messages: shown.map(carry) };
  const subject = { kind: "blame", client, node: "ada" } as const;
  history.store(client, "THSM_AUDIT", subject, { ...event, ...said, time: history.time() });
}

/** What is said of ada, as a sentence → what the audit calls it; nothing else may be found. */
const cases: readonly [string, readonly FindingCode[], (stage: Stage) => void][] = [
  [
    "a right share",
    ["AUDIT_RESULT_FALSE_BLAME"],
    ({ history, session }) => {
      const asked = history.request(session, { parties: [1, 2, 3] });
      for (const party of [1, 2, 3]) history.answer(party, asked);
      history.result(asked, [2, 3], { culprits: ["ada"] });
    },
  ],
  [
    "nothing, for it was not asked",
    ["AUDIT_RESULT_FALSE_BLAME"],
    ({ history, session }) => {
      const asked = history.request(session, { parties: [2, 3] });
      for (const party of [2, 3]) history.answer(party, asked);
      history.result(asked, [2, 3], { culprits: ["ada"], evidence: ["00".repeat(32)] });
    },
  ],
  [
    "two messages with one number, which are shown",
    ["AUDIT_NODE_CULPRIT"],
    (stage) => {
      const { asked, shown } = twoWithOneNumber(stage);
      blame(stage, asked, "chain-fork", shown);
    },
  ],
  [
    "two messages with one number, of which one is shown",
    ["AUDIT_FALSE_BLAME", "AUDIT_RESULT_FALSE_BLAME"],
    (stage) => {
      const { asked, shown } = twoWithOneNumber(stage);
      blame(stage, asked, "chain-fork", shown.slice(1));
    },
  ],
  [
    "what an operator has settled, over another request",
    ["AUDIT_NODE_CULPRIT", "AUDIT_RESULT_FALSE_BLAME"],
    (stage) => {
      const { history, session } = stage;
      const { asked, shown } = twoWithOneNumber(stage);
      blame(stage, asked, "chain-fork", shown);
      clear(stage);
      const later = history.request(session, { parties: [1, 2, 3] });
      for (const party of [1, 2, 3]) history.answer(party, later);
      history.result(later, [2, 3], { culprits: ["ada"] });
    },
  ],
  [
    "what was settled before it happened, by an old word that is stored again",
    ["AUDIT_NODE_CULPRIT"],
    (stage) => {
      const { history } = stage;
      const old = clear(stage);
      const { asked, shown } = twoWithOneNumber(stage);
      prove(stage, asked, "chain-fork", shown);
      history.put("THSM_AUDIT", old);
      history.result(asked, [2, 3], { culprits: ["ada"], evidence: shown.map(({ hash }) => hash) });
    },
  ],
  [
    "silence, as a suspect",
    [],
    ({ history, session }) => {
      const asked = history.request(session, { parties: [1, 2, 3] });
      for (const party of [2, 3]) history.answer(party, asked);
      history.result(asked, [2, 3], { suspects: ["ada"], evidence: [asked.hash] });
    },
  ],
];

describe("a node that a client blames in a signing result", () => {
  for (const [what, codes, say] of cases) {
    it(`gets the audit findings that the log's evidence supports when it is blamed for ${what}`, async () => {
      const stage = begin();
      say(stage);
      expect((await audited(stage.history)).codes).to.deep.equal([...codes]);
    });
  }

  it("is a culprit if its valid share lacks a required proof", async () => {
    const stage = begin({ proofs: "always" });
    const { history, session } = stage;
    const asked = history.request(session, { parties: [1, 2, 3] });
    const answer = history.answer(1, asked);
    for (const party of [2, 3]) {
      history.answer(party, asked, { proofs: history.proofs(party, asked.body) });
    }
    const kept = (stream: "THSM_KEY" | "THSM_REQ"): SignedMessage[] =>
      history.streams[stream].map(({ subject, payload, signature }) =>
        assembleMessage(stream, subject, payload, signature),
      );
    const request = kept("THSM_REQ").filter(({ hash }) => hash === asked.hash);
    const charter = kept("THSM_KEY").filter(({ payload }) =>
      /"type":"(proposed"|accepted".*"ada")/.test(Buffer.from(payload).toString("utf8")),
    );
    blame(stage, asked, "wrong-proof", [...charter, ...request, answer]);
    const { codes } = await audited(history);
    expect(codes).to.include("AUDIT_NODE_CULPRIT");
    expect(codes).to.not.include("AUDIT_RESULT_FALSE_BLAME");
  });

  it("is listed with the signing, and the blame is marked as the client's claim", async () => {
    const stage = begin();
    const { history, session } = stage;
    const { asked, shown } = twoWithOneNumber(stage);
    blame(stage, asked, "chain-fork", shown);
    const silent = history.request(session, { parties: [1, 2, 3] });
    for (const party of [2, 3]) history.answer(party, silent);
    history.result(silent, [2, 3], { suspects: ["ada", "eve"] });

    const source = memoryHistory(history.streams);
    const lines: string[] = [];
    for await (const item of listSignings(source, history.cluster)) {
      if (item.type === "signing") lines.push(formatSigningLine(item.line));
    }
    expect(lines.at(-2)).to.contain("signed by bob,cyd in 12 ms, reports CULPRIT ada");
    expect(lines.at(-1)).to.contain("signed by bob,cyd in 12 ms, reports SUSPECT ada,eve");

    const { rid } = asked.body;
    const { stories } = await explainSignings(source, history.cluster, [{ rid }]);
    const steps = stories.flatMap((story) => story.steps.map(({ by, text }) => `${by} ${text}`));
    expect(steps.join("\n"))
      .to.contain("client knot reported on node ada (culprit): as shown")
      .and.contain("client knot signed with the shares of bob, cyd in 12 ms, reports CULPRIT ada");
  });
});
