/** @module Real nodes enforce a key's limits on what it signs, and on how often. */
import { createHash, verify } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import {
  connect,
  publicKeyObject,
  type HsmClient,
  type KeyInfo,
  type SignInput,
  type SigningSession,
} from "../../../src/client/index.js";
import { readRequest } from "../../../src/streams/wire/open.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import { allRequests, streamNames } from "../../../src/streams/wire/subjects.js";
import { Publisher } from "../../../src/streams/access/publish.js";
import {
  day,
  dnssecAlgorithms,
  forbiddenRequests,
  rrset,
  zone,
  type Algorithm,
} from "../../keys/limited-requests.js";
import type { FakeClient } from "../../node/fake-client.js";
import { nodeNames, startManagedHarness, startServing, type Harness } from "../../node/harness.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { fixture, procedure } from "../../support/steps.js";
import { runThsm } from "../../support/commands.js";
import { replacements } from "../../support/replace.js";

const names = { token: "zones", label: "limited" };
const policy = { zone, exceptTypes: ["CDS", "CDNSKEY"], maxValidity: day };

function inputOf({ keyId }: KeyInfo, number: Algorithm, preimage: Buffer): SignInput {
  const { encoding, hash } = dnssecAlgorithms[number];
  if (hash === undefined) return { keyId, encoding, data: preimage };
  return { keyId, encoding, hash, data: createHash(hash).update(preimage).digest(), preimage };
}

