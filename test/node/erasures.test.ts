/** @module When a node erases a share: the deletion delay, revival, and histories that would make it erase too much. */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { ActiveDealings } from "../../src/node/keys/active-dealings.js";
import { ErasureState } from "../../src/node/keys/erasure-state.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { examples } from "../streams/examples.js";
import { timeFromNow } from "../support/ids.js";
import { numbersOf, testKey } from "../support/keys.js";
import { AdminConsole } from "../support/console.js";
import { shareName } from "../../src/identity/approvals/verdict.js";
import { sharePath, startCustody, type CustodyRig, type RigOptions } from "./custody-rig.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";

const { keys } = memoryCluster();
const hourMs = 3_600_000;
const delay = { destroyDelaySeconds: 3600 };
const key = String(examples["proposed"]?.body["key"]);

function say(signer: MemberName, type: string, more: object): StoredMessage {
  const { subject = "", body = {} } = examples[type] ?? {};
  const sender = "node" in body ? { node: signer } : { client: signer };
  return storedMessage(keys[signer], "THSM_KEY", subject, { ...body, ...sender, ...more });
}
const terms = { ...numbersOf(testKey(1024)), time: timeFromNow(), expires: timeFromNow(60_000) };
const proposed = say("alice", "proposed", terms);
const { hash: proposal } = proposed;
const nodes = ["n1", "n2", "n3"] as const;
const accepted = nodes.map((node, i) => say(node, "accepted", { party: i + 1, proposal }));
const activated = say("alice", "activated", { proposal, accepted: [1, 2, 3] });
const active = [proposed, ...accepted, activated];
const destroyed = say("bob", "destroyed", { proposal });
const revived = say("alice", "revived", { proposal, after: destroyed.hash });
const binding = { key, epoch: 0, party: 1, proposal };

