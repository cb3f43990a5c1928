import { expect } from "chai";
import { describeKeyEvent, isFailedStep } from "../../src/audit/questions/key-event-text.js";
import { statementId } from "../../src/keys/ceremony/statement-text.js";
import { isKeyEventType, keyEventTypes, type KeyEvent } from "../../src/streams/wire/keys.js";

const types = Object.keys(keyEventTypes).filter(isKeyEventType);

describe("the description of a key event", () => {
  it("is a failure for exactly the types that thsm audit tail --failures shows", () => {
    expect(types.filter((type) => isFailedStep({ type } as KeyEvent))).to.have.members([
      "rejected",
      "abandoned",
      "redeal-vetoed",
      "redeal-ended",
      "redealt-rejected",
      "refresh-refused",
      "refresh-ended",
      "refreshed-rejected",
      "joint-refused",
      "joint-ended",
      "joint-rejected",
    ]);
  });

  it("is never a bare wire name", () => {
    for (const type of types) {
      const event = { type, text: "", members: [] } as unknown as KeyEvent;
      expect(describeKeyEvent(event).split(",")[0], type).to.contain(" ");
    }
  });

  const holders = { threshold: 2, parties: ["n1", "n2"] };
  const cases: [event: { type: string } & Record<string, unknown>, text: string][] = [
    [{ type: "activated" }, "key activated"],
    [{ type: "rejected", code: "ERR_X", reason: "why" }, "key REJECTED, ERR_X: why"],
    [{ type: "redeal-released" }, "releases its share to the dealer"],
    [{ type: "joint-ready" }, "is ready for the joint dealing"],
    [{ type: "refresh-dealt", commitments: [] }, "has dealt its sub-shares"],
    [
      { type: "redeal-wished", ...holders, restores: "0", clients: ["c1"], reason: "why" },
      "requests a redeal, 2 of n1,n2, from a backup, for the clients c1: why",
    ],
    [
      { type: "joint-recorded", ...holders, purpose: "refresh", epoch: 3 },
      "publishes the public record of the joint dealing, a refresh, 2 of n1,n2, epoch 3",
    ],
    [{ type: "let-go", ends: "TIME" }, "key is scheduled for deletion, ends at TIME"],
    [{ type: "erasure-scheduled", seconds: 60 }, "erasure scheduled, in 60 s"],
    [{ type: "erasure-scheduled" }, "erasure scheduled, by its administrator"],
    [{ type: "guard-bound", statement: "ab" }, "guard bound, statement ab"],
    [{ type: "statement-vetoed", text: "x" }, `statement vetoed, statement ${statementId("x")}`],
  ];
  for (const [event, text] of cases) {
    it(`of the type ${event.type} is "${text}"`, () => {
      expect(describeKeyEvent(event as unknown as KeyEvent)).to.equal(text);
    });
  }

  it("names the custodians who can recover a key", () => {
    const custodians = { custodians: ["ann", "ben"], custodianKeys: ["AAAA", "BBBB"], opening: 2 };
    const text = describeKeyEvent({ type: "backed-up", ...custodians } as KeyEvent);
    expect(text).to.match(/^key BACKED UP, recoverable by .*2.*ann.*ben/);
  });
});
