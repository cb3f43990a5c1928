import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import * as fc from "fast-check";
import { headers } from "nats";
import { HsmError } from "../../src/base/errors.js";
import { Cluster } from "../../src/identity/cluster.js";
import { toBase64url } from "../../src/base/util/encoding.js";
import { IdentityKey } from "../../src/identity/identity-key.js";
import {
  assembleMessage,
  signMessage,
  verifyMessage,
  type SignedMessage,
} from "../../src/streams/wire/envelope.js";
import {
  readAuditEvent,
  readHeartbeat,
  readKeyEvent,
  readObjectEvent,
  readRequest,
  readShare,
  verifySender,
} from "../../src/streams/wire/open.js";
import { readRoundMessage } from "../../src/streams/wire/rounds.js";
import {
  answeredSubject,
  answerSubject,
  formatSubject,
  parseSubject,
  type Subject,
} from "../../src/streams/wire/subjects.js";
import { parseJson } from "../../src/base/validation/validate.js";
import { failure } from "../support/errors.js";
import { signatureOf } from "../../src/streams/connection/headers.js";
import { readEncryptedShare } from "../../src/streams/wire/share-message.js";
import { examples, type Example } from "./examples.js";
import { isSlow } from "../support/slow.js";

const numRuns = isSlow ? 500 : 20;
const vectors = new URL("../../../test/vectors/messages/", import.meta.url);

function read(message: SignedMessage): unknown {
  switch (parseSubject(message.subject).kind) {
    case "request":
      return readRequest(message);
    case "share":
      return readShare(message);
    case "key":
      return readKeyEvent(message);
    case "object":
      return readObjectEvent(message);
    case "deal":
      return readEncryptedShare("dealt", message);
    case "piece":
      return readEncryptedShare("sub-share", message);
    case "beat":
      return readHeartbeat(message);
    case "client-audit":
    case "node-audit":
    case "node-checkpoint":
    case "operator-audit":
    case "blame":
    case "clear":
      return readAuditEvent(message);
    case "words":
    case "round":
      return readRoundMessage(message.payload, message.signature);
  }
}
const raw = (subject: string, text: string | Uint8Array): SignedMessage => ({
  stream: "THSM_KEY",
  subject,
  payload: Buffer.from(text),
  signature: "",
  hash: "",
});
const readBody = ({ subject }: Example, body: object): unknown =>
  read(raw(subject, JSON.stringify(body)));

const overUsualLimit = Array.from({ length: 65 }, () => "AQAB");
/** Whatever is put in the place of a field that is a number, a text, a list … */
const hostile: readonly unknown[] = [
  null,
  true,
  {},
  [],
  [[]],
  "",
  " ",
  "\n",
  "../..",
  "x".repeat(70_000),
  -1,
  1.5,
  1e300,
  [null],
  [{}],
  ["A B"],
  overUsualLimit,
  Array.from({ length: 257 }, () => "AQAB"),
  { length: 1 },
  { length: { toString: 1 } },
  { toString: 1 },
  [{ length: { toString: 1 }, toString: 1 }],
  "9999-99-99T99:99:99.999Z",
  "2026-02-30T00:00:00.000Z",
];
/** Texts for people, where anything short goes. */
const free = new Set(["label", "reason", "application", "text", "note"]);
const attributes = ["subject", "issuer", "serialNumber", "application", "objectId"];
const absent: Readonly<Record<string, readonly string[]>> = {
  "node-report": ["grants", "lag"],
  "proposed-limits": ["limits"],
  "request-preimages": ["preimages"],
  beat: ["software", "signed"],
  misbehaviour: ["party", "key", "rid", "messages"],
  relabelled: ["label", "id"],
  "redeal-proposed": ["lost"],
  "redeal-wished": ["lost", "restores"],
  "erasure-scheduled": ["seconds"],
  redealt: ["expires"],
  refreshed: ["expires", "verificationRoot"],
  "refreshed-rejected": ["missing", "wrong"],
  "joint-proposed": ["redeal"],
  "joint-ready": ["commitmentHash", "proof"],
  "joint-refused": ["blames"],
  "joint-accepted": ["envelope"],
  "public-relabelled": ["label", "id"],
  "object-stored": attributes,
  "object-described": [
    "url",
    "subjectKeyHash",
    "issuerKeyHash",
    "keyHashMechanism",
    "publicKeyInfo",
    "category",
    "javaDomain",
    "startDate",
    "endDate",
  ],
  "object-relabelled": ["label", "id"],
};
const empty: Readonly<Record<string, readonly string[]>> = {
  "object-stored": ["id", "value", ...attributes],
  "object-relabelled": ["id"],
};

