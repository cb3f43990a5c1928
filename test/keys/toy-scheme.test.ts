/**
 * @module A scheme that nothing above scheme/ and keys/ has heard of, through real nodes: dealt, signed with, one liar
 * blamed, all of it audited.
 */
import { createHash } from "node:crypto";
import { expect } from "chai";
import { liveHistory } from "../../src/audit/history/sources.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { auditedSource } from "../audit/audited.js";
import { spawnNodeWith, startHarness, type Harness } from "../node/harness.js";
import { eventually } from "../support/eventually.js";
import { SchemeClient } from "./scheme-client.js";
import { toy } from "./toy-scheme.js";
import { procedure } from "../support/steps.js";

const how = { encoding: "digest", hash: "sha256" } as const;

describe("a toy signature scheme that is plugged into the scheme interface", function () {
  this.timeout(120_000);
  const step = procedure();
  let harness: Harness;
  let client: SchemeClient;
  let record: KeyRecord;

  before(async () => {
    harness = await startHarness();
    const schemes = { n1: "toy-scheme", n2: "toy-liar", n3: "toy-scheme" };
    const started = Object.entries(schemes).map(async ([name, scheme]) => {
      const known = new URL(`${scheme}.js`, import.meta.url);
      await spawnNodeWith(known, await harness.configure(name)).logged('"serving"');
    });
    await Promise.all(started);
    client = await SchemeClient.open(harness, toy);
  });
  after(async () => {
    await client.close();
    await harness.stop();
  });

  step("deals and tests a key although one node sends invalid shares", async () => {
    record = await client.makeKey([how.encoding], [how.hash]);
    expect(record).to.deep.include({ state: "active" });
    expect(record.proposal).to.include({ algorithm: "toy", scheme: "hashes" });
    expect(record.dealing.holders).to.deep.equal([1, 2, 3]);
  });

  step("signs without mixing the shares of different attempts", async () => {
    const key = client.bus.keys.key(record);
    const digests = Array.from({ length: 20 }, (_, i) =>
      createHash("sha256").update(`data ${i}`).digest(),
    );
    for (const [i, signature] of (await client.sign(record, how, digests)).entries()) {
      expect(key.verify(digests[i] ?? new Uint8Array(), signature)).to.equal(true);
      expect([...signature.subarray(0, 2)]).to.deep.equal([1, 3]);
    }
  });

  step("identifies the faulty node, with evidence", async () => {
    const { book } = client.bus;
    await eventually("a culprit", () => book.isCulprit("n2") || undefined);
    expect(book.isCulprit("n1") || book.isCulprit("n3")).to.equal(false);
  });

  step("is audited: all signatures are recombined, and only the faulty node is found", async () => {
    await client.bus.book.idle();
    const history = liveHistory(await harness.connect("aud"));
    const { findings, codes, summary } = await auditedSource(history, harness.cluster);
    expect(codes).to.deep.equal(["AUDIT_NODE_CULPRIT", "AUDIT_WRONG_SHARE"]);
    expect(findings.every(({ node }) => node === undefined || node === "n2")).to.equal(true);
    expect(summary).to.include({ keys: 1, signaturesValid: 21, signaturesRecombined: 21 });
  });
});
