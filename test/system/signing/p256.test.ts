/**
 * @module A P-256 key of five real nodes: dealt, signed with while nodes die, come back and lie in either round, and
 * audited.
 */
import { createHash } from "node:crypto";
import { expect } from "chai";
import { liveHistory } from "../../../src/audit/history/sources.js";
import type { DestroyResult } from "../../../src/client/api.js";
import { destroyKey } from "../../../src/client/keys/destroy.js";
import { Dealer } from "../../../src/client/dealer/dealer.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { maxCarriedBytes } from "../../../src/client/blame/blame-book.js";
import { weigh } from "../../../src/keys/evidence/evidence.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import type { Misbehaviour } from "../../../src/streams/wire/audit-events.js";
import { unpack } from "../../../src/streams/wire/carried.js";
import { readAuditEvent, readRequest } from "../../../src/streams/wire/open.js";
import { formatSubject, streamNames } from "../../../src/streams/wire/subjects.js";
import { prss } from "../../support/ecdsa.js";
import { auditedSource } from "../../audit/audited.js";
import {
  spawnNodeWith,
  startManagedHarness,
  startServing,
  type Harness,
  type NodeProcess,
} from "../../node/harness.js";
import { isSignedByP256 } from "../../scheme/p256-parties.js";
import { eventually } from "../../support/eventually.js";
import { SchemeClient } from "../../keys/scheme-client.js";
import { procedure } from "../../support/steps.js";

const names = ["n1", "n2", "n3", "n4", "n5"];

describe("a P-256 key on five real nodes", function () {
  this.timeout(180_000);
  const nodes = new Map<string, NodeProcess>();
  const step = procedure();
  let harness: Harness;
  let client: SchemeClient;
  let record: KeyRecord;
  let signed = 0;

  /** Starts the node, anew if it runs; with a module that makes it lie. */
  async function run(name: string, change?: string): Promise<void> {
    await nodes.get(name)?.stop();
    const config = await harness.configure(name);
    if (change === undefined) nodes.set(name, await startServing(config));
    else {
      const liar = spawnNodeWith(new URL(`../../keys/${change}`, import.meta.url), config);
      nodes.set(name, liar);
      await liar.logged('"serving"');
    }
  }

  /** Has as many texts signed at once. */
  async function sign(count: number): Promise<void> {
    const texts = Array.from({ length: count }, () => `text ${signed++}`);
    const digests = texts.map((text) => createHash("sha256").update(text).digest());
    const how = { encoding: "ecdsa", hash: "sha256" };
    const signatures = await client.sign(record, how, digests);
    const { point = new Uint8Array() } = client.bus.keys.key(record);
    for (const [i, text] of texts.entries()) {
      expect(isSignedByP256(point, text, signatures[i]), text).to.equal(true);
    }
  }

  before(async () => {
    harness = await startManagedHarness(names);
    await Promise.all(names.map((name) => run(name)));
    client = await SchemeClient.open(harness, prss);
  });
  after(async () => {
    await client.close();
    await harness.stop();
  });

  step("is dealt by a separate dealer process, and signs", async () => {
    const dealer = new Dealer(0, prss);
    const terms = { threshold: 3, minimum: 5 };
    record = await client.makeKey(["ecdsa"], ["sha256"], terms, dealer).finally(() => dealer.end());
    expect(record).to.deep.include({ state: "active" });
    await sign(40);
    await sign(1);
  });

  step("keeps signing while nodes die and come back", async () => {
    const all = (async () => {
      for (let i = 0; i < 8; i++) await sign(8);
    })();
    await nodes.get("n1")?.kill();
    await nodes.get("n4")?.kill();
    await sign(4);
    await Promise.all([run("n1"), run("n4"), all]);
  });

  step(
    "identifies a node that sends an invalid share in a request of the largest size",
    async () => {
      await run("n2", "p256-false-shares.js");
      // The old client would ask a node that was slow meanwhile after the others for half a minute.
      await client.close();
      client = await SchemeClient.open(harness, prss);
      const { book } = client.bus;
      const isNamed = async (): Promise<true | undefined> => {
        await sign(256);
        return book.isCulprit("n2", 1) || undefined;
      };
      await eventually("a culprit", isNamed, 60_000);
      expect(book.isCulprit("n2"), "for keys that tolerate two hostile nodes").to.equal(false);
      await book.idle();
      const reader = new StreamReader(await harness.connect("aud"));
      const subject = formatSubject({ kind: "blame", client: "alice", node: "n2" });
      const report = await reader.last(streamNames.audit, subject);
      const { messages = [] } = readAuditEvent(report!) as Misbehaviour;
      const evidence = messages.map(unpack);
      const requests = evidence.filter(({ stream }) => stream === streamNames.requests);
      expect(requests.map((one) => readRequest(one).inputs.length)).to.deep.equal([256]);
      expect(weigh(harness.cluster, "n2", evidence).guilt).to.equal("wrong-share");
      // P-384 has half as many bytes again, and an attempt may ask all five nodes.
      const answers = evidence.filter(({ stream }) => stream === streamNames.shares);
      const worst = (JSON.stringify(messages).length * 1.5 * names.length) / answers.length;
      expect(worst).to.be.below(maxCarriedBytes(harness.cluster));
      await sign(20);
      const others = names.filter((name) => name !== "n2");
      await eventually("the end of all inquiries", () => {
        return others.every((node) => !book.isAvoided(node)) || undefined;
      });
    },
  );

  step("keeps signing while a node sends invalid points to its peers", async () => {
    // The liar of before is avoided, and may as well be honest.
    await run("n2");
    await run("n3", "p256-false-words.js");
    for (let i = 0; i < 6; i++) await sign(4);
  });

  step("is audited: all signatures are recombined, and only the faulty node is found", async () => {
    await client.bus.book.idle();
    const history = liveHistory(await harness.connect("aud"));
    const { findings, codes, summary } = await auditedSource(history, harness.cluster);
    // A spoiled attempt is reported by itself if the next attempt did not ask the misbehaving node.
    const spoiled = findings.filter(({ code }) => code === "AUDIT_SUSPECT_SHARE");
    for (const { text } of spoiled) expect(text).to.match(/at least one of .*n2/);
    expect(codes.filter((code) => code !== "AUDIT_SUSPECT_SHARE")).to.deep.equal([
      "AUDIT_WRONG_SHARE",
    ]);
    const proof = findings.find(({ code }) => code === "AUDIT_NODE_SUSPECT");
    expect(proof?.text).to.contain("unless at least 2 other nodes collude");
    expect(findings.every(({ node }) => node === undefined || node === "n2")).to.equal(true);
    expect(summary.signaturesRecombined).to.equal(signed + 1);
  });

  step(
    "counts as erased only after four erasures, because two shares could reconstruct it",
    async () => {
      for (const name of ["n4", "n5"]) await nodes.get(name)?.stop();
      /** Waits for so many receipts, and not for those of the nodes that are stopped. */
      const destroy = (receipts: number): Promise<DestroyResult> => {
        const enough = new AbortController();
        return destroyKey(client.bus, record, {
          waitMs: 60_000,
          signal: enough.signal,
          onProgress: ({ erased }) => {
            if (erased.length >= receipts) setImmediate(() => enough.abort());
          },
        });
      };
      const end = await destroy(3);
      expect(end).to.deep.include({ mayBeStolen: 1, pending: ["n4", "n5"], beyondRecovery: false });
      await run("n4");
      const later = await destroy(4);
      expect(later).to.deep.include({ pending: ["n5"], beyondRecovery: true });
    },
  );
});
