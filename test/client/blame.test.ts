import { expect } from "chai";
import { createHash, generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { connect, type HsmClient, type KeyInfo } from "../../src/client/index.js";
import { weigh } from "../../src/keys/evidence/evidence.js";
import { messagesOf } from "../../src/keys/evidence/ledger.js";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import {
  Ledger,
  ledgerSubjects,
  readLedger,
  type OpenBlame,
} from "../../src/keys/evidence/ledger.js";
import { verifySignature } from "../../src/client/verify.js";
import type { Logger } from "../../src/base/log.js";
import type { SigningResult } from "../../src/streams/wire/audit-events.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import { readAuditEvent } from "../../src/streams/wire/open.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { formatSubject, streamNames } from "../../src/streams/wire/subjects.js";
import { limitedProposal, rrset } from "../keys/limited-requests.js";
import { auditorName, startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { activeKey, clearNodes, ScriptedNode, spoil, type Behaviour } from "./scripted-node.js";
import { replacements } from "../support/replace.js";
import { waitForSlowNodes } from "../support/patient-clients.js";

const hourMs = 3_600_000;

describe("a misbehaving node among five", function () {
  this.timeout(60_000);
  const replace = replacements();
  /** A client replaces a late node after this time. Unless a test shortens it, a slow machine makes no node late. */
  let responseTimeoutMs: number;
  let cluster: TestCluster;
  let nodes: ScriptedNode[];
  let keyId: string;
  let proven: string;
  let reader: StreamReader;
  /** Results on record that name nodes. */
  const naming: SigningResult[] = [];
  let count = 0;
  const said: string[] = [];
  const keep = (facts: object, event: string): void =>
    void said.push(`${event} ${JSON.stringify(facts)}`);
  const log: Logger = { debug: keep, info: keep, warn: keep, error: keep, child: () => log };

  before(async () => {
    cluster = await startCluster();
    keyId = await activeKey(cluster);
    proven = await activeKey(cluster, "always");
    nodes = await Promise.all([1, 2, 3, 4, 5].map((i) => new ScriptedNode(cluster, i).start()));
    const connection = await cluster.connect("alice");
    reader = new StreamReader(connection);
    (await cluster.connect(auditorName)).subscribe("thsm.v1.audit.client.>", {
      callback: (_, { data }) => {
        const body = JSON.parse(new TextDecoder().decode(data)) as SigningResult;
        if ([body.culprits, body.suspects, body.evidence].some(Boolean)) naming.push(body);
      },
    });
  });
  after(async () => {
    for (const node of nodes) node.stop();
    await cluster.stop();
  });
  beforeEach(async () => {
    responseTimeoutMs = hourMs;
    waitForSlowNodes(replace, () => responseTimeoutMs);
    for (const node of nodes) node.reset();
    said.length = 0;
    await clear();
  });

  const nodeOf = (party: number): ScriptedNode => {
    const node = nodes[party - 1];
    if (node === undefined) throw new RangeError(String(party));
    return node;
  };
  const clear = (): Promise<void> => clearNodes(cluster);

  const open = async (name = "alice"): Promise<HsmClient> =>
    await connect({ configFile: await cluster.clientConfig(name), log });

  async function sign(client: HsmClient, times: number, key = keyId): Promise<void> {
    const session = await client.openSession("zones", "test");
    const [info] = (await client.keys("zones")).filter((one: KeyInfo) => one.keyId === key);
    for (let i = 0; i < times; i++) {
      const preimage = rrset(8, { records: [Buffer.alloc(6000, `${++count} `)] });
      const data = createHash("sha256").update(preimage).digest();
      const input = { keyId: key, encoding: "pkcs1v15", hash: "sha256", data, preimage } as const;
      const signature = await session.sign(input, { timeoutMs: 30_000 });
      expect(info !== undefined && verifySignature(info, input, signature)).to.equal(true);
    }
    await session.close();
  }

  async function standings(node: string): Promise<OpenBlame[]> {
    const ledger = new Ledger(cluster.cluster);
    await readLedger(ledger, ledgerSubjects(cluster.cluster), reader);
    return ledger.of(node);
  }

  /** Lets n3 lie until it is charged, and returns the charge as the stream has it. The result names it, too. */
  async function charged(behaviour: Behaviour, key = keyId, isInResult = true): Promise<OpenBlame> {
    nodeOf(3).behaviour = behaviour;
    naming.length = 0;
    const client = await open();
    try {
      await eventually(
        "the charge",
        async () => {
          await sign(client, 1, key);
          return (await standings("n3"))[0] !== undefined || undefined;
        },
        30_000,
      );
    } finally {
      await client.close();
    }
    for (const honest of ["n1", "n2", "n4", "n5"]) {
      expect(await standings(honest), said.join("\n")).to.deep.equal([]);
    }
    const [standing] = await standings("n3");
    if (standing === undefined) throw new Error("no charge");
    const { verdict, evidence = [] } = standing.body;
    if (isInResult) {
      const isShown = (one: SigningResult): boolean =>
        evidence.every((hash) => one.evidence?.includes(hash));
      const result = await eventually("the result", () => naming.find(isShown));
      expect(result).to.deep.include(
        verdict === "culprit" ? { culprits: ["n3"] } : { suspects: ["n3"] },
      );
      expect(evidence.length).to.be.above(0);
    }
    for (const { culprits = [], suspects = [] } of naming) {
      expect([...culprits, ...suspects]).to.deep.equal(["n3"]);
    }
    return standing;
  }

  const lie: Behaviour = { lie: spoil };

  it("is proven a culprit by the others' share proofs, although it sends none itself", async () => {
    const standing = await charged({
      lie: (shares, request) => {
        if (request.kind === "explain") throw new Error("says nothing");
        return spoil(shares);
      },
    });
    expect(standing.verdict).to.equal("culprit");
    expect(standing.body).to.include({
      node: "n3",
      code: "wrong-share",
      client: "alice",
      party: 3,
    });
    expect(standing.body.text).to.match(/as the share proofs of 3 other nodes show/);
  });

  it("is proven a culprit by its own share proof", async () => {
    const standing = await charged(lie);
    expect(standing.verdict).to.equal("culprit");
    expect(standing.body.code).to.equal("wrong-proof");
  });

  it("is identified as a culprit for a key with signing limits, and every request carries the preimages", async () => {
    const limited = await activeKey(cluster, undefined, undefined, limitedProposal);
    const seen = new Set<string>();
    const observe: Behaviour = {
      lie: (shares, { kind, attempt, preimages }) => {
        seen.add(`${kind}${attempt > 1 ? " again" : ""} ${preimages?.length}`);
        return shares;
      },
    };
    for (const node of nodes) node.behaviour = observe;
    expect((await charged(lie, limited)).verdict).to.equal("culprit");
    expect([...seen]).to.have.members(["sign 1", "sign again 1", "explain 1"]);
  });

  describe("with an imported key, whose primes an attacker may know", () => {
    let imported: string;

    before(async () => {
      const file = join(cluster.dir, "foreign.pem");
      const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 1024 });
      writeFileSync(file, privateKey.export({ type: "pkcs8", format: "pem" }));
      const client = await open();
      const wish = { token: "zones", label: "foreign", file, allowShort: true };
      imported = (await client.importKey(wish)).key.keyId;
      await client.close();
    });

    it("is only a suspect if it sends no share proof, because the others' proofs are not evidence", async () => {
      const standing = await charged(
        {
          lie: (shares, request) => {
            if (request.kind === "explain") throw new Error("says nothing");
            return spoil(shares);
          },
        },
        imported,
      );
      expect(standing.verdict).to.equal("suspect");
      expect(standing.body.code).to.equal("no-explanation");
    });

    it("is still proven a culprit by its own share proof", async () => {
      const standing = await charged(lie, imported);
      expect([standing.verdict, standing.body.code]).to.deep.equal(["culprit", "wrong-proof"]);
    });
  });

  it("is proven a culprit if its share proof comes with a different signature share than it first sent", async () => {
    const standing = await charged({
      lie: (shares, request) => (request.kind === "explain" ? shares : spoil(shares)),
    });
    expect(standing.body.text).to.match(/two different shares/);
  });

  it("is proven a culprit by malformed shares, and by too many shares", async () => {
    const none = await charged({ lie: (shares) => shares.map(() => "AA") });
    expect(none.body).to.include({ verdict: "culprit", code: "wrong-share" });
    await clear();
    const many = await charged({ lie: (shares) => [...shares, ...shares] });
    expect(many.body).to.include({ verdict: "culprit", code: "wrong-terms" });
  });

  it("is proven a culprit by a forked or broken hash chain", async () => {
    const fork = await charged({ forge: (body) => ({ ...body, n: 4_000_000 }) });
    expect(fork.body).to.include({ verdict: "culprit", code: "chain-fork" });
    await clear();
    const broken = await charged({ forge: (body) => ({ ...body, prev: "0".repeat(64) }) });
    expect(broken.body).to.include({ verdict: "culprit", code: "chain-broken" });
  });

  it("is a suspect if its answers do not match the request, or are not stored", async () => {
    responseTimeoutMs = 250;
    const other = await charged({ forge: (body) => ({ ...body, request: "0".repeat(64) }) });
    expect(other).to.include({ verdict: "suspect" });
    expect(other.body.code).to.equal("wrong-answer");
    await clear();
    // One that is stored behind it shows that the node's link is not to blame.
    nodeOf(3).isPastStream = "alternately";
    responseTimeoutMs = hourMs;
    // It turns out when the result is on record.
    const missing = await charged("sign", keyId, false);
    expect(missing.verdict).to.equal("suspect");
    expect(missing.body.code).to.equal("not-stored");
    expect(missing.body.messages).to.have.lengthOf(2);
  });

  it("is a suspect if it is running but does not answer, with the unanswered request as evidence", async () => {
    responseTimeoutMs = 250;
    const stoppedWaiting = Reflect.get(NodeHealth.prototype, "stoppedWaiting");
    // Told at the first time, and not at the third in a row, between which it rests for seconds.
    replace.value(
      NodeHealth.prototype,
      "stoppedWaiting",
      function (this: NodeHealth, node, ...rest) {
        return stoppedWaiting.call(this, node, ...rest) || node === "n3";
      },
    );
    const { verdict, body } = await charged("silent");
    expect({ verdict, code: body.code }).to.deep.equal({ verdict: "suspect", code: "silent" });
    const [request] = messagesOf(body);
    expect(request?.stream).to.equal("THSM_REQ");
    expect([request?.hash]).to.deep.equal(body.evidence);
  });

  // Grace, charge and withdrawal take their seconds.
  it("is no longer a suspect, and is asked again, once it stores the signature shares that it withheld from the audit log", async function () {
    this.timeout(240_000);
    const three = nodeOf(3);
    const client = await open();
    try {
      await eventually(
        "the charge",
        async () => {
          // A client watches a limited number of missing shares, and keeps its suspicion if there are more.
          three.isPastStream = three.withheld.length < 3;
          // A faster client checks only a sample, and reuses the others' subjects. A late share would then cover a newer one.
          await delay(250);
          await sign(client, 1);
          return (await standings("n3"))[0] !== undefined || undefined;
        },
        120_000,
      );
      for (const message of three.withheld) await three.publisher.publish(message);
      const lifted = async (): Promise<true | undefined> =>
        (await standings("n3")).length === 0 || undefined;
      // The pause between two checks grows to 64 s.
      await eventually("the withdrawal", lifted, 90_000);
      three.asked.length = 0;
      await eventually("it is asked again", async () => {
        await sign(client, 3);
        return three.asked.length > 0 || undefined;
      });
    } finally {
      await client.close();
    }
  });

  it("is avoided by every client, also by one that starts later, until an operator clears it", async () => {
    const bob = await open("bob");
    let late: HsmClient | undefined;
    try {
      await sign(bob, 1);
      await charged(lie);
      nodeOf(3).behaviour = "sign";
      await eventually("bob learns of it", async () => {
        nodeOf(3).asked.length = 0;
        await sign(bob, 4);
        return nodeOf(3).asked.length === 0 || undefined;
      });
      late = await open();
      nodeOf(3).asked.length = 0;
      await sign(late, 12);
      expect(nodeOf(3).asked, said.join("\n")).to.deep.equal([]);
      // Late is not dead, as long as they are heard.
      responseTimeoutMs = 100;
      nodeOf(1).behaviour = { delayMs: 300 };
      nodeOf(2).behaviour = { delayMs: 300 };
      await sign(late, 2);
      expect(nodeOf(3).asked, said.join("\n")).to.deep.equal([]);
      // Without it there is no quorum: it is asked, and its right share counts.
      nodeOf(1).behaviour = { refuse: "ERR_INTERNAL" };
      nodeOf(2).behaviour = { refuse: "ERR_INTERNAL" };
      await sign(late, 1);
      expect(nodeOf(3).asked).to.have.lengthOf.at.least(1);
      nodeOf(1).behaviour = "sign";
      nodeOf(2).behaviour = "sign";
      nodeOf(3).asked.length = 0;
      await clear();
      await eventually("it is asked again", async () => {
        if (late !== undefined) await sign(late, 3);
        return nodeOf(3).asked.length > 0 || undefined;
      });
    } finally {
      await late?.close();
      await bob.close();
    }
  });

  it("does not become a culprit through a client's blame without proof", async () => {
    const { body } = await charged(lie);
    await clear();
    const connection = await cluster.connect("bob");
    const publisher = new Publisher(connection, new StreamReader(connection), "bob");
    const say = async (node: string, more: object): Promise<void> => {
      const subject = formatSubject({ kind: "blame", client: "bob", node });
      const time = new Date().toISOString();
      const event = Object.assign({}, body, { client: "bob", node, time }, more);
      await publisher.publish(signMessage(cluster.key("bob"), streamNames.audit, subject, event));
    };
    // The evidence against n3 proves nothing against n4, none at all against n5.
    await say("n4", {});
    await say("n5", { messages: undefined });
    publisher.close();
    const alice = await open();
    // Both are asked again; when is a matter of who was quick.
    while (nodeOf(4).asked.length * nodeOf(5).asked.length === 0) await sign(alice, 5);
    await alice.close();
    expect((await standings("n4"))[0]?.verdict).to.equal("suspect");
  });

  it("is still proven a culprit although a client floods the other clients with false evidence", async () => {
    const { body } = await charged(lie);
    let nowMs = 0;
    const ledger = new Ledger(cluster.cluster, () => nowMs);
    let seq = 0;
    const say = (messages: object[] | undefined, isOurs = false): void => {
      const subject = formatSubject({ kind: "blame", client: "bob", node: "n3" });
      const event = Object.assign({}, body, { client: "bob", messages });
      const message = signMessage(cluster.key("bob"), streamNames.audit, subject, event);
      ledger.apply({ ...message, seq: ++seq, time: "" }, isOurs);
    };
    const verdict = (): string => `${ledger.of("n3")[0]?.verdict} ${ledger.of("n3")[0]?.seq}`;
    const right = [...(body.messages ?? [])];
    say(right.slice(1));
    expect(verdict()).to.equal("suspect 1");
    nowMs = 59_999;
    say(right);
    expect(verdict()).to.equal("suspect 1");
    nowMs = 60_000;
    say(right.slice(1));
    expect(verdict()).to.equal("suspect 3");
    nowMs = 179_999;
    say(right);
    expect(verdict()).to.equal("suspect 3");
    nowMs = 180_000;
    say(right);
    expect(verdict()).to.equal("culprit 5");
    // Nor with one that does prove something, shown again and again; its own is known at once.
    say(right);
    expect(verdict()).to.equal("culprit 5");
    say(right, true);
    expect(verdict()).to.equal("culprit 7");
    nowMs += 60_000;
    say(right);
    expect(verdict()).to.equal("culprit 8");
  });

  it("stays a culprit if NATS replays an older message that cleared the node or withdrew a report", async () => {
    const { body } = await charged(lie);
    const at = (ms: number): string => new Date(Date.parse(body.time) + ms).toISOString();
    const cleared = (ms: number): SignedMessage => {
      const subject = formatSubject({ kind: "clear", operator: "op", node: "n3" });
      const event = { version: 1, type: "node-cleared", operator: "op", node: "n3", time: at(ms) };
      return signMessage(cluster.key("op"), streamNames.audit, subject, event);
    };
    const blamed = (ms: number, more: object = {}): SignedMessage => {
      const subject = formatSubject({ kind: "blame", client: "alice", node: "n3" });
      const event = Object.assign({}, body, more, { time: at(ms) });
      return signMessage(cluster.key("alice"), streamNames.audit, subject, event);
    };
    const verdictAfter = (...messages: SignedMessage[]): string | undefined => {
      const ledger = new Ledger(cluster.cluster);
      for (const [i, one] of messages.entries()) ledger.apply({ ...one, seq: i + 1, time: "" });
      return ledger.of("n3")[0]?.verdict;
    };
    const withdrawn = blamed(-2000, { verdict: "withdrawn", messages: undefined });
    expect(verdictAfter(blamed(0), cleared(1000))).to.equal(undefined);
    expect(verdictAfter(blamed(0), cleared(-1000))).to.equal("culprit");
    expect(verdictAfter(withdrawn, blamed(0), withdrawn)).to.equal("culprit");
    // Nor does it take the place of the newer one; one whose date was wrong does no harm to the next.
    expect(verdictAfter(blamed(0), cleared(1000), cleared(-1000))).to.equal(undefined);
    expect(verdictAfter(cleared(9000), blamed(0), cleared(1000))).to.equal(undefined);
  });

  it("is not made a culprit by evidence that is altered, truncated or about another key", async () => {
    const { body } = await charged(lie);
    const messages = messagesOf(body);
    const { guilt, key, text } = weigh(cluster.cluster, "n3", messages);
    expect({ guilt, key }, text).to.deep.equal({ guilt: "wrong-proof", key: keyId });
    for (const [index, message] of messages.entries()) {
      const payload = Buffer.from(message.payload);
      payload[payload.length - 3] = (payload.at(-3) ?? 0) ^ 1;
      const altered = messages.with(index, { ...message, payload });
      expect(weigh(cluster.cluster, "n3", altered).guilt, String(index)).to.equal(undefined);
    }
    for (const stream of ["THSM_KEY", "THSM_REQ"]) {
      const cut = messages.filter((one) => one.stream !== stream);
      expect(weigh(cluster.cluster, "n3", cut).guilt, stream).to.equal(undefined);
    }
    expect(weigh(cluster.cluster, "n1", messages).guilt).to.equal(undefined);
    expect(weigh(cluster.cluster, "n3", []).guilt).to.equal(undefined);
  });

  describe("with a key whose policy always requires share proofs", () => {
    beforeEach(() => {
      for (const node of nodes) node.proves = true;
    });

    it("is not reported while it sends valid shares and proofs, and signing succeeds", async () => {
      const client = await open();
      await sign(client, 3, proven);
      await client.close();
      expect(said.join()).to.not.match(/culprit|suspect/);
    });

    it("is a culprit if it sends a valid share without its proof, or with an invalid proof", async () => {
      nodeOf(3).proves = false;
      const bare = await charged("sign", proven);
      expect(bare.body).to.include({ verdict: "culprit", code: "wrong-proof" });
      await clear();
      nodeOf(3).proves = true;
      const wrong = await charged(
        { forge: (body) => ({ ...body, proofs: spoil((body as { proofs: string[] }).proofs) }) },
        proven,
      );
      expect(wrong.body).to.include({ verdict: "culprit", code: "wrong-proof" });
      expect(wrong.body.text).to.match(/with an invalid share proof for input/);
    });
  });

  it("cannot be blamed by a misbehaviour report on a node's own subject, or on the subject for reports about another node", () => {
    const event = { version: 1, type: "misbehaviour", client: "alice", node: "n3", code: "silent" };
    const time = new Date().toISOString();
    const body = { ...event, verdict: "suspect", text: "", time };
    for (const subject of [
      { kind: "node-audit", node: "n3" },
      { kind: "blame", client: "alice", node: "n2" },
    ] as const) {
      const message = signMessage(cluster.key("alice"), "THSM_AUDIT", formatSubject(subject), body);
      expect(() => readAuditEvent(message)).to.throw();
    }
  });
});
