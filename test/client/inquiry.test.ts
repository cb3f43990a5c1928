/** @module What a missing explanation says about a node. */
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import type { Charge } from "../../src/client/blame/blame-book.js";
import { inquire, type InquiryContext, type Incident } from "../../src/client/blame/inquiry.js";
import type { Answer } from "../../src/client/signing/collector.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { memoryCluster } from "../node/memory-cluster.js";
import { examples } from "../streams/examples.js";
import { VirtualClock } from "../support/virtual-clock.js";

const { cluster, keys } = memoryCluster();

describe("a request for share proofs that only one of two nodes answers", () => {
  const clock = new VirtualClock();
  const request = signMessage(keys.alice, "THSM_REQ", "thsm.v1.req.alice.session.0", {});

  function answerOf(node: "n1" | "n2", party: number): Answer {
    const fields = { node, party, request: request.hash, shares: ["AA"] };
    const body = { ...examples["shares"]?.body, ...fields } as Answer["body"];
    const message = signMessage(keys[node], "THSM_SHARE", `thsm.v1.share.${node}.a.b.0`, body);
    return { body, hash: message.hash, message };
  }

  async function chargesIfStoredAfter(ms: number): Promise<string[]> {
    clock.install();
    const charges: string[] = [];
    const trouble = {
      record: { dealing: { parties: ["n1", "n2"] } },
      requests: [],
      answers: [answerOf("n1", 1), answerOf("n2", 2)],
      accused: [],
      suspects: [1, 2],
    } as unknown as Incident;
    const context = {
      cluster,
      keys: {
        key: () => ({ verifyProof: () => true, mixesAttempts: true, threshold: 2 }),
        proposalAndAcceptance: () => Promise.resolve([]),
      },
      collector: {
        expect: (_: unknown, __: string, take: (answer: Answer) => void) =>
          setTimeout(() => take(answerOf("n1", 1)), ms + 10),
        fetch: () => Promise.resolve(),
        forget: () => undefined,
      },
      book: {
        during: (_: unknown, inquiry: Promise<void>) => inquiry,
        inquiryInto: () => undefined,
        isCulprit: () => false,
        charge: ({ node, code }: Charge) => charges.push(`${node} ${code}`),
      },
      publish: () => ({ message: request, stored: delay(ms) }),
      signal: new AbortController().signal,
    } as unknown as InquiryContext;
    await clock.run(inquire(trouble, context));
    return charges;
  }

  it("makes the silent node a suspect", async () => {
    expect(await chargesIfStoredAfter(10)).to.deep.equal(["n2 no-explanation"]);
  });

  it("makes nobody a suspect if an outage has used up the time for answers", async () => {
    expect(await chargesIfStoredAfter(3900)).to.deep.equal([]);
  });
});