describe("the cluster's protocol messages", () => {
  for (const [name, example] of Object.entries(examples)) {
    describe(name, () => {
      it("is parsed as in its test vector", () => {
        const file = new URL(`${name}.json`, vectors);
        if (process.env["UPDATE_VECTORS"] === "1") {
          mkdirSync(vectors, { recursive: true });
          writeFileSync(file, `${JSON.stringify(example, null, 2)}\n`);
        }
        const recorded = JSON.parse(readFileSync(file, "utf8")) as Example;
        expect(recorded).to.deep.equal(example);
        expect({ ...(readBody(recorded, recorded.body) as object) }).to.deep.include(recorded.body);
      });

      it("is refused if any field has the wrong type, is missing or is added", async () => {
        const refused = (body: object): Promise<HsmError> =>
          failure(() => readBody(example, body), "ERR_INVALID_MESSAGE");
        const blame = ["culprits", "suspects", "evidence"];
        const optional = ["salts", "hash", "of", "proofs", "code", ...blame];
        for (const field of Object.keys(example.body)) {
          const { [field]: _, ...rest } = example.body;
          const mayLack =
            absent[name]?.includes(field) === true ||
            [...optional, "reason", "maxInputs", "version", "type"].includes(field);
          if (!mayLack) await refused(rest);
          for (const value of hostile) {
            if (free.has(field) && typeof value === "string" && value.length < 200) continue;
            if (value === overUsualLimit && ["shares", "signatures"].includes(field)) continue;
            if (value === "" && empty[name]?.includes(field) === true) continue;
            const mayBeEmpty =
              ["members", "unrecorded", "holds"].includes(field) ||
              (name === "node-report" && ["unusable", "grants", "findings"].includes(field));
            if (
              field === "subsetKeys" &&
              Array.isArray(value) &&
              value.every((one) => one === "AQAB")
            )
              continue;
            if (mayBeEmpty && JSON.stringify(value) === "[]") continue;
            await refused({ ...example.body, [field]: value });
          }
        }
        // In such a record, an added field becomes an unmet requirement (test/node/requirements.test.ts).
        if (name === "proposed-limits") return;
        if (name === "node-report")
          return void expect(readBody(example, { ...example.body, later: 1 })).to.deep.equal(
            readBody(example, example.body),
          );
        for (const field of ["extra", "hasOwnProperty", "constructor"]) {
          await refused({ ...example.body, [field]: 1 });
        }
        const text = JSON.stringify(example.body).replace("{", `{"__proto__":{"a":1},`);
        await failure(() => read(raw(example.subject, text)), "ERR_INVALID_MESSAGE");
      });

      it("is refused on a subject that contradicts its body", async () => {
        const tokens = example.subject.split(".");
        for (let i = 3; i < tokens.length; i++) {
          if (["client", "node"].includes(tokens[i] ?? "")) continue;
          const subject = tokens.with(i, "other").join(".");
          await failure(
            () => readBody({ ...example, subject }, example.body),
            "ERR_INVALID_MESSAGE",
          );
        }
      });
    });
  }

  it("are strict UTF-8 and JSON objects, or refused", () => {
    for (const bytes of [
      Uint8Array.of(0xff),
      Buffer.from('{"a":"\xc3"}', "latin1"),
      Buffer.from("\ufeff{}"),
      Buffer.from("{"),
      Buffer.from(""),
      Buffer.from("[".repeat(100_000)),
    ]) {
      expect(() => parseJson(bytes))
        .to.throw(HsmError)
        .with.property("code", "ERR_INVALID_MESSAGE");
    }
  });

  it("with arbitrary content make the parser throw only HsmError", async () => {
    const subjects = Object.values(examples).map(({ subject }) => subject);
    await fc.assert(
      fc.property(fc.constantFrom(...subjects), fc.json(), (subject, text) => {
        try {
          read(raw(subject, text));
        } catch (error) {
          expect(error).to.be.instanceOf(HsmError);
        }
      }),
      { numRuns: 10 * numRuns },
    );
  });

  it("of a later version's type are skipped", () => {
    const { subject } = examples["ready"] ?? { subject: "" };
    expect(read(raw(subject, '{"type":"reshared"}'))).to.equal(undefined);
  });

  it("about keys of a later version's scheme are read without their unknown fields", async () => {
    const later = { algorithm: "p256", scheme: "prss-1" };
    for (const name of ["proposed", "request"]) {
      const example = examples[name] ?? { subject: "", body: {} };
      const numbers = { modulus: undefined, verificationKeys: undefined };
      const frame = name === "request" ? later : { ...later, ...numbers };
      const body = { ...example.body, ...frame, preparation: ["AQAB"] };
      expect(readBody(example, body)).to.deep.include(later);
      await failure(() => readBody(example, { ...body, key: "none" }), "ERR_INVALID_MESSAGE");
    }
  });
});

