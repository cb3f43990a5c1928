/**
 * @module Thieves of nonces against real nodes: the broker is theirs, and shows nodes what it likes; disks are put back to
 * a copy, the whole cluster with them; a node runs twice. What honest nodes say over elliptic keys never has one nonce
 * serve two messages.
 */
import { createHash } from "node:crypto";
import { cp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { fromBase64url, toHex } from "../../../src/base/util/encoding.js";
import { encodedInputs } from "../../../src/keys/inputs.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { frost } from "../../../src/scheme/frost/frost.js";
import { prss } from "../../support/ecdsa.js";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import type { ShareMessage } from "../../../src/streams/wire/shares.js";
import type { FakeClient } from "../../node/fake-client.js";
import {
  nodeNames,
  startManagedHarness,
  spawnNode,
  spawnNodeWith,
  type Harness,
  type NodeProcess,
} from "../../node/harness.js";
import { untilRequestsArePushed } from "../../support/cluster.js";
import { eventually } from "../../support/eventually.js";
import { timeFromNow } from "../../support/ids.js";
import { NatsProxy, type Link, type Packet } from "../../support/proxy.js";
import { NonceWatch } from "../../keys/nonce-watch.js";
import { SchemeClient } from "../../keys/scheme-client.js";
import { thresholdKeyOf } from "../../../src/keys/threshold-key.js";

const digestOf = (text: string): string => createHash("sha256").update(text).digest("hex");
const shared = { threshold: 3, minimum: 3 };
const unchanged = { change: "" };
const kinds = [
  { scheme: frost, policy: ["eddsa", "sha512"], encoding: "eddsa", hash: undefined },
  { scheme: prss, policy: ["ecdsa", "sha256"], encoding: "ecdsa", hash: "sha256" },
] as const;

describe("nonces of elliptic keys", function () {
  this.timeout(240_000);
  const watch = new NonceWatch();
  const nodes = new Map<string, NodeProcess>();
  const keys = new Map<string, KeyRecord>();
  let harness: Harness;
  let proxy: NatsProxy;
  let asker: FakeClient;

  /** Of a node whose broker is the thieves'; `copy` runs on a copy of its files. */
  async function configure(name: string, copy = ""): Promise<string> {
    const config = await harness.configure(name, "maxRequestLifetimeMs = 600000");
    const text = (await readFile(config, "utf8")).replace('"cluster.toml"', '"behind.toml"');
    const own = `${config}${copy}`;
    await writeFile(own, text.replace(`"data-${name}"`, `"data-${name}${copy}"`));
    return own;
  }
  /**
   * `change` is a module that makes it another one. A client repeats a round that has timed out, and `asker` does not, so
   * by default no round times out.
   */
  async function run(
    name: string,
    { config = "", change = "patient-rounds.js" } = {},
  ): Promise<void> {
    const own = config || (await configure(name));
    const node =
      change === ""
        ? spawnNode(own)
        : spawnNodeWith(new URL(`../../keys/${change}`, import.meta.url), own);
    nodes.set(name, node);
    await node.logged('"serving"');
  }
  async function stopAll(): Promise<void> {
    await Promise.all([...nodes.values()].map((node) => node.stop()));
    nodes.clear();
    await harness.server.stop();
  }
  const places = (): string[] => ["store-0", ...nodeNames.map((name) => `data-${name}`)];
  async function copyAll(from: string, to: string): Promise<void> {
    for (const place of places()) {
      await rm(join(harness.dir, to, place), { recursive: true, force: true });
      await cp(join(harness.dir, from, place), join(harness.dir, to, place), { recursive: true });
    }
  }
  async function restore(): Promise<void> {
    await copyAll("before", ".");
    await harness.server.restart();
    await untilRequestsArePushed(harness);
  }
  const runAll = (): Promise<unknown> => Promise.all(nodeNames.map((name) => run(name)));

  before(async () => {
    harness = await startManagedHarness();
    proxy = await NatsProxy.start(harness.server.url);
    proxy.tap = watch.see;
    const members = await readFile(join(harness.dir, "cluster.toml"), "utf8");
    const port = new URL(harness.server.url).port;
    const behind = members.replaceAll(`:${port}`, `:${proxy.port}`);
    await writeFile(join(harness.dir, "behind.toml"), behind);
    await Promise.all(nodeNames.map((name) => run(name, unchanged)));
    for (const { scheme, policy } of kinds) {
      const client = await SchemeClient.open(harness, scheme);
      const [encoding, hash] = policy;
      keys.set(scheme.scheme, await client.makeKey([encoding], [hash], shared));
      await client.close();
    }
    asker = await harness.client("alice");
    await stopAll();
    await copyAll(".", "before");
  });
  // Each test misleads or damages nodes.
  beforeEach(async () => {
    proxy.tap = watch.see;
    proxy.lie = undefined;
    await restore();
  });
  afterEach(stopAll);
  after(async () => {
    proxy.close();
    await harness.stop();
  });

  /** A request for all nodes, of a client that says what it likes. */
  function requestFor(
    { scheme, encoding, hash }: (typeof kinds)[number],
    changes: Partial<SignRequest> = {},
  ): SignRequest {
    const { keyId = "" } = keys.get(scheme.scheme) ?? {};
    const inputs = ["one", "two"].map(digestOf);
    const named = { algorithm: scheme.algorithm, scheme: scheme.scheme, encoding, hash };
    const expires = timeFromNow(590_000);
    const all = { ...named, inputs, expires, ...changes };
    return asker.request(keyId, all as Partial<SignRequest>);
  }
  /** The same ids, and the inputs in another order. */
  function turned(requests: readonly SignRequest[]): SignRequest[] {
    return requests.flatMap(({ rid, seq, expires, inputs }, i) => {
      const kind = kinds[i];
      const changes = { rid, seq, expires, inputs: inputs.toReversed() };
      return kind === undefined ? [] : [requestFor(kind, changes)];
    });
  }
  async function answersTo(
    request: SignRequest,
    of: readonly string[] = nodeNames,
  ): Promise<ShareMessage[]> {
    const answers = of.map((node) =>
      eventually(`the answer of ${node}`, () =>
        asker.answerOf(node, request).catch(() => undefined),
      ),
    );
    return (await Promise.all(answers)).map(({ share }) => share);
  }
  /** Each node's shares. */
  async function ask(request: SignRequest): Promise<string[][]> {
    await asker.send(request);
    return (await answersTo(request)).map(({ kind, reason, shares = [] }) => {
      expect(kind, reason).to.equal("shares");
      return [...shares];
    });
  }

  it("are not reused after all disks are rolled back and requests are repeated or reordered", async () => {
    const requests = kinds.map((kind) => requestFor(kind));
    const earlier = watch.count;
    const given: string[][][][] = [];
    for (const asked of [requests, requests, turned(requests)]) {
      if (given.length > 0) await restore();
      await runAll();
      given.push(await Promise.all(asked.map(ask)));
      await stopAll();
    }
    const [[, first], [, second]] = given as [string[][][], string[][][], string[][][]];
    // All that a node says of a P-256 request follows from it.
    expect(second).to.deep.equal(first);
    expect(watch.reused).to.deep.equal([]);
    const all = given.flat(3);
    // Three times two keys, three nodes and two inputs; with P-256 one time was as the one before.
    expect([all.length, new Set(all).size]).to.deep.equal([36, 30]);
    expect(watch.count - earlier).to.be.at.least(30);
  });

  it("are not reused for a replayed or altered request, even after a restart", async () => {
    await runAll();
    const delivered = new Map<string, Packet>();
    const inboxes = new Map<Link, string>();
    const said: string[] = [];
    const requests: SignRequest[] = [];
    proxy.tap = (packet, link) => {
      watch.see(packet);
      const { way, subject, reply, payload, sid } = packet;
      if (link.member !== "n1") return;
      const isAnswer = way === "up" && subject.startsWith("thsm.v1.share.");
      // The node may also answer other requests meanwhile.
      if (isAnswer && requests.some(({ rid }) => payload.includes(rid))) said.push(toHex(payload));
      if (way !== "down" || !reply.startsWith("$JS.ACK.THSM_REQ.")) return;
      delivered.set(subject, packet);
      inboxes.set(link, sid);
    };
    // A node that has just started may read a request from the stream, which does not show its inbox.
    const untilPushed = (): Promise<unknown> =>
      eventually("a request that NATS pushes to n1", async () => {
        await ask(requestFor(kinds[1]));
        return inboxes.size > 0;
      });
    await untilPushed();
    requests.push(...kinds.map((kind) => requestFor(kind)));
    await Promise.all(requests.map(ask));
    const before = new Set(said);
    expect(before.size).to.equal(2);
    let unused = 60_000;
    for (const isRestarted of [false, true]) {
      if (isRestarted) {
        await nodes.get("n1")?.kill();
        inboxes.clear();
        await run("n1");
        await untilPushed();
      }
      const [[link, sid] = []] = inboxes;
      if (link === undefined || sid === undefined) throw new Error("n1 is not there");
      said.length = 0;
      for (const message of turned(requests).map((one) => asker.signed(one))) {
        const packet = delivered.get(message.subject);
        if (packet === undefined) throw new Error("it was not delivered");
        // Under a number that nothing has yet.
        const renumbered = (): string =>
          packet.reply.replace(/(THSM_REQ\.[^.]+\.\d+)\.\d+/, `$1.${unused++}`);
        link.pass({ ...packet, sid });
        link.pass({ ...packet, sid, reply: renumbered() });
        const headers = `NATS/1.0\r\nThsm-Sig: ${message.signature}\r\n\r\n`;
        const payload = Buffer.from(message.payload);
        link.pass({ ...packet, sid, headers, reply: renumbered(), payload });
      }
      await eventually("the same answers", () => said.length >= 2 || undefined);
      // The journal keeps the order, so a second answer would precede this one.
      await ask(requestFor(kinds[1]));
      expect(new Set(said)).to.deep.equal(before);
    }
    expect(watch.reused).to.deep.equal([]);
  });

  it("are not used by a node whose share has a flipped bit, which reports that and stops signing", async () => {
    await Promise.all([run("n1"), run("n2"), run("n3", { change: "turned-bit.js" })]);
    for (const kind of kinds) {
      const record = keys.get(kind.scheme.scheme);
      if (record === undefined) throw new Error("no key");
      const key = thresholdKeyOf(record.proposal);
      const codes: (string | undefined)[] = [];
      // The main thread and the worker each have a copy of the share, which gives two answers before it turns.
      for (let i = 0; i < 6; i++) {
        const request = requestFor(kind);
        await asker.send(request);
        const [third] = await answersTo(request, ["n3"]);
        codes.push(third?.code);
        if (third?.kind !== "shares") continue;
        const answers = await answersTo(request);
        const attempt = { request: third.request, parties: request.parties };
        const shares = answers.map(({ party, shares: [share = ""] = [] }) =>
          key.parseShare(party, fromBase64url(share, "share"), attempt),
        );
        const [message = new Uint8Array()] = encodedInputs(request, key);
        expect(key.combineAll([message], [shares])).to.not.include(undefined);
      }
      const damaged = "ERR_INVALID_KEY_SHARE";
      const first = codes.indexOf(damaged);
      expect(first).to.be.within(2, 4);
      expect(codes).to.deep.equal(codes.map((_, i) => (i < first ? undefined : damaged)));
    }
    expect(nodes.get("n3")?.output()).to.contain('"event":"stopped"');
    // The others still wait for n3, and would do so before they stop.
    await Promise.all(["n1", "n2"].map(async (name) => await nodes.get(name)?.kill()));
  });

  it("are not reused if a node runs twice and NATS asks both instances", async () => {
    await Promise.all([run("n1"), run("n3")]);
    await cp(harness.dataDir("n2"), `${harness.dataDir("n2")}-copy`, { recursive: true });
    // The second one would see the first one's words, and not start.
    proxy.lie = (packet) => (packet.subject === "thsm.v1.audit.node.n2" ? [] : [packet]);
    // One after the other, and before either starts: the copy's is made by way of the other's file.
    const copy = await configure("n2", "-copy");
    const config = await configure("n2");
    await Promise.all([run("n2", { config }), run("n2-copy", { config: copy })]);
    proxy.lie = undefined;
    const inboxes = new Map<Link, string>();
    const answers = new Map<Link, number>();
    proxy.tap = (packet, link) => {
      watch.see(packet);
      const { way, subject, reply, sid } = packet;
      if (link.member !== "n2") return;
      if (way === "up" && subject.startsWith("thsm.v1.share.")) {
        answers.set(link, (answers.get(link) ?? 0) + 1);
      }
      if (way !== "down" || !reply.startsWith("$JS.ACK.THSM_REQ.")) return;
      inboxes.set(link, sid);
      for (const [other, inbox] of inboxes) {
        if (other !== link) other.pass({ ...packet, sid: inbox });
      }
    };
    for (const { scheme, encoding, hash } of kinds) {
      const client = await SchemeClient.open(harness, scheme);
      const record = keys.get(scheme.scheme);
      if (record === undefined) throw new Error("no key");
      const how = { encoding, ...(hash === undefined ? {} : { hash }) };
      for (let i = 0; i < 12; i++) {
        const message = createHash("sha256").update(`${i}`).digest();
        // Two that answer in one name can spoil an attempt, and no more.
        const [signature] = await eventually("a signature", () =>
          client.sign(record, how, [message]).catch((error: unknown) => {
            expect(error).to.have.property("code", "ERR_COMBINE_FAILED");
            return undefined;
          }),
        );
        const key = client.bus.keys.key(record);
        expect(key.verify(key.encode({ ...how, data: message }), signature ?? message)).to.equal(
          true,
        );
      }
      // One chain cannot have two ends.
      await eventually("a culprit", () => client.bus.book.isCulprit("n2") || undefined);
      await client.close();
    }
    expect(answers.size).to.equal(2);
    for (const count of answers.values()) expect(count).to.be.above(3);
    expect(watch.reused).to.deep.equal([]);
  });
});
