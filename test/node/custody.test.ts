import { mkdir, readdir, readFile, rename, rm, rmdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { toBase64url } from "../../src/base/util/encoding.js";
import { groupKeyBytes } from "../../src/scheme/index.js";
import type { KeyEvent } from "../../src/streams/wire/keys.js";
import type { KeyProposed } from "../../src/streams/wire/key-attributes.js";
import { keyLogName } from "../../src/streams/files/key-log.js";
import { eventually } from "../support/eventually.js";
import { testKey } from "../support/keys.js";
import { shareOf, type FakeClient } from "./fake-client.js";
import { timeFromNow } from "../support/ids.js";
import { startHarness, startServing, type Harness, type NodeProcess } from "./harness.js";
import { Needles } from "../support/needles.js";

const dealt = testKey(1024);
const group = groupKeyBytes(dealt.group);
const share = (party: number): Uint8Array => shareOf(dealt, party);

describe("a node that receives a new key", function () {
  this.timeout(120_000);
  let harness: Harness;
  let alice: FakeClient;
  let eve: FakeClient;
  let node: NodeProcess;

  before(async () => {
    harness = await startHarness();
    alice = await harness.client("alice");
    eve = await harness.client("eve");
    node = await startServing(await harness.configure("n1"));
  });
  after(() => harness.stop());

  const filesOf = (key: string): Promise<string[]> => harness.keyFiles("n1", key);
  const settled = (): Promise<void> => alice.settle(dealt, "n1");
  const typesOf = (key: string): Promise<string[]> => alice.nodeEventTypes(key);

  it("stores a share that nobody else can read", async () => {
    const { id } = await alice.establish(dealt, ["n1"]);
    const path = join(harness.dataDir("n1"), "keys", `${id}.share`);
    expect((await stat(path)).mode & 0o777).to.equal(0o600);
    expect((await stat(join(harness.dataDir("n1"), "secret"))).mode & 0o777).to.equal(0o600);
    const plain = Buffer.from(share(1));
    const needles = new Needles([{ name: "share", bytes: plain.subarray(-96) }]);
    const planted = join(harness.dataDir("n1"), "planted");
    await writeFile(planted, toBase64url(plain), { mode: 0o600 });
    const leaks = [];
    for (const name of await allFiles(harness.dataDir("n1")))
      if (needles.find(await readFile(name)).length > 0) leaks.push(name);
    await rm(planted);
    expect(leaks).to.deep.equal([planted]);
    expect(node.output()).to.contain("serving");
    expect(needles.find(node.output())).to.deep.equal([]);
    expect(node.output()).to.not.contain(toBase64url(plain.subarray(-32)).slice(0, 20));
  });

  describe("rejects", () => {
    const records: [string, string, () => Partial<KeyProposed>][] = [
      ["an invalid RSA modulus", "ERR_INVALID_MESSAGE", () => ({ modulus: "AAAA" })],
      ["a threshold that is not a majority", "ERR_INVALID_MESSAGE", () => ({ threshold: 1 })],
      [
        "verification keys that match no valid set of shares",
        "ERR_INVALID_MESSAGE",
        () => ({ verificationKeys: group.verificationKeys.toReversed().map(toBase64url) }),
      ],
      ["a later epoch", "ERR_UNSUPPORTED_MECHANISM", () => ({ epoch: 1 })],
      [
        "a later version's scheme",
        "ERR_UNSUPPORTED_MECHANISM",
        () => ({ algorithm: "p256", scheme: "prss-1", public: "AQAB" }),
      ],
      ["a proposal from the future", "ERR_EXPIRED", () => ({ time: timeFromNow(60_000) })],
      [
        "a proposal that expires too far in the future",
        "ERR_EXPIRED",
        () => ({ expires: timeFromNow(200_000) }),
      ],
    ];
    for (const [what, code, changes] of records) {
      it(what, async () => {
        const { id } = await alice.propose(dealt, changes());
        const event: KeyEvent<"rejected"> = await alice.event(id, "n1", "rejected");
        expect(event.code).to.equal(code);
        expect(await filesOf(id)).to.deep.equal([]);
      });
    }

    const dealings: [string, () => { plain?: Uint8Array }][] = [
      ["another party's share", () => ({ plain: share(2) })],
      [
        "a share with one bit changed",
        () => ({ plain: share(1).with(135, (share(1)[135] ?? 0) ^ 1) }),
      ],
      ["a share of zero", () => ({ plain: share(1).map((byte, i) => (i < 8 ? byte : 0)) })],
      ["no share at all", () => ({ plain: new Uint8Array(3) })],
      [
        "another party's share labelled with this node's party number",
        () => ({ plain: share(2).map((byte, i) => (i === 5 ? 1 : byte)) }),
      ],
    ];
    for (const [what, changes] of dealings) {
      it(what, async () => {
        const proposed = await alice.propose(dealt);
        await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"), changes());
        const event = await alice.event(proposed.id, "n1", "rejected");
        expect(event.code).to.equal("ERR_INVALID_KEY_SHARE");
        expect(await filesOf(proposed.id)).to.deep.equal([]);
        // Final: a right share comes too late.
        await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"));
        await settled();
        expect(await typesOf(proposed.id)).to.deep.equal(["ready", "rejected"]);
      });
    }
  });

  describe("ignores", () => {
    it("a share from another client", async () => {
      const proposed = await alice.propose(dealt);
      const ready = await alice.event(proposed.id, "n1", "ready");
      await eve.deal(proposed, ready);
      await eve.deal(proposed, ready, { client: "alice" });
      await settled();
      expect(await typesOf(proposed.id)).to.deep.equal(["ready"]);
      await alice.deal(proposed, ready);
      await alice.event(proposed.id, "n1", "accepted");
    });

    it("a share for another key proposal, or for another node", async () => {
      const proposed = await alice.propose(dealt);
      const ready = await alice.event(proposed.id, "n1", "ready");
      await alice.deal(proposed, ready, { proposal: "0".repeat(64) });
      await alice.deal(proposed, ready, { party: 2 });
      await settled();
      expect(await typesOf(proposed.id)).to.deep.equal(["ready"]);
    });

    it("a proposal for a token that the client may not use", async () => {
      const { id } = await eve.propose(dealt);
      await settled();
      expect(await typesOf(id)).to.deep.equal([]);
    });

    it("a key record that contradicts itself or the cluster's configuration", async () => {
      const records: Partial<KeyProposed>[] = [
        { verificationKeys: [toBase64url(new Uint8Array(128).fill(2))] },
        { parties: ["n1", "n2", "n9"] },
        { minimum: 1 },
      ];
      for (const record of records) {
        const { id } = await alice.propose(dealt, record);
        await settled();
        expect(await typesOf(id)).to.deep.equal([]);
      }
    });

    it("a proposal that is too old, or does not include this node", async () => {
      const old = await alice.propose(dealt, { time: timeFromNow(-200_000) });
      const others = await alice.propose(dealt, {
        parties: ["n2", "n3"],
        verificationKeys: ["AQ"],
      });
      await settled();
      expect(await typesOf(old.id)).to.deep.equal([]);
      expect(await typesOf(others.id)).to.deep.equal([]);
    });

    it("the destruction of a key by a client without its token", async () => {
      const proposed = await alice.establish(dealt, ["n1"]);
      await eve.decide("destroyed", proposed);
      await eve.decide("abandoned", proposed);
      // A key that signs is destroyed, not abandoned.
      await alice.decide("abandoned", proposed);
      await settled();
      expect(await filesOf(proposed.id)).to.have.length(1);
      expect((await alice.ask(proposed.id)).share.kind).to.equal("shares");
    });
  });

  it("signs while its key log cannot be written, but erases a share only once the event that causes the erasure is logged", async () => {
    const [doomed, other] = [
      await alice.establish(dealt, ["n1"]),
      await alice.establish(dealt, ["n1"]),
    ];
    const path = join(harness.dataDir("n1"), keyLogName);
    await eventually("the activation in the key log", async () => {
      const lines = (await readFile(path, "utf8")).split("\n");
      return lines.some((line) => line.includes(other.id) && line.includes("activated"));
    });
    await rename(path, `${path}.aside`);
    await mkdir(path);
    try {
      await alice.decide("destroyed", doomed);
      await eventually("the erasure to be refused", () =>
        /"event":"a-step-of-a-key-s-custody-failed".*does not erase shares/.test(node.output()),
      );
      expect((await alice.ask(other.id)).share.kind).to.equal("shares");
      expect(await filesOf(doomed.id)).to.have.length(1);
    } finally {
      await rmdir(path);
      await rename(`${path}.aside`, path);
    }
    await alice.event(doomed.id, "n1", "erased");
    expect(await readFile(path, "utf8")).to.match(new RegExp(`${doomed.id}.*destroyed`));
  });

  it("erases the share of a key that is abandoned", async () => {
    const proposed = await alice.propose(dealt);
    await alice.deal(proposed, await alice.event(proposed.id, "n1", "ready"));
    await alice.event(proposed.id, "n1", "accepted");
    await alice.decide("abandoned", proposed);
    await alice.event(proposed.id, "n1", "erased");
    expect(await filesOf(proposed.id)).to.deep.equal([]);
  });
});

/** Without the drafts, which the running node renames at any moment. */
async function allFiles(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile() && !entry.name.endsWith(".tmp"))
    .map((entry) => join(entry.parentPath, entry.name));
}
