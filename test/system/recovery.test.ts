/** @module Nodes and the broker die again and again under load: every signature right, history clean. */
import { expect } from "chai";
import { createHash, randomInt, verify, type KeyObject } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { HsmClient, KeyInfo, SigningSession } from "../../src/client/index.js";
import { describeError } from "../../src/errors.js";
import { TestCluster } from "../e2e/cluster.js";
import { publicKeyOf } from "./sign-loop.js";
import { until } from "../support/until.js";
import { isSlow } from "../support/slow.js";

const rounds = isSlow ? 50 : 10;
const inFlight = 6;

describe("a cluster under load", function () {
  this.timeout(rounds * 60_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    client = await cluster.client();
    key = await client.generateKey({ token: "dns", label: "load", modulusBits: 1024 });
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  /** Signs without a pause while `chaos` happens, which can wait for calls that begin from then on. */
  async function load(chaos: (signsOn: () => Promise<void>) => Promise<void>): Promise<void> {
    const session = await client.openSession("dns", "load");
    const publicKey = publicKeyOf(key);
    const failures: string[] = [];
    const over = new AbortController();
    let signatures = 0;
    const worker = async (name: number): Promise<void> => {
      for (let i = 0; !over.signal.aborted; i++) {
        const failure = await signOne(session, publicKey, `${name} ${i} ${rounds}`);
        if (failure === undefined) signatures++;
        else failures.push(failure);
        // A modest load: the machine has other things to do.
        await sleep(10);
      }
    };
    const workers = Array.from({ length: inFlight }, (_, name) => worker(name));
    const signsOn = async (): Promise<void> => {
      const begun = signatures + inFlight;
      await until("further calls have their signatures", () => signatures > begun);
    };
    try {
      await chaos(signsOn);
      await signsOn();
    } finally {
      over.abort();
      await Promise.all(workers);
      await session.close();
    }
    expect(failures).to.deep.equal([]);
  }

  async function signOne(
    session: SigningSession,
    publicKey: KeyObject,
    text: string,
  ): Promise<string | undefined> {
    const data = createHash("sha256").update(text).digest();
    const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
    try {
      const signature = await session.sign(input, { timeoutMs: 60_000 });
      return verify("sha256", Buffer.from(text), publicKey, signature)
        ? undefined
        : `wrong signature of ${text}`;
    } catch (error) {
      return describeError(error);
    }
  }

  async function expectCleanHistory(): Promise<void> {
    const { code, text } = await cluster.thsm("audit", "verify", "--notes");
    expect(code, text).to.equal(0);
  }

  it(`signs on while nodes are killed, ${rounds} times`, async () => {
    await load(async (signsOn) => {
      for (let round = 0; round < rounds; round++) {
        const node = `n${(round % 3) + 1}`;
        await sleep(randomInt(50, 600));
        await cluster.kill(node);
        await signsOn();
        // Until it is back: on a slow machine the next ones would die before, and no quorum live.
        await cluster.up();
      }
    });
    await expectCleanHistory();
  });

  it("signs on after the broker was killed, three times", async () => {
    await load(async () => {
      for (let round = 0; round < 3; round++) {
        await sleep(randomInt(200, 1000));
        await cluster.kill("nats");
        await sleep(randomInt(0, 1000));
        await cluster.up();
      }
    });
    await expectCleanHistory();
  });

  it("signs on when all nodes and the broker are killed at once", async () => {
    await load(async (signsOn) => {
      await signsOn();
      await Promise.all(["n1", "n2", "n3", "nats"].map((name) => cluster.kill(name)));
      await cluster.up();
    });
    await expectCleanHistory();
  });
});
