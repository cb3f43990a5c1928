/** @module Concurrent calls for different keys, which share requests, through real nodes. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { expect } from "chai";
import type { Mark } from "../../../src/audit/history/positions.js";
import { summariseJournal } from "../../../src/audit/questions/journals.js";
import type { HsmClient, KeyInfo, SigningSession } from "../../../src/client/index.js";
import { Collector, type Answer } from "../../../src/client/signing/collector.js";
import { HsmError } from "../../../src/base/errors.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import { signMessage, type StoredMessage } from "../../../src/streams/wire/envelope.js";
import { readRequests, readShares } from "../../../src/streams/wire/open.js";
import { toBase64url } from "../../../src/base/util/encoding.js";
import { audited } from "../../audit/audited.js";
import type { Streams } from "../../audit/history.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditOf, bodyOf, readHistory, withHistory } from "../../support/history.js";
import { replacements } from "../../support/replace.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";

const inputs = {
  p256: { encoding: "ecdsa" },
  ed25519: { encoding: "eddsa" },
  rsa: { encoding: "pkcs1v15", hash: "sha256" },
} as const;

describe("signing requests that combine calls for several keys", function () {
  this.timeout(180_000);
  const step = procedure();
  const replace = replacements();
  let cluster: TestCluster;
  let client: HsmClient;
  let session: SigningSession;
  /** All need the three nodes, so their calls can share a request. */
  let keys: KeyInfo[];
  let signed = 0;

  const generate = (algorithm: keyof typeof inputs, more: object = {}): Promise<KeyInfo> =>
    client.generateKey({ token: "dns", label: algorithm, algorithm, ...more });

  /** Each key's outcome. The library returns only signatures that it has verified. */
  const signAll = (some: readonly KeyInfo[] = keys, timeoutMs = 25_000): Promise<string[]> =>
    Promise.all(
      some.map(async ({ keyId, algorithm }) => {
        const how = inputs[algorithm as keyof typeof inputs];
        try {
          await session.sign({ keyId, ...how, data: randomBytes(32) }, { timeoutMs });
        } catch (error) {
          return error instanceof HsmError ? error.code : String(error);
        }
        signed++;
        return "signed";
      }),
    );
  const allSigned = (): string[] => keys.map(() => "signed");

  const withParts = async (stream: string): Promise<StoredMessage[]> =>
    (await readHistory(cluster)).filter((one) => one.stream === stream && "parts" in bodyOf(one));

  /** Changes what this process hears in answer to parts. */
  function intercept(change: (answer: Answer) => Answer | undefined): void {
    const original: Collector["expect"] = Reflect.get(Collector.prototype, "expect");
    replace.value(Collector.prototype, "expect", function (this: Collector, request, rid, waiter) {
      const changed = (answer: Answer): void => {
        const heard = answer.body.request === request.hash ? change(answer) : answer;
        if (heard !== undefined) waiter(heard);
      };
      original.call(this, request, rid, request.whole === undefined ? waiter : changed);
    });
  }

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 3, daemon: false });
    client = await cluster.client();
    keys = [];
    const algorithms = ["p256", "p256", "p256", "ed25519", "ed25519", "p256"] as const;
    for (const algorithm of algorithms) keys.push(await generate(algorithm));
    for (const modulusBits of [1024, 1024]) keys.push(await generate("rsa", { modulusBits }));
    session = await client.openSession("dns", "many keys");
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  step("work with every signature scheme, and get one answer from each node", async () => {
    await until("the client knows that all nodes take parts", async () => {
      expect(await signAll()).to.deep.equal(allSigned());
      const requests = (await withParts("THSM_REQ")).map((one) => readRequests(one));
      return new Set(requests.map(([{ body }]) => body.scheme)).size === 3;
    });
    const requests = await withParts("THSM_REQ");
    await until(
      "all answers",
      async () => (await withParts("THSM_SHARE")).length === 3 * requests.length,
    );
    for (const answer of await withParts("THSM_SHARE")) {
      const request = requests.find(({ hash }) => hash === bodyOf(answer)["request"]);
      expect(readShares(answer).map((one) => one.request)).to.deep.equal(
        readRequests(request!).map(({ message }) => message.hash),
      );
    }
  });

  step("fail only the call whose key the nodes refuse", async () => {
    const rate = { signatures: 1, perSeconds: 86_400 };
    const limited = await generate("p256", { policy: { rate } });
    await signAll([limited]);
    await until("an answer has shares beside the refusal", async () => {
      expect(await signAll([...keys, limited])).to.deep.equal([...allSigned(), "ERR_RATE_LIMITED"]);
      return (await withParts("THSM_SHARE"))
        .map((one) => readShares(one))
        .some(
          (parts) =>
            parts.every(({ key, kind }) => (kind === "refusal") === (key === limited.keyId)) &&
            parts.some(({ code }) => code === "ERR_RATE_LIMITED"),
        );
    });
  });

  step("are resent as separate requests for each key if their answer is overdue", async () => {
    let dropped = 0;
    intercept((answer) => (answer.body.node === "n2" && ++dropped ? undefined : answer));
    await until("an answer is lost", async () => {
      expect(await signAll()).to.deep.equal(allSigned());
      return dropped > 0;
    });
  });

  step("leave a clean audit log, also if a node dies meanwhile", async () => {
    const interrupted = signAll();
    await cluster.kill("n3");
    await cluster.startNode("n3");
    await interrupted;
    await until("all keys sign again", async () =>
      (await signAll()).every((one) => one === "signed"),
    );
    await session.close();
    const { codes, summary } = await auditOf(cluster);
    expect(codes).to.deep.equal([]);
    expect(summary.signaturesRecombined).to.equal(summary.signaturesValid).and.be.above(signed);
  });

  step("show each key's part in audit queries", async () => {
    const [request] = await withParts("THSM_REQ");
    const { rid, key } = readRequests(request!).at(-1)!.body;
    const explained = await cluster.thsm("audit", "explain", rid);
    expect(explained.code, explained.text).to.equal(0);
    expect(explained.text).to.include(key).and.include("answered with shares");
    await withHistory(cluster, async ({ cluster: members }) => {
      await cluster.settled();
      const journal = join(cluster.dir, "nodes/n1/data/journal");
      const { uses, faults } = await summariseJournal(journal, members, {});
      const answers = (await readHistory(cluster)).filter(({ subject }) =>
        subject.startsWith("thsm.v1.share.n1."),
      );
      const shares = answers.flatMap((one) => readShares(one)).flatMap((one) => one.shares ?? []);
      expect(faults).to.deep.equal([]);
      expect(uses.reduce((sum, use) => sum + use.inputs, 0)).to.equal(shares.length);
    });
  });

  step(
    "are counted once by the audit if they are stored twice, and are reported as missing if they are removed",
    async () => {
      await cluster.settled();
      const history = await readHistory(cluster);
      const [request] = await withParts("THSM_REQ");
      const codesWith = async (change: (requests: StoredMessage[]) => StoredMessage[]) => {
        const streams = Object.fromEntries(
          ["THSM_KEY", "THSM_REQ", "THSM_SHARE", "THSM_AUDIT"].map((stream) => {
            const messages = history.filter((one) => one.stream === stream);
            return [stream, stream === "THSM_REQ" ? change(messages) : messages];
          }),
        ) as unknown as Streams;
        return await withHistory(cluster, ({ cluster: members }) =>
          audited({ streams, cluster: members }),
        );
      };
      const twice = await codesWith((all) => [...all, { ...request!, seq: all.length + 1 }]);
      expect([twice.codes, twice.summary.repeats]).to.deep.equal([[], 1]);
      const without = await codesWith((all) => all.filter(({ seq }) => seq !== request!.seq));
      const orphans = without.findings.filter(
        ({ code }) => code === "AUDIT_RESULT_WITHOUT_REQUEST",
      );
      expect(orphans.map(({ rid }) => rid)).to.have.members(
        readRequests(request!).map(({ body }) => body.rid),
      );
    },
  );

  step(
    "are audited again if the auditor's bookmark comes from a release that could not read such requests",
    async () => {
      let bookmark: Mark | undefined;
      await auditOf(cluster, { onMark: (mark) => (bookmark = mark) });
      const [known, unknown] = [
        await auditOf(cluster, { bookmark: bookmark! }),
        await auditOf(cluster, { bookmark: { ...bookmark!, knowsParts: false } }),
      ];
      expect(unknown.summary.verifiedBefore).to.be.below(known.summary.verifiedBefore);
    },
  );

  step(
    "yield proof of a wrong signature share for one key, and still get the signatures of the other keys",
    async () => {
      const { keyId } = keys.find(({ algorithm }) => algorithm === "ed25519")!;
      const file = await readIdentityFile(join(cluster.dir, "nodes/n2/identity.json"));
      intercept((answer) => {
        const { node, key, shares: [share = ""] = [] } = answer.body;
        if (node !== "n2" || key !== keyId) return answer;
        const wrong = toBase64url(
          Buffer.from(share, "base64url").map((b, i) => b ^ Number(i === 40)),
        );
        const payload = JSON.parse(
          Buffer.from(answer.message.payload).toString().replace(share, wrong),
        );
        const { stream, subject } = answer.message;
        const message = signMessage(file.openUnprotected(), stream, subject, payload);
        const body = readShares(message).find((part) => part.key === keyId)!;
        return { body, message, hash: message.hash };
      });
      session = await client.openSession("dns", "many keys");
      let outcomes: string[] = [];
      await until("the key's call is part of a request", async () => {
        outcomes = await signAll();
        return outcomes.some((one) => one !== "signed");
      });
      expect(
        keys.filter((_, at) => outcomes[at] !== "signed").map((one) => one.keyId),
      ).to.deep.equal([keyId]);
      await until("the auditor accepts the evidence", async () =>
        (await auditOf(cluster)).findings.some(
          ({ code, node, text }) =>
            code === "AUDIT_NODE_CULPRIT" && node === "n2" && text.includes("(wrong-share: "),
        ),
      );
    },
  );
});