describe("a node's erasure of its share of a key", () => {
  let dataDir: string;
  beforeEach(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-erasures-"));
    await (await ActiveDealings.open(dataDir)).addUnused(proposal);
    await (await KeyStore.open(dataDir)).save(binding, new Uint8Array(100).fill(1));
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  const start = (messages: readonly StoredMessage[], options?: RigOptions): Promise<CustodyRig> =>
    startCustody(dataDir, messages, options);
  const typesOf = ({ published }: CustodyRig): unknown[] => published.map(({ type }) => type);
  async function order(node: CustodyRig, action: "erase" | "keep"): Promise<void> {
    const console = new AdminConsole(dataDir);
    await node.pass(1);
    await console.order(key, { action, shares: await console.shares() });
    await node.pass(1);
  }

  it("relies on a share that it reads once while the key is proposed, and again at the activation", async () => {
    const load = Reflect.get(KeyStore.prototype, "load");
    let reads = 0;
    KeyStore.prototype.load = function (wanted) {
      reads++;
      return load.call(this, wanted);
    };
    try {
      const node = await start([proposed, accepted[0]!]);
      const atStart = reads;
      for (const one of accepted.slice(1)) await node.hear(one);
      expect([atStart > 0, reads]).to.deep.equal([true, atStart]);
      writeFileSync(sharePath(dataDir, key), "damaged");
      await node.hear(activated);
      expect((await ActiveDealings.open(dataDir)).has(proposal)).to.equal(false);
    } finally {
      KeyStore.prototype.load = load;
    }
  });

  it("waits for the deletion delay, which continues after a restart", async () => {
    const node = await start(active, delay);
    await node.hear(destroyed);
    expect(node.published).to.have.length(1);
    expect(node.published[0]).to.include({
      type: "erasure-scheduled",
      id: destroyed.hash,
      seconds: 3600,
    });
    await node.pass(hourMs / 2);
    // A shorter setting does not shorten a delay that has started.
    const again = await start([...active, destroyed]);
    await again.pass(hourMs / 2 - 60_000);
    expect(again.store.has(binding)).to.equal(true);
    await again.pass(60_000);
    expect(again.store.has(binding)).to.equal(false);
    expect(typesOf(again).at(-1)).to.equal("erased");
  });

  it("pauses the deletion delay while the node is cut off, frozen or failing its history check, and ignores the wall clock", async () => {
    const node = await start([...active, destroyed], { ...delay, laterMs: 1000 * hourMs });
    node.link.isConnected = false;
    await node.pass(2 * hourMs);
    Object.assign(node.link, { isConnected: true, isIntact: false });
    await node.pass(2 * hourMs);
    node.link.isIntact = true;
    await node.pass(2 * hourMs, 2 * hourMs);
    expect(node.custody.kept).to.have.length(1);
    expect(node.custody.kept[0]).to.include({ cause: "destroyed", secondsLeft: 3540 });
  });

  it("does not happen for a revived key, even if NATS is rolled back to the key's destruction", async () => {
    const node = await start([...active, destroyed], delay);
    await node.hear(revived);
    expect(typesOf(node)).to.deep.equal(["erasure-scheduled", "closed"]);
    expect(node.custody.kept).to.deep.equal([]);
    const rolledBack = await start([...active, destroyed]);
    await rolledBack.pass(2 * hourMs);
    expect(rolledBack.store.has(binding)).to.equal(true);
  });

  it("restarts the deletion delay if the key's destruction was temporarily missing from THSM_KEY", async () => {
    await (await start([...active, destroyed], delay)).pass(hourMs - 300_000);
    await start(active, delay);
    const node = await start([...active, destroyed], delay);
    expect(node.custody.kept[0]?.secondsLeft).to.equal(3600);
  });

  it("is preceded by a final read of the stream, which may show a revival", async () => {
    const node = await start(active);
    node.unread.push(revived);
    await node.hear(destroyed);
    await node.pass(60_000);
    expect(node.store.has(binding)).to.equal(true);
  });

  it("waits while the node's history check is in doubt, even without a deletion delay", async () => {
    const node = await start([...active, destroyed], { isIntact: false });
    await node.pass(60_000);
    expect(node.store.has(binding)).to.equal(true);
    node.link.isIntact = true;
    await node.pass(1000);
    expect(node.store.has(binding)).to.equal(false);
  });

  it("is left to the administrator for an undestroyable key, even if NATS later hides that the key is undestroyable", async () => {
    const marked = [proposed, say("alice", "undestroyable", { proposal }), ...accepted, activated];
    await start(marked, delay);
    const node = await start([...active, destroyed], delay);
    await node.pass(2 * hourMs);
    expect(node.store.has(binding)).to.equal(true);
    node.link.isConnected = false;
    await order(node, "erase");
    expect(node.store.has(binding)).to.equal(false);
    expect(typesOf(node)).to.deep.equal(["erasure-scheduled", "erased"]);
  });

  it("can be cancelled by the administrator, even while the node is down", async () => {
    await (await start([...active, destroyed], delay)).pass(1);
    const console = new AdminConsole(dataDir);
    await console.order(key, { action: "keep", shares: await console.shares() });
    const node = await start([...active, destroyed], delay);
    await node.pass(2 * hourMs);
    expect(node.store.has(binding)).to.equal(true);
    expect(typesOf(node)).to.deep.equal(["closed"]);
  });

  it("stays cancelled if the client then revives the key and destroys it again", async () => {
    const node = await start([...active, destroyed], delay);
    await order(node, "keep");
    await node.hear(revived, say("bob", "destroyed", { proposal, reason: "again" }));
    await node.pass(2 * hourMs);
    expect(node.store.has(binding)).to.equal(true);
  });

  it("restarts the deletion delay if the whole key was temporarily missing from THSM_KEY", async () => {
    await (await start([...active, destroyed], delay)).pass(1);
    await start([], delay);
    // Another key's delay has run meanwhile.
    writeFileSync(join(dataDir, "erasures/counted"), String(2 * hourMs));
    const node = await start([...active, destroyed], delay);
    expect(node.custody.kept[0]?.secondsLeft).to.equal(3600);
  });

  it("waits, and lets the node start, while the administrator's erasure order is damaged", async () => {
    await start([...active, destroyed], delay);
    writeFileSync(join(dataDir, "erasures", `${key}.order`), Buffer.alloc(9), { mode: 0o600 });
    const node = await start([...active, destroyed], delay);
    await node.pass(2 * hourMs);
    expect(node.store.has(binding)).to.equal(true);
  });

  for (const [what, isErased, content] of [
    ["of release 0.3.0", true, undefined],
    ["that is correct", true, {}],
    ["that has expired", false, { time: "2000-01-01T00:00:00.000Z" }],
    ["for another cause", false, { cause: "restored" }],
    ["of another kind", false, { kind: "state" }],
    ["whose code is another key's id", false, { code: "f".repeat(32) }],
    ["that is filed under another key", false, { code: "f".repeat(32), name: "f".repeat(32) }],
  ] as const) {
    it(`${isErased ? "happens" : "does not happen"} after the administrator's hand-written erasure order ${what}`, async () => {
      const node = await start([...active, destroyed], delay);
      const shares = node.custody.kept;
      const {
        name = key,
        cause,
        ...fields
      }: { name?: string; cause?: "restored"; [field: string]: unknown } = content ?? {};
      const usual = {
        kind: "erasure",
        action: "approve",
        covers: shares.map((one) => shareName(Object.assign({}, one, cause && { cause }))),
        code: key,
      };
      const file = content
        ? { ...usual, time: "2999-01-01T00:00:00.000Z", ...fields }
        : { action: "erase", shares };
      writeFileSync(join(dataDir, "erasures", `${name}.order`), JSON.stringify(file), {
        mode: 0o600,
      });
      await node.pass(1);
      expect(node.store.has(binding)).to.equal(!isErased);
    });
  }

  it("is reported with a receipt even if the key is revived during the erasure", async () => {
    const node = await start([...active, destroyed], { duringErasure: revived });
    expect(typesOf(node)).to.deep.equal(["erased"]);
  });

  it("is not reported merely because a revived key's share file is missing at one start", async () => {
    rmSync(sharePath(dataDir, key));
    expect(typesOf(await start([...active, destroyed, revived]))).to.deep.equal([]);
  });

  it("does not happen automatically if only the other nodes' settings authorise the client that destroyed the key", async () => {
    const { subject = "", body } = examples["node-settings"] ?? {};
    const outdated = (["n2", "n3"] as const).map((node) =>
      storedMessage(keys[node], "THSM_KEY", subject, { ...body, node, members: ["zones/eve"] }),
    );
    const node = await start([...outdated, ...active, say("eve", "destroyed", { proposal })]);
    await node.pass(60_000);
    expect(node.custody.kept.map(({ cause }) => cause)).to.deep.equal(["destroyed"]);
  });

  it("does not happen, despite the administrator's order, once the key is active again", async () => {
    await (await start([...active, destroyed], delay)).pass(1);
    const console = new AdminConsole(dataDir);
    await console.order(key, { action: "erase", shares: await console.shares() });
    const node = await start([...active, destroyed, revived], delay);
    expect(await console.hasOrder(key)).to.equal(false);
    expect(node.store.has(binding)).to.equal(true);
  });

  it("does not lose a new order from the administrator that arrives while the previous order is carried out", async () => {
    const node = await start([...active, destroyed], delay);
    await node.pass(1);
    const console = new AdminConsole(dataDir);
    const shares = await console.shares();
    await console.order(key, { action: "keep", shares });
    const { prototype } = ErasureState;
    const mark = Reflect.get(prototype, "markUndestroyable");
    prototype.markUndestroyable = async function (id) {
      prototype.markUndestroyable = mark;
      await console.order(key, { action: "erase", shares });
      await mark.call(this, id);
    };
    await node.pass(1).finally(() => (prototype.markUndestroyable = mark));
    expect(await console.hasOrder(key)).to.equal(true);
  });

  for (const client of ["alice", "eve"] as const) {
    it(`is not triggered through another key that ${client} proposes with the same key id`, async () => {
      const other = say(client, "proposed", { ...terms, label: "other" });
      const node = await start([other]);
      await node.hear(say(client, "abandoned", { proposal: other.hash }));
      await node.pass(60_000);
      expect(await node.store.holds(binding)).to.equal(true);
      expect(typesOf(node)).to.not.include("accepted");
      expect(node.custody.kept.map(({ cause }) => cause)).to.deep.equal(["unrecorded"]);
    });
  }

  it("needs the administrator's order if THSM_KEY has no record of the key", async () => {
    const node = await start([]);
    await node.pass(2 * hourMs);
    expect(node.store.has(binding)).to.equal(true);
    await order(node, "erase");
    expect(node.store.shares).to.deep.equal([]);
  });

  it("happens if the dealing is abandoned just while the node publishes its acceptance", async () => {
    const abandoned = say("alice", "abandoned", { proposal });
    const node = await startCustody(dataDir, [proposed], {}, (type, hear) => {
      if (type === "accepted") hear(abandoned);
    });
    expect(typesOf(node)).to.deep.equal(["accepted", "erased"]);
    expect(node.store.has(binding)).to.equal(false);
  });

  it("is completed after a crash between overwriting and removing the file", async () => {
    writeFileSync(sharePath(dataDir, key), Buffer.alloc(150));
    const node = await start([...active, destroyed]);
    expect(node.store.shares).to.deep.equal([]);
    expect(typesOf(node)).to.deep.equal(["erased"]);
  });

  describe("after a redeal that was temporarily missing from THSM_KEY", () => {
    const parties = ["n1", "n2"] as const;
    const sharing = { parties, threshold: 2 };
    const identities = parties.map((node) => keys[node].publicKey.text);
    const expires = timeFromNow(60_000);
    const request = { proposal, ...sharing, identities, lost: undefined, expires };
    const requested = say("alice", "redeal-proposed", request);
    const numbers = { minimum: 2, verificationKeys: ["AQAB", "AQAB"] };
    const next = { ...examples["proposed"]?.body, ...terms, ...sharing, ...numbers, epoch: 1 };
    const dealt = say("alice", "proposed", { ...next, type: "redealt", redeal: requested.hash });
    const redealt = [
      ...active,
      requested,
      ...["redeal-approved", "redeal-released"].flatMap((type) =>
        parties.map((node) => say(node, type, { proposal: requested.hash })),
      ),
      dealt,
      ...parties.map((node, i) =>
        say(node, "redealt-accepted", { party: i + 1, proposal: dealt.hash }),
      ),
      say("alice", "redealt-activated", { proposal: dealt.hash }),
    ];
    const later = { key, epoch: 1, party: 1, proposal: dealt.hash };
    const laterPath = (): string => sharePath(dataDir, `${key}-${dealt.hash}`);
    beforeEach(async () => (await KeyStore.open(dataDir)).save(later, new Uint8Array(100).fill(2)));

    for (const [how, erase] of [
      ["was completed", async () => order(await start(active), "erase")],
      ["was interrupted", () => renameSync(laterPath(), `${laterPath()}.0.tmp`)],
    ] as const) {
      it(`is reported once the redeal's activation is back, if the erasure ${how}`, async () => {
        await erase();
        const node = await start(redealt);
        expect(node.published).to.have.length(1);
        expect(node.published[0]).to.include({ type: "redealt-erased", proposal: dealt.hash });
        expect(node.store.shares).to.deep.equal([{ key, proposal: undefined }]);
      });
    }

    it("is not reported merely because a formerly active share is missing at one start", async () => {
      await start(redealt);
      rmSync(laterPath());
      expect(typesOf(await start(redealt))).to.deep.equal([]);
    });
  });

  it("is not reported while a damaged share file remains on disk", async () => {
    writeFileSync(sharePath(dataDir, key), Buffer.alloc(150, 1));
    const node = await start([...active, destroyed]);
    expect(typesOf(node)).to.deep.equal([]);
    await order(node, "erase");
    expect(typesOf(node)).to.deep.equal(["erased"]);
  });
});