describe("NATS subjects", () => {
  const token = fc.stringMatching(/^[A-Za-z0-9_-]{1,64}$/);
  const rid = fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => toBase64url(bytes));
  const own = fc.record({ client: token, session: token, rid });
  const shared = fc.record({ client: token, session: token, seat: fc.nat(999_999) });
  const requests = fc.oneof(own, shared).map((spot) => ({ kind: "request" as const, ...spot }));
  const subjects: fc.Arbitrary<Subject> = fc.oneof(
    requests,
    fc.tuple(requests, token).map(([spot, node]) => ({ ...spot, kind: "share" as const, node })),
    fc.record({ kind: fc.constant("client-audit" as const), client: token, session: token }),
    fc.record({ kind: fc.constant("node-audit" as const), node: token }),
    fc.record({ kind: fc.constant("node-checkpoint" as const), node: token }),
    fc.record({ kind: fc.constant("operator-audit" as const), operator: token }),
    fc.record({ kind: fc.constant("key" as const), key: token }),
    fc.record({ kind: fc.constant("deal" as const), node: token, key: token }),
    fc.record({ kind: fc.constant("beat" as const), node: token }),
  );

  it("round-trip through formatting and parsing", async () => {
    await fc.assert(
      fc.property(subjects, (subject) => {
        expect({ ...parseSubject(formatSubject(subject)) }).to.deep.equal({ ...subject });
      }),
      { numRuns },
    );
  });

  it("of the nodes' answers identify the request that they answer", async () => {
    await fc.assert(
      fc.property(requests, token, (request, node) => {
        const answer = formatSubject({ ...request, kind: "share", node });
        expect(answerSubject(formatSubject(request), node)).to.equal(answer);
        expect(answeredSubject(answer)).to.equal(formatSubject(request));
      }),
      { numRuns },
    );
  });

  it("of no known form are refused", async () => {
    for (const text of [
      "",
      "thsm.v1",
      "thsm.v1.req",
      "thsm.v2.key.a",
      "thsm.v1.key.",
      "thsm.v1.key.*",
      "thsm.v1.key.>",
      "thsm.v1.key.a b",
      "thsm.v1.key.a\0",
      "thsm.v1.key.a\n",
      "thsm.v1.key.a.b",
      "thsm.v1.key.ä",
      `thsm.v1.key.${"a".repeat(65)}`,
      "thsm.v1.audit.nobody.x",
      "thsm.v1.stored.key.a",
    ]) {
      await failure(() => parseSubject(text), "ERR_INVALID_MESSAGE");
    }
  });
});

