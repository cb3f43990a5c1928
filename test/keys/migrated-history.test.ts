/**
 * @module A whole stream of a simulated cluster, with the verdicts of release 0.6.0. It starts without a roster or `[keys]`, with
 * untagged keys, a refresh that is no joint dealing, and edits of the token by hand. It then gets a roster and round tags.
 */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { clusterOf, identityOf } from "../simulator/members.js";
import { summaryOf } from "./key-summary.js";

const file = new URL("../../../test/keys/migrated-history.ndjson", import.meta.url);

describe("the history of a cluster from before its first roster", () => {
  it("keeps its verdicts and the states of its keys", () => {
    const lines = readFileSync(file, "utf8").trimEnd().split("\n");
    const [{ nodes, change, final }, ...entries] = lines.map((line) => JSON.parse(line));
    const tracker = new KeyTracker(clusterOf(nodes, change));
    for (const [index, { subject, body, refused }] of entries.entries()) {
      const sender = identityOf(body.node ?? body.client ?? body.operator);
      const signed = signMessage(sender, "THSM_KEY", subject, body);
      const apply = (): unknown => tracker.apply({ ...signed, seq: index + 1, time: body.time });
      if (refused === undefined) apply();
      else
        expect(apply, `event ${index + 1}`)
          .to.throw(HsmError)
          .with.property("code", refused);
    }
    const states = [...tracker.all()].map((record) => [
      record.keyId,
      Object.assign({ requires: record.dealing.requires }, summaryOf(record)),
    ]);
    expect(Object.fromEntries(states)).to.deep.equal(final);
    expect(tracker.rosters.inForce?.version).to.equal(2);
  });
});
