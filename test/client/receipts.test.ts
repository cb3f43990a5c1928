import { expect } from "chai";
import type { Bus } from "../../src/client/bus.js";
import { awaitReceipts } from "../../src/client/changes/receipts.js";
import { HsmError } from "../../src/base/errors.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { cluster, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";

describe("a client's wait for the nodes to erase old shares", () => {
  it("still reports the operation as finished if the wait is cancelled", async () => {
    const lives = new KeyTracker(cluster);
    const proposed = say("alice", { ...examples["proposed"]?.body });
    const accepted = { ...examples["accepted"]?.body, proposal: proposed.hash };
    lives.apply(proposed);
    lives.apply(say("n2", { ...accepted, node: "n2", party: 2 }));
    const [first = expect.fail("no key")] = lives.all();
    const record = { ...first, state: "active", others: [first.dealing] };
    const cancel = new AbortController();
    let pauses = 0;
    const until = (): Promise<never> => {
      pauses++;
      cancel.abort();
      return Promise.reject(new HsmError("ERR_ABORTED", "the caller cancelled the call"));
    };
    const bus = { keys: { record: () => record, until } } as unknown as Bus;
    const [result] = await awaitReceipts(bus, [{ keyId: first.keyId }], cancel.signal);
    expect(pauses).to.equal(1);
    expect(result?.pending).to.include("n2");
  });
});