describe("a signed protocol message", () => {
  const keys = ["alice", "n1"].map((_, i) => new IdentityKey(new Uint8Array(32).fill(i + 1)));
  const entry = (name: string, i: number): object => ({
    name,
    identity: keys[i]?.publicKey.text,
    login: `U${"A".repeat(54)}${"AB"[i]}`,
  });
  const { publicKey } = new IdentityKey(new Uint8Array(32).fill(9));
  const other = { name: "n2", identity: publicKey.text, login: `U${"B".repeat(55)}` };
  const cluster = new Cluster(
    {
      version: 1,
      name: "c",
      servers: ["nats://127.0.0.1:4222"],
      node: [entry("n1", 1), other],
      client: [entry("alice", 0)],
      token: [{ name: "zones", clients: ["alice"] }],
    },
    "/",
  );
  const [alice = new IdentityKey(new Uint8Array(32)), n1 = alice] = keys;
  const message = signMessage(alice, "THSM_REQ", "thsm.v1.req.alice.s.r", { a: 1 });

  it("names its signer", () => {
    expect(verifyMessage(cluster, message).name).to.equal("alice");
    const { stream, subject, payload, signature } = message;
    expect(assembleMessage(stream, subject, payload, signature)).to.deep.equal(message);
  });

  it("fails verification if any byte changes", () => {
    const broken = (changed: Partial<SignedMessage>): void => {
      const { stream, subject, payload, signature } = { ...message, ...changed };
      expect(() =>
        verifyMessage(cluster, assembleMessage(stream, subject, payload, signature)),
      ).to.throw(HsmError);
    };
    for (const field of ["subject", "signature"] as const) {
      for (let i = 0; i < message[field].length; i++) {
        const bytes = Buffer.from(message[field]);
        bytes[i] = (bytes[i] ?? 0) ^ 1;
        broken({ [field]: bytes.toString() });
      }
    }
    for (let i = 0; i < message.payload.length; i++) {
      const payload = Buffer.from(message.payload);
      payload[i] = (payload[i] ?? 0) ^ 1;
      broken({ payload });
    }
    for (const stream of ["", "THSM_KEY", "THSM_SHARE", "THSM_AUDIT", "THSM_DEAL"] as const) {
      broken({ stream });
    }
  });

  it("is refused unless it is signed by the sender that the body names, in that role", async () => {
    const body = { client: "alice", node: "n1" };
    expect(verifySender(cluster, message, body, "client").name).to.equal("alice");
    const check = (role: "client" | "node", says: object) => () =>
      verifySender(cluster, message, says, role);
    await failure(check("client", { client: "bob" }), "ERR_UNKNOWN_SENDER");
    await failure(check("node", body), "ERR_UNKNOWN_SENDER");
    const nobody = new IdentityKey(new Uint8Array(32).fill(7));
    const foreign = signMessage(nobody, "THSM_REQ", message.subject, {});
    await failure(() => verifyMessage(cluster, foreign), "ERR_UNKNOWN_SENDER");
    const { signature } = signMessage(n1, "THSM_REQ", message.subject, { a: 1 });
    const swapped = signature.replace(n1.publicKey.keyId, alice.publicKey.keyId);
    const forged = { ...message, signature: swapped };
    await failure(() => verifyMessage(cluster, forged), "ERR_INVALID_SIGNATURE");
  });

  it("has exactly one signature header", async () => {
    const h = headers();
    await failure(() => signatureOf(h), "ERR_INVALID_SIGNATURE");
    await failure(() => signatureOf(undefined), "ERR_INVALID_SIGNATURE");
    h.append("Thsm-Sig", message.signature);
    expect(signatureOf(h)).to.equal(message.signature);
    h.append("Thsm-Sig", message.signature);
    await failure(() => signatureOf(h), "ERR_INVALID_SIGNATURE");
  });
});