describe("signing limits on a cluster", function () {
  this.timeout(180_000);
  let harness: Harness;
  let client: HsmClient;
  let session: SigningSession;
  /** Skips the checks of the library. */
  let direct: FakeClient;
  let auditor: StreamReader;

  before(async () => {
    harness = await startManagedHarness();
    await Promise.all(
      nodeNames.map(async (name) =>
        startServing(await harness.configure(name, "destroyDelayDays = 7")),
      ),
    );
    client = await connect({ configFile: await harness.clientConfig("alice") });
    session = await client.openSession("zones", "test");
    direct = await harness.client("alice");
    auditor = new StreamReader(await harness.connect("aud"));
  });
  after(async () => {
    await client.close();
    await harness.stop();
  });

  async function signs(key: KeyInfo, number: Algorithm, data: Buffer): Promise<void> {
    const signature = await session.sign(inputOf(key, number, data), { timeoutMs: 60_000 });
    const how = { key: publicKeyObject(key), dsaEncoding: "ieee-p1363" } as const;
    expect(verify(dnssecAlgorithms[number].hash, data, how, signature)).to.equal(true);
  }

  async function lastRequest(): Promise<SignRequest> {
    const seq = await auditor.lastSeq(streamNames.requests, allRequests);
    const entry = await auditor.at(streamNames.requests, seq);
    if (entry === undefined || !("message" in entry)) throw new Error("no request is stored");
    return readRequest(entry.message);
  }

  async function expectRefusals(key: KeyInfo, number: Algorithm): Promise<void> {
    await signs(key, number, rrset(number));
    const { scheme, epoch, dealing, hash } = await lastRequest();
    for (const [reason, fields] of forbiddenRequests(number, Date.now())) {
      const request = direct.request(key.keyId, {
        scheme,
        epoch,
        dealing,
        hash,
        ...fields,
      } as object);
      await direct.send(request);
      for (const node of nodeNames) {
        const { share } = await eventually("an answer", () => direct.answerOf(node, request));
        expect(share).to.include({ kind: "refusal", code: "ERR_REFUSED_BY_POLICY" });
        expect(share.reason).to.contain(reason);
      }
    }
  }

  for (const number of [8, 10, 13, 14, 15] as const) {
    describe(`with algorithm ${number}`, () => {
      const { algorithm } = dnssecAlgorithms[number];
      const limitedKey = fixture(() =>
        client.generateKey({
          ...names,
          algorithm,
          ...(algorithm === "rsa" ? { modulusBits: 1024 } : {}),
          policy: number === 10 ? { ...policy, hashes: ["sha512"] } : policy,
        }),
      );

      it("every node refuses a bare digest, a wrong preimage, zone or record type, and an expiration that is too late or wraps around", async () => {
        const key = await limitedKey();
        expect(key.policy).to.deep.include({ ...policy, dnssecAlgorithm: number });
        await expectRefusals(key, number);
        if (number !== 8 && number !== 15) return;
        const [refreshed] = await client.refreshKeys({ keyIds: [key.keyId] });
        expect(refreshed, refreshed?.failure).to.include({ epoch: 1 });
        await expectRefusals(key, number);
      });

      it("among concurrent calls, RRsets up to the maximum size are signed, and only a forbidden and an oversized RRset fail", async () => {
        const key = await limitedKey();
        const room = 65_536 - rrset(number, { records: [Buffer.of()] }).length;
        const sign = (bytes: number): Promise<void> =>
          signs(key, number, rrset(number, { records: [Buffer.alloc(bytes)] }));
        await Promise.all([
          failure(() => signs(key, number, rrset(number, { type: 59 })), "ERR_REFUSED_BY_POLICY"),
          failure(() => sign(room + 1), "ERR_INVALID_ARGUMENT"),
          ...[1, 2, 3, room, room, 40_000, 40_000, 4].map(sign),
        ]);
      });
    });
  }

  it("the client sends no preimage for a key without signing limits", async () => {
    await signs(await client.generateKey({ ...names, modulusBits: 1024 }), 8, rrset(8));
    expect(await lastRequest()).to.include({ kind: "sign", preimages: undefined });
  });

  it("a locked key refuses a bare digest in the client, and a request with the preimage is sent but also refused", async () => {
    const key = await client.generateKey({ ...names, algorithm: "p256", locked: true });
    expect(key).to.include({ needsPreimage: true, isUndestroyable: true });
    const data = rrset(13);
    const { preimage: _, ...digest } = inputOf(key, 13, data);
    const error = await failure(() => session.sign(digest), "ERR_REFUSED_BY_POLICY");
    expect(error.message).to.contain("pass it as preimage");
    await failure(() => signs(key, 13, data), "ERR_REFUSED_BY_POLICY");
    expect((await lastRequest()).preimages).to.deep.equal([data.toString("hex")]);
  });

  describe("the nodes' limit on a key's signing rate", () => {
    const replace = replacements();
    let eve: HsmClient;
    let keyId: string;

    before(async () => {
      eve = await connect({ configFile: await harness.clientConfig("eve", "threshold = 3") });
    });
    after(() => eve.close());

    const buckets = (): Promise<string[]> => readdir(join(harness.dataDir("n1"), "rates"));
    const untilShares = (count: number): Promise<unknown> =>
      eventually(
        `${count} shares`,
        async () => (await harness.keyFiles("n1", keyId)).length === count,
      );

    const step = procedure();

    step("still applies after the key is destroyed during a refresh and then revived", async () => {
      const rate = { signatures: 1, perSeconds: 30 * 86_400 };
      const terms = { token: "other", label: "k", algorithm: "ed25519" } as const;
      const key = await eve.generateKey({ ...terms, policy: { rate } });
      // Otherwise the client might not ask n1, whose bucket the test reads.
      expect(key.threshold).to.equal(nodeNames.length);
      ({ keyId } = key);
      const own = await eve.openSession("other", "test");
      const sign = (): Promise<string> =>
        own.sign({ keyId, encoding: "eddsa", data: Buffer.of(1) }).then(() => "signed", String);
      expect(await sign()).to.equal("signed");

      // The refresh stays open while its activation is held back.
      let release: (() => void) | undefined;
      const publish: Publisher["publish"] = Reflect.get(Publisher.prototype, "publish");
      replace.value(
        Publisher.prototype,
        "publish",
        async function (this: Publisher, message, limits) {
          if (release === undefined && Buffer.from(message.payload).includes('"joint-activated"'))
            await new Promise<void>((resolve) => (release = resolve));
          return await publish.call(this, message, limits);
        },
      );
      const refreshing = eve.refreshKeys({ keyIds: [keyId] });
      await eventually("the activation", () => release);
      await untilShares(2);
      await eve.destroyKey(keyId, { waitMs: 0 });
      await untilShares(1);
      release?.();
      await refreshing;
      await eve.keepKey(keyId);
      expect(await buckets()).to.have.length(1);
      expect(await sign()).to.include("rate limit");
    });

    step("is forgotten when a node erases its last share of the key", async () => {
      await eve.destroyKey(keyId);
      const erase = ["--config", join(harness.dir, "n1.toml"), "node", "erase", keyId, "--yes"];
      await eventually("the erasure", async () => {
        await runThsm(erase);
        return (await buckets()).length === 0;
      });
    });
  });
});
