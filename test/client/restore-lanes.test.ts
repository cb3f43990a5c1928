/** @module The steps that precede the dealings of a redeal or restore overlap too. The tests count them, and do not time them. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { RedealRun } from "../../src/client/redeal/run.js";
import { Exchange } from "../../src/client/restore/exchange.js";
import { custodianApprovalBytes } from "../../src/identity/custodian.js";
import { HistoryBuilder } from "../audit/history.js";
import { replacements } from "../support/replace.js";

/** Consecutive ids are in consecutive lanes. */
const keyIds = Array.from({ length: 8 }, (_, i) => `0${i}`.repeat(16));
const { signal } = new AbortController();

/** A step that takes one turn of the event loop. `most` of its calls have overlapped. */
function stepWith<T>(result: T): { most: number; readonly run: () => Promise<T> } {
  let running = 0;
  const step = {
    most: 0,
    async run(): Promise<T> {
      step.most = Math.max(step.most, ++running);
      await turn();
      running -= 1;
      return result;
    },
  };
  return step;
}

describe("a redeal or restore of many keys", () => {
  const replace = replacements();
  const history = new HistoryBuilder();
  const identity = history.identity(history.cluster.partyNames[0]!);

  it("prepares and publishes four requests at once, and asks for them in order", async () => {
    const [listen, publish] = [stepWith("A".repeat(43)), stepWith(undefined)];
    const { cluster } = history;
    const bus = {
      identity: { require: () => identity },
      reader: { state: () => Promise.resolve(undefined) },
      cluster,
      publisher: { publish: publish.run },
      keys: { catchUp: () => Promise.resolve(), record: () => undefined },
    };
    const run = new RedealRun({ bus, cluster, client: "c1" } as never, { reason: "test" }, signal);
    replace.value(run.relays, "of", () => ({ listen: listen.run }) as never);
    const terms = { nodes: cluster.partyNames, threshold: 2, lost: [], approvers: [], needed: 2 };
    const dealing = { hash: "0".repeat(64) };
    const asked: string[] = [];
    await run.execute(
      keyIds.map((keyId) => ({ ...terms, record: { keyId, dealing } }) as never),
      () => ({
        ask: async (requests) => void asked.push(...requests.map(({ record }) => record.keyId)),
        reasonNotReady: () => undefined,
        complete: () => Promise.resolve(undefined),
        close: () => undefined,
      }),
    );
    expect([listen.most, publish.most, asked]).to.deep.equal([4, 4, keyIds]);
  });

  it("publishes a rehearsal's request only once it is answered, and again after an outage", async () => {
    const { cluster } = history;
    const steps: string[] = [];
    const publish = async (): Promise<void> => {
      if (steps.push("publish") === 3) throw new HsmError("ERR_BROKER_UNREACHABLE", "test");
      await turn();
    };
    const keys = {
      catchUp: turn,
      record: () => (steps.includes("complete") ? undefined : { state: "active", changes: [] }),
    };
    const bus = {
      identity: { require: () => identity },
      reader: { state: () => Promise.resolve(undefined) },
      cluster,
      publisher: { publish },
      keys: { ...keys, until: () => turn() },
    };
    const options = { reason: "a rehearsal", isRehearsal: true };
    const run = new RedealRun({ bus, cluster, client: "c1" } as never, options, signal);
    replace.value(run.relays, "of", () => ({ listen: () => turn("A".repeat(43)) }) as never);
    const terms = { nodes: cluster.partyNames, threshold: 2, lost: [], approvers: [], needed: 2 };
    const record = { keyId: keyIds[0], dealing: { hash: "0".repeat(64) } };
    await run.execute([{ ...terms, record } as never], () => ({
      pollMs: 1,
      ask: async () => void steps.push(await turn("ask")),
      collect: async () => void (steps.length === 1 && steps.push(await turn("answer"))),
      isAnswered: () => steps.includes("answer"),
      reasonNotReady: () => undefined,
      complete: async () => void steps.push(await turn("complete")),
      close: () => undefined,
    }));
    expect(steps).to.deep.equal(["ask", "answer", "publish", "publish", "complete"]);
  });

  describe("with a custodian's answer", () => {
    const hashes = keyIds.map((id) => id.repeat(2));
    let directory: string;
    let exchange: Exchange;
    let verify: ReturnType<typeof stepWith>;

    beforeEach(async () => {
      directory = await mkdtemp(join(tmpdir(), "thsm-exchange-"));
      verify = stepWith(true);
      const dealers = { areAlive: true, of: () => ({ ask: verify.run }) };
      exchange = new Exchange({ exchange: directory, onAnswer: () => undefined }, dealers as never);
      const halves = [Buffer.from(identity.publicKey.text, "base64url"), Buffer.alloc(32, 9)];
      const key = Buffer.concat(halves).toString("base64url");
      const backup = { file: { custodians: ["ann"], custodianKeys: [key], opening: 1 } };
      const requests = keyIds.map((id, i) => ({ key: id, hash: hashes[i], backup }) as never);
      await exchange.ask("restore", requests, "");
      const sign = (bytes: Uint8Array): string =>
        Buffer.from(identity.sign(bytes)).toString("base64url");
      const parts = hashes.map((hash) => ({
        wish: hash,
        signature: sign(custodianApprovalBytes(hash)),
        enc: "A".repeat(43),
        ciphertext: "AAAA",
      }));
      const signature = sign(Buffer.from(`thsm restore v1 answer\0${JSON.stringify(parts)}`));
      const head = { version: 1, type: "thsm-restore-answer", custodian: "ann", key };
      await writeFile(join(directory, "ann.answer"), JSON.stringify({ ...head, parts, signature }));
    });
    afterEach(() => rm(directory, { recursive: true, force: true }));

    it("verifies and records four parts at once", async () => {
      const record = stepWith(true);
      await exchange.collect(signal, hashes, record.run);
      expect([verify.most, record.most]).to.deep.equal([4, 4]);
      expect(hashes.filter((hash) => exchange.isComplete(hash))).to.deep.equal(hashes);
    });

    it("counts each part once, although NATS was unreachable for one", async () => {
      await exchange.collect(signal, hashes, async ({ request }) => {
        if (request.hash === hashes[1]) throw new HsmError("ERR_BROKER_UNREACHABLE", "test");
        return await turn(true);
      });
      expect(exchange.answersTo(hashes[1]!)).to.equal(0);
      await exchange.collect(signal, hashes, () => Promise.resolve(true));
      expect(hashes.map((hash) => exchange.answersTo(hash))).to.deep.equal(hashes.map(() => 1));
    });
  });
});
