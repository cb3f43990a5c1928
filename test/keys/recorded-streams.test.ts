import { deserialize, serialize } from "node:v8";
import { expect } from "chai";
import { isRefusal } from "../../src/keys/refusal.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { summaryOf } from "./key-summary.js";
import { recordedStreams } from "./recorded-streams.js";

describe("recorded streams of key events, when replayed,", () => {
  for (const { name, cluster, key, final, entries } of recordedStreams) {
    it(`have the same events accepted and refused, and the same final state, as recorded: ${name}`, () => {
      const tracker = new KeyTracker(cluster);
      for (const { event, hash, refused } of entries) {
        const outcome = tracker.judge(event, hash);
        const code = outcome !== undefined && isRefusal(outcome) ? outcome.code : undefined;
        expect(code, `${event.type} ${hash}`).to.equal(refused);
      }
      expect(summaryOf(tracker.get(key)!)).to.deep.equal(final);
    });

    it(`give the same state if the reader restarts from a snapshot after each event: ${name}`, () => {
      const full = new KeyTracker(cluster);
      let restarted = new KeyTracker(cluster);
      for (const { event, hash } of [...entries, ...entries]) {
        for (const tracker of [full, restarted]) tracker.judge(event, hash);
        const state = restarted.snapshot();
        if (state === undefined) continue;
        restarted = new KeyTracker(cluster);
        restarted.restore(deserialize(serialize(state)));
      }
      expect(full.snapshot()).to.not.equal(undefined);
      expect(structuredClone(restarted.get(key))).to.deep.equal(structuredClone(full.get(key)));
    });
  }
});
