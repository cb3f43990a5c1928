/** @module One node's part in a refresh: when it takes none it says so on record, so that no copy of it can. */
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { HsmError } from "../../src/errors.js";
import { toBase64url } from "../../src/util/encoding.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import { silentLogger } from "../../src/log.js";
import { ActiveDealings } from "../../src/node/keys/active-dealings.js";
import { Custody } from "../../src/node/keys/custody.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { Journal } from "../../src/node/storage/journal.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { NodeOutbox } from "../../src/node/storage/outbox.js";
import { schemeOf, serializeKeyShare, type Contribution } from "../../src/scheme/index.js";
import { signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { createRecipientKey, encryptShare } from "../../src/streams/wire/sealing.js";
import { formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { eventually } from "../support/eventually.js";
import { timeFromNow } from "../support/ids.js";
import { numbersOf, testKey } from "../support/keys.js";
import { replacements } from "../support/replace.js";
import { examples } from "../streams/examples.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { thresholdKeyOf } from "../../src/keys/threshold-key.js";
import { Vault } from "../../src/node/vault/index.js";
import { partySchemeOf } from "../../src/scheme/party-schemes.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
const nodes = ["n1", "n2", "n3"] as const;
const dealt = testKey(1024);
const share = (party: number): Uint8Array => {
  const found = dealt.shares[party - 1];
  if (found === undefined) throw new Error(`no party ${party}`);
  return serializeKeyShare(found, dealt.group);
};

const say = (signer: MemberName, type: string, more: object): StoredMessage => {
  const { subject = "", body } = examples[type] ?? {};
  const time = timeFromNow();
  return storedMessage(keys[signer], streamNames.keys, subject, { ...body, time, ...more });
};
const proposed = say("alice", "proposed", {
  ...numbersOf(dealt),
  expires: timeFromNow(60_000),
});
const { hash: proposal } = proposed;
const key = String(examples["proposed"]?.body["key"]);
const made = [
  proposed,
  ...nodes.map((node, i) => say(node, "accepted", { node, party: i + 1, proposal })),
  say("alice", "activated", { proposal, accepted: [1, 2, 3] }),
];
const wishFor = (expires = timeFromNow(60_000), client: MemberName = "alice"): StoredMessage =>
  say(client, "refresh-proposed", { client, proposal, dealers: [2, 3], expires });

type Said = Readonly<Record<string, unknown>>;

/** n1 with what a real one has on its disk and in memory. What it says is on the stream at once. */
interface Node {
  readonly said: Said[];
  hear(...messages: readonly StoredMessage[]): void;
  /** By core NATS. */
  receive(message: ReturnType<typeof signMessage>): void;
  /** Resolves when it has done all that it will do about what it has heard. */
  idle(): Promise<void>;
  close(): Promise<void>;
}

interface NodeOptions {
  readonly present?: Uint8Array | undefined;
  readonly breach?: HsmError;
}

async function startNode(dataDir: string, options: NodeOptions = {}): Promise<Node> {
  const log = silentLogger;
  const ignored = new IgnoredMessages(log);
  const told: { custody?: Custody } = {};
  const directory = new KeyDirectory({
    cluster,
    node: "n1",
    ignored,
    onChange: (entry) => told.custody?.consider(entry),
  });
  for (const message of made) directory.apply(message);
  const own = { directory: join(dataDir, "journal"), key: keys.n1, cluster, log };
  const journal = await Journal.open({ ...own, onFailure: () => undefined });
  const said: Said[] = [];
  const outbox = new NodeOutbox({
    journal,
    publisher: {
      publish(message) {
        const body = JSON.parse(Buffer.from(message.payload).toString()) as Said;
        if (body["type"] !== "node-settings") said.push(body);
        directory.apply({ ...message, seq: 1, time: timeFromNow() });
        return Promise.resolve({ seq: 1 });
      },
    },
    markerPath: join(dataDir, "published"),
    published: 0,
    log,
  });
  const store = await KeyStore.open(dataDir);
  const { present = share(1) } = options;
  if (present.length > 0) await store.save({ key, epoch: 0, party: 1, proposal }, present);
  let receive: (message: object) => void = () => undefined;
  const connection = {
    publish: () => undefined,
    subscribe: (_: string, { callback }: { callback: (error: null, message: object) => void }) => {
      receive = (message) => callback(null, message);
    },
  } as unknown as NatsConnection;
  const { breach } = options;
  const historyCheck = {
    require: () => undefined,
    breach,
    isIntact: breach === undefined,
  };
  const disk = { store, outbox, historyCheck };
  const shared = { node: "n1", cluster, directory, ...disk, ignored, log, now: Date.now };
  const custody = await Custody.start(
    {
      ...shared,
      clockToleranceMs: 0,
      dealLifetimeMs: 120_000,
      catchUp: () => Promise.resolve(),
      dealt: () => Promise.resolve(undefined),
      key: keys.n1,
      connection,
      dataDir,
      keyLog: { sync: () => Promise.resolve(), resume: () => Promise.resolve(false) },
      destroyDelaySeconds: 0,
      requireHistory: () => Promise.resolve(),
      onSuspended: () => Promise.resolve(),
      onDead: () => Promise.resolve(),
    },
    new Vault(store),
    told,
  );
  return {
    said,
    hear: (...messages) => messages.forEach((message) => directory.apply(message)),
    receive: (message) =>
      receive({
        subject: message.subject,
        data: message.payload,
        headers: messageHeaders(message),
      }),
    idle: () => custody.idle(),
    async close() {
      await outbox.close();
      await journal.close();
    },
  };
}

describe("a node whose key shares are refreshed", () => {
  const replace = replacements();
  let dataDir: string;
  let node: Node;
  beforeEach(() => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-refresh-"));
  });
  afterEach(async () => {
    await node.close();
    rmSync(dataDir, { recursive: true });
  });

  const first = async (type: string): Promise<Said> =>
    await eventually(type, () => node.said.find((one) => one["type"] === type));
  const ready = (
    of: MemberName,
    wish: StoredMessage,
    sealingKey = "B".repeat(42) + "A",
  ): StoredMessage => say(of, "refresh-ready", { node: of, proposal: wish.hash, sealingKey });

  it("publishes a refusal if its history check fails, it has no share, or the client is unauthorised", async () => {
    const breach = new HsmError("ERR_AUDIT_MISMATCH", "THSM_KEY is gone");
    const reasons: [NodeOptions, StoredMessage, RegExp][] = [
      [{ breach }, wishFor(), /^THSM_KEY is gone$/],
      [{ present: new Uint8Array() }, wishFor(), /holds no share/],
      [{}, wishFor(timeFromNow(60_000), "eve"), /eve may not use token zones/],
    ];
    for (const [options, wish, reason] of reasons) {
      rmSync(dataDir, { recursive: true });
      mkdirSync(dataDir);
      node = await startNode(dataDir, options);
      node.hear(wish);
      expect((await first("refresh-refused"))["reason"]).to.match(reason);
      expect(node.said).to.have.length(1);
      await node.close();
    }
    node = await startNode(dataDir);
  });

  it("aborts an expired refresh, and aborts a refresh at once if another process announced readiness in the node's name", async () => {
    const late = [
      { wish: wishFor(timeFromNow(-1500)), isSaid: false },
      { wish: wishFor(timeFromNow(-1)), isSaid: true },
    ];
    for (const { wish, isSaid } of late) {
      rmSync(dataDir, { recursive: true });
      mkdirSync(dataDir);
      node = await startNode(dataDir);
      node.hear(wish, ready("n2", wish), ...(isSaid ? [ready("n1", wish)] : []));
      expect((await first("refresh-refused"))["reason"]).to.match(/^the refresh expired at /);
      if (!isSaid) await node.close();
    }
  });

  it("ends a refresh in which a clone of the node announced readiness first", async () => {
    node = await startNode(dataDir);
    const wish = wishFor();
    node.hear(wish, ready("n1", wish));
    const own = await first("refresh-ready");
    expect(own["sealingKey"]).to.not.equal("B".repeat(42) + "A");
  });

  interface Dealt {
    readonly record: StoredMessage;
    readonly parts: readonly Contribution[];
    readonly wish: string;
  }

  const commitmentsOf = ({ commitments }: Contribution): string[] => commitments.map(toBase64url);

  /** To where n1 makes its share; what n2 and n3 have dealt. */
  async function deal(): Promise<Dealt> {
    const wish = wishFor();
    const threshold = thresholdKeyOf(
      JSON.parse(Buffer.from(proposed.payload).toString()) as Parameters<typeof thresholdKeyOf>[0],
    );
    const math = schemeOf(threshold)?.refresh;
    if (math === undefined) throw new TypeError("unreachable");
    const parts = [await math.contribute(threshold), await math.contribute(threshold)];
    const { publicKey } = await createRecipientKey();
    node.hear(wish);
    await first("refresh-ready");
    node.hear(ready("n2", wish, publicKey), ready("n3", wish, publicKey));
    for (const [i, of] of (["n2", "n3"] as const).entries()) {
      const commitments = parts.slice(i, i + 1).flatMap(commitmentsOf);
      node.hear(say(of, "refresh-dealt", { node: of, proposal: wish.hash, commitments }));
    }
    const numbers = proposedNumbers(
      math.next(
        threshold,
        parts.map((one) => one.commitments),
      ),
    );
    const expires = timeFromNow(30_000);
    const { body } = examples["proposed"] ?? {};
    const record = say("alice", "refreshed", {
      ...body,
      ...numbers,
      type: "refreshed",
      refresh: wish.hash,
      epoch: 1,
      minimum: 3,
      time: timeFromNow(),
      expires,
    });
    return { record, parts, wish: wish.hash };
  }

  it("withdraws an acceptance that another process published in its name", async () => {
    node = await startNode(dataDir);
    const { record } = await deal();
    const accepted = { node: "n1", party: 1, proposal: record.hash };
    node.hear(record, say("n1", "refreshed-accepted", accepted));
    const rejected = await first("refreshed-rejected");
    expect(rejected["reason"]).to.match(
      /^another process accepted a share with this node's identity/,
    );
  });

  /** n2 and n3 send n1 its pieces. `of`: the commitments that they say these go with; `party`: whose pieces they are. */
  async function send({ parts, wish }: Dealt, of = commitmentsOf, party = 1): Promise<void> {
    const { sealingKey } = (await first("refresh-ready")) as { sealingKey: string };
    for (const [i, from] of (["n2", "n3"] as const).entries()) {
      const part = parts[i];
      if (part === undefined) throw new TypeError("unreachable");
      const about = { key, epoch: 0, client: "alice", node: from, party: 1, proposal: wish };
      const mark = createHash("sha256").update(of(part).join()).digest();
      const plain = Buffer.concat([mark, part.pieceOf(i === 0 ? party : 1)]);
      const piece = await encryptShare({ ...about, sealingKey }, plain);
      const subject = formatSubject({ kind: "piece", node: from, to: "n1" });
      node.receive(signMessage(keys[from], "", subject, piece));
    }
  }

  it("does not blame dealers for a share of its own that is damaged", async () => {
    node = await startNode(dataDir, { present: share(1).with(100, (share(1)[100] ?? 0) ^ 1) });
    const dealing = await deal();
    await send(dealing);
    node.hear(dealing.record);
    const rejected = await first("refreshed-rejected");
    expect(rejected["reason"]).to.match(/current share is damaged/);
    expect(rejected).to.not.have.any.keys("wrong", "missing");
  });

  it("rejects the refresh, and reports its old share as intact, if it miscalculates its new share", async () => {
    node = await startNode(dataDir);
    const dealing = await deal();
    const math = partySchemeOf({
      algorithm: "rsa",
      scheme: String(examples["proposed"]?.body["scheme"]),
    })?.refresh;
    if (math === undefined) throw new TypeError("unreachable");
    replace.value(math, "renew", () => share(2));
    await send(dealing);
    node.hear(dealing.record);
    expect((await first("refreshed-rejected"))["reason"]).to.match(/^this node's share is intact/);
  });

  it("blames a dealer whose sub-share does not match its commitments", async () => {
    node = await startNode(dataDir);
    const dealing = await deal();
    await send(dealing, commitmentsOf, 2);
    node.hear(dealing.record);
    const rejected = await first("refreshed-rejected");
    expect(rejected).to.include({ reason: "received an invalid sub-share from n2" });
    expect(rejected["wrong"]).to.deep.equal([2]);
  });

  it("does not blame a dealer for sub-shares that it dealt before a restart", async () => {
    node = await startNode(dataDir);
    const dealing = await deal();
    await send(dealing, () => ["AQAB"]);
    node.hear(dealing.record);
    await node.idle();
    expect(node.said.map(({ type }) => type)).to.deep.equal(["refresh-ready"]);
    await send(dealing);
    await first("refreshed-accepted");
  });

  it("keeps the shares of dealings that THSM_KEY lacks, whether or not those shares have signed", async () => {
    const proposals = ["a", "b", "c"].map((digit) => digit.repeat(64));
    const store = await KeyStore.open(dataDir);
    for (const one of proposals) {
      await store.save({ key, epoch: 1, party: 1, proposal: one }, share(1));
    }
    const active = await ActiveDealings.open(dataDir);
    await active.add(proposals[0] ?? "");
    await active.addUnused(proposals[1] ?? "");
    node = await startNode(dataDir);
    const files = readdirSync(join(dataDir, "keys")).toSorted();
    expect(files).to.deep.equal([...proposals.map((one) => `${key}-${one}.share`), `${key}.share`]);
  });
});
