/** @module What the answers to elliptic requests prove, and against how many hostile nodes the proof holds. */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import { Blames } from "../../src/audit/checks/blames.js";
import type { FindingFacts } from "../../src/audit/checks/findings.js";
import type { AuditedKey } from "../../src/audit/checks/key-history.js";
import type { Signing } from "../../src/audit/checks/signing-record.js";
import { jobOf, reportSigning } from "../../src/audit/checks/signing-findings.js";
import { BlameBook } from "../../src/client/blame/blame-book.js";
import { weigh } from "../../src/keys/evidence/evidence.js";
import { Ledger } from "../../src/keys/evidence/ledger.js";
import { judge, type SigningAssessment } from "../../src/keys/evidence/recombine.js";
import type { RoundAnswer } from "../../src/keys/evidence/round-messages.js";
import { toBase64url, toHex } from "../../src/base/util/encoding.js";
import { silentLogger } from "../../src/base/log.js";
import { frost } from "../../src/scheme/frost/frost.js";
import type { Dealt, Scheme, Signer, ThresholdKey } from "../../src/scheme/index.js";
import { prss } from "../support/ecdsa.js";
import { carry } from "../../src/streams/wire/carried.js";
import { signMessage, type SignedMessage } from "../../src/streams/wire/envelope.js";
import type { StreamReader } from "../../src/streams/access/read.js";
import { formatReceipt, signRoundMessage } from "../../src/streams/wire/rounds.js";
import { fiveNodes, identityOf, keyId, nodeNames } from "../client/simulated-nodes.js";

const data = Buffer.alloc(32, 7);
const anyHash = (): string => toHex(randomBytes(32));

/** A key of five nodes, three of which sign, and their answers about `data`. */
class Parties {
  readonly key: ThresholdKey;
  readonly encoding: string;
  readonly #message: Uint8Array;
  readonly #signers: Signer[] = [];

  static async deal(scheme: Scheme): Promise<Parties> {
    const dealt = (await scheme.prepare(0, () => undefined))(5, 3);
    const parties = new Parties(scheme, dealt);
    for (const party of [1, 2, 3, 4, 5]) {
      parties.#signers.push(await parties.key.signer(dealt.secretOf(party)));
    }
    return parties;
  }

  private constructor(scheme: Scheme, { record }: Dealt) {
    this.key = scheme.open(record);
    this.encoding = scheme.test.encoding;
    this.#message = this.key.encode({ encoding: this.encoding, data });
  }

  /** With `secondBoot`, the last party hears other words of the first, signed by that process. */
  answer(parties: number[], request = anyHash(), secondBoot?: string): RoundAnswer[] {
    const attempt = { request, parties };
    const speak = (party: number, boot = "a".repeat(22)) => {
      const [opening] = this.#signers[party - 1]?.open?.([this.#message], attempt, 0) ?? [];
      if (opening === undefined) throw new RangeError(`no party ${party}`);
      const [node, words] = [`n${party}`, [toBase64url(opening.word)]];
      const receipt = formatReceipt(
        signRoundMessage(identityOf(node), { node, boot, request, words }),
      );
      return { ...opening, party, receipt };
    };
    const spoken = parties.map((party) => speak(party));
    return spoken.map(({ party, secret }) => {
      const isMisled = secondBoot !== undefined && party === parties.at(-1);
      const view = isMisled ? spoken.with(0, speak(parties[0] ?? 0, secondBoot)) : spoken;
      const round = { secret, words: view.map(({ word }) => word) };
      const shares = this.#signers[party - 1]?.sign([this.#message], attempt, [round], 0) ?? [];
      const heard = view.map(({ receipt }) => receipt);
      return { party, attempt, hash: anyHash(), shares: shares.map(toBase64url), heard };
    });
  }

  /** What the audit makes of a signing. */
  audit(
    answers: readonly RoundAnswer[],
    signature?: string,
  ): { verdict: SigningAssessment; findings: FindingFacts[] } {
    const body = { kind: "sign", encoding: this.encoding, inputs: [toHex(data)] };
    const result = { type: "result", quorum: [1, 2, 3], signatures: [signature] };
    const signing = {
      request: body,
      attempts: [...new Set(answers.map(({ attempt }) => attempt.request))].map((hash) => ({
        hash,
        body,
      })),
      answers: answers.map((one, seq) => ({ ...one, seq, node: `n${one.party}` })),
      ...(signature === undefined ? {} : { closing: { body: result } }),
    } as unknown as Signing;
    const record = { dealing: { threshold: 3, parties: nodeNames } };
    const key = { key: this.key, record } as unknown as AuditedKey;
    const job = jobOf(signing, key, true);
    if (job === undefined) throw new Error("no job");
    const [verdict, findings] = [judge(job), [] as FindingFacts[]];
    const report = (one: FindingFacts): void => void findings.push(one);
    reportSigning(signing, key, verdict, {
      cluster: fiveNodes,
      blames: new Blames(fiveNodes, report),
      report,
    });
    return { verdict, findings };
  }

