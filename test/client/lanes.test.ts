/** @module Concurrent calls for many keys. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import { Batcher } from "../../src/client/signing/batcher.js";
import { Lanes, type LanesContext } from "../../src/client/signing/lanes.js";
import type { SessionRecord } from "../../src/client/signing/session-record.js";
import type { Outcome } from "../../src/client/signing/work.js";
import { HsmError } from "../../src/errors.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import type { ThresholdKey } from "../../src/scheme/index.js";
import { replacements } from "../support/replace.js";

describe("the client's per-key signing queues", () => {
  const replace = replacements();
  let lanes: Lanes;
  let events: string[];
  beforeEach(() => {
    events = [];
    const bus = {
      backlogs: new WeakMap(),
      health: { distance: { isLong: false } },
      keys: { record: () => undefined },
    };
    const context = { bus, window: 4, batch: 16 } as unknown as LanesContext;
    const record = { openedBy: () => Promise.resolve() } as unknown as SessionRecord;
    lanes = new Lanes(context, "session", record);
    replace.value(lanes, "run", (_kind, { keyId }) => {
      events.push(keyId);
      // The NATS client and the outbox write in a microtask.
      queueMicrotask(() => events.push("write"));
      if (keyId === "stuck") return new Promise<Outcome>(() => undefined);
      if (keyId === "refused") return Promise.reject(new HsmError("ERR_RATE_LIMITED", "refused"));
      return Promise.resolve({ signatures: [Buffer.from(keyId)] } as unknown as Outcome);
    });
  });

  const sign = (keyId: string): Promise<string> =>
    new Promise((resolve) => {
      const record = { keyId, dealing: { hash: keyId, requires: [] }, proposal: { maxInputs: 64 } };
      const key = { requireSignable: () => undefined } as unknown as ThresholdKey;
      const data = new Uint8Array(32);
      lanes.add(
        record as unknown as KeyRecord,
        key,
        { encoding: "ecdsa", data },
        {
          data,
          encoded: data,
          salt: undefined,
          deadlineMs: Infinity,
          call: { isOver: false },
          resolve: (signature) => resolve(String(signature)),
          reject: ({ message }) => resolve(message),
        },
      );
    });

  it("all submit their requests before the first write to NATS, and a stuck or refused key does not block the other keys", async () => {
    void sign("stuck");
    const names = ["a", "refused", "b"];
    expect(await Promise.all(names.map(sign))).to.deep.equal(names);
    expect(events.slice(0, 5)).to.deep.equal(["stuck", ...names, "write"]);
  });

  it("are not all scanned whenever a queue is added, and are dropped when idle", async () => {
    const original = Object.getOwnPropertyDescriptor(Batcher.prototype, "isIdle");
    let scanned = 0;
    replace.getter(Batcher.prototype, "isIdle", function (this: Batcher) {
      scanned++;
      return original?.get?.call(this) === true;
    });
    const calls = Array.from({ length: 500 }, (_, i) => sign(`busy ${i}`));
    expect(scanned).to.be.below(2 * calls.length);
    await Promise.all(calls);
    for (let i = 0; i < 20; i++) {
      await sign(`later ${i}`);
      await nextTurn();
    }
    scanned = 0;
    // It looks at each remaining lane once.
    await lanes.close(0);
    expect(scanned).to.be.within(1, 2);
  });
});