  signatureOf(answers: readonly RoundAnswer[]): string {
    return this.audit(answers).verdict.unrecorded[0] ?? expect.fail("no signature");
  }
}

/** Flips a bit in one byte of the shares of the `liars`. */
function spoil(
  answers: readonly RoundAnswer[],
  liars: readonly number[],
  at: number,
): RoundAnswer[] {
  const flip = (share: string): string =>
    toBase64url(Buffer.from(share, "base64url").map((byte, i) => (i === at ? byte ^ 1 : byte)));
  return answers.map((one) =>
    liars.includes(one.party) ? { ...one, shares: one.shares.map(flip) } : one,
  );
}

const codesOf = ({ findings }: { findings: readonly FindingFacts[] }): string[] =>
  findings.map(({ code, node = "" }) => `${code} ${node}`.trim());

describe("the audit of ECDSA and Ed25519 signatures", () => {
  for (const scheme of [frost, prss]) {
    it(`finds a recorded ${scheme.algorithm} signature that the stored shares do not make`, async () => {
      const parties = await Parties.deal(scheme);
      const [stored, elsewhere] = [parties.answer([1, 2, 3]), parties.answer([1, 2, 3])];
      expect(codesOf(parties.audit(stored, parties.signatureOf(stored)))).to.deep.equal([]);
      const other = parties.audit(stored, parties.signatureOf(elsewhere));
      expect(codesOf(other)).to.deep.equal(["AUDIT_RESULT_WITHOUT_QUORUM"]);
      expect(other.verdict).to.deep.include({
        recombined: 0,
        surplus: [parties.signatureOf(stored)],
      });
      const mixed = parties.audit(
        [...stored.slice(1), ...elsewhere.slice(0, 1)],
        parties.signatureOf(stored),
      );
      expect(codesOf(mixed)).to.deep.equal(["AUDIT_RESULT_WITHOUT_QUORUM"]);
    });

    it(`recomputes the ${scheme.algorithm} signature of each complete attempt`, async () => {
      const parties = await Parties.deal(scheme);
      const attempts = [parties.answer([1, 2, 3]), parties.answer([1, 2, 3])];
      const signatures = attempts.map((one) => parties.signatureOf(one));
      const { unrecorded, surplus } = parties.audit(attempts.flat()).verdict;
      expect([...unrecorded, ...surplus]).to.deep.equal(signatures);
      expect(codesOf(parties.audit(attempts.flat(), signatures[1]))).to.deep.equal([]);
    });
  }

  it("suspects the nodes of a P-256 attempt with an invalid share, although the next attempt succeeded", async () => {
    const parties = await Parties.deal(prss);
    const [first, second] = [
      spoil(parties.answer([2, 4, 5]), [2], 95),
      parties.answer([1, 2, 3, 4, 5]),
    ];
    const audited = parties.audit([...first, ...second], parties.signatureOf(second));
    expect(codesOf(audited)).to.deep.equal(["AUDIT_SUSPECT_SHARE"]);
    expect(audited.findings[0]?.text).to.contain(
      "at least one of n2, n4, n5 sent an invalid share",
    );
  });

  it("treats a node's two conflicting round messages as proof of misbehaviour, but only as a suspicion if it restarted between them", async () => {
    const parties = await Parties.deal(frost);
    const named = (boot: string): string[] =>
      codesOf(parties.audit(parties.answer([1, 2, 3], anyHash(), boot.repeat(22)))).slice(1);
    expect(named("a")).to.deep.equal(["AUDIT_FALSE_WORDS n1"]);
    expect(named("b")).to.deep.equal(["AUDIT_SUSPECT_SHARE n1"]);
  });
});

describe("two nodes of five that give the same wrong P-256 answer", () => {
  const time = new Date().toISOString();

  /** Messages by which n1 and n2 frame the honest n3. */
  async function frame(): Promise<SignedMessage[]> {
    const parties = await Parties.deal(prss);
    const about = { version: 1, key: keyId, epoch: 0, client: "alice" };
    const scheme = { algorithm: "p256", scheme: "prss" };
    const onKey = (by: string, body: object): SignedMessage =>
      signMessage(identityOf(by), "THSM_KEY", `thsm.v1.key.${keyId}`, body);
    const proposal = onKey("alice", {
      ...about,
      ...scheme,
      type: "proposed",
      token: "zones",
      label: "zsk",
      id: "01",
      public: toBase64url(parties.key.record.numbers["public"] as Uint8Array),
      threshold: 3,
      parties: nodeNames,
      minimum: 5,
      encodings: ["ecdsa"],
      hashes: ["sha256"],
      maxInputs: 64,
      proofs: "on-failure",
      time,
    });
    const accepted = onKey("n3", {
      version: 1,
      type: "accepted",
      key: keyId,
      node: "n3",
      party: 3,
      proposal: proposal.hash,
      time,
      n: 1,
      prev: "0".repeat(64),
    });
    const ids = { session: "A".repeat(22), rid: "A".repeat(22) };
    const request = signMessage(
      identityOf("alice"),
      "THSM_REQ",
      `thsm.v1.req.alice.${ids.session}.0`,
      {
        ...about,
        ...scheme,
        ...ids,
        kind: "sign",
        seq: 1,
        parties: [1, 2, 3],
        encoding: "ecdsa",
        hash: "sha256",
        inputs: [toHex(data)],
        expires: time,
        attempt: 1,
      },
    );
    const answers = spoil(parties.answer([1, 2, 3], request.hash), [1, 2], 31).map(
      ({ party, shares }) => {
        const node = `n${party}`;
        return signMessage(
          identityOf(node),
          "THSM_SHARE",
          `thsm.v1.share.${node}.alice.${ids.session}.0`,
          {
            ...about,
            ...ids,
            kind: "shares",
            node,
            party,
            shares,
            request: request.hash,
            reqSeq: 1,
            time,
            n: 2,
            prev: accepted.hash,
          },
        );
      },
    );
    return [proposal, accepted, request, ...answers];
  }

  it("do not make the honest third signer a culprit, whatever a client claims", async () => {
    const messages = await frame();
    const { text } = weigh(fiveNodes, "n3", messages);
    expect(text).to.match(/unless at least 2 other nodes collude$/);
    for (const verdict of ["culprit", "suspect"]) {
      const head = {
        version: 1,
        type: "misbehaviour",
        client: "alice",
        node: "n3",
        code: "wrong-share",
      };
      const body = { ...head, verdict, text, messages: messages.map(carry), time };
      const blame = signMessage(
        identityOf("alice"),
        "THSM_AUDIT",
        "thsm.v1.audit.blame.alice.n3",
        body,
      );
      const ledger = new Ledger(fiveNodes);
      ledger.apply({ ...blame, seq: 1, time });
      expect(ledger.of("n3")[0]).to.include({ verdict: "suspect", maxHostile: 1 });
    }
  });

  it("make a client treat the honest third signer as a culprit for keys that tolerate one hostile node, but not for keys that tolerate two", async () => {
    const messages = await frame();
    let seq = 0;
    const book = new BlameBook({
      cluster: fiveNodes,
      client: "alice",
      connection: { subscribe: () => ({ unsubscribe() {} }) } as unknown as NatsConnection,
      reader: {} as StreamReader,
      publisher: { publish: () => Promise.resolve({ seq: ++seq } as never) },
      identity: { require: () => identityOf("alice") },
      log: silentLogger,
      onChange: () => undefined,
    });
    const standing = (): boolean[] => [
      book.isCulprit("n3", 1),
      book.isCulprit("n3", 2),
      book.isAvoided("n3"),
    ];
    const charge = { node: "n3", verdict: "suspect", text: "seen", evidence: [] } as const;
    book.charge({ ...charge, code: "wrong-share", maxHostile: 1, messages });
    expect(standing()).to.deep.equal([true, false, false]);
    await book.idle();
    // A weaker word of the same client must not displace the proof.
    book.charge({ ...charge, code: "disputed", messages: [] });
    await book.idle();
    book.close();
    expect(standing()).to.deep.equal([true, false, false]);
  });
});
