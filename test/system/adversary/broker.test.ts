/**
 * @module A lying broker against a real 3-of-5 cluster: every class of manipulation on every kind of message,
 * told to nodes and client alike. Whatever it does, no signature is wrong or without its request on the
 * stream, every call ends in time with a code, and the truth alone makes all work again.
 */
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { HsmError } from "../../../src/base/errors.js";
import { toHex } from "../../../src/base/util/encoding.js";
import type { Lie } from "../../support/proxy.js";
import { NonceWatch } from "../../keys/nonce-watch.js";
import { bodyOf, readHistory } from "../../support/history.js";
import { inputOf, signText } from "../../support/sign-text.js";
import { until } from "../../support/until.js";
import { scenarios } from "../../support/scenarios.js";
import { nodeNames, startBehindProxy, type BehindProxy } from "./behind-proxy.js";
import { aims, harmful, harmless, lying, sharesToClient, type Aim } from "../../support/lies.js";
import { runsAll } from "../../support/slow.js";

// All of the table in test:all. In the gate, of each kind one that does no harm and two that do.
const quickly = new Set(["comes in another order", "is dropped", "comes with another byte"]);
/** The deadline of calls that are allowed to fail. */
const timeoutMs = runsAll ? 1200 : 700;
/** Longer than a call's own grace period, and shorter than any other timeout that it might wait for. */
const graceMs = 500;
const responseTimeoutMs = 60_000;

describe("a hostile NATS server", function () {
  this.timeout(180_000);
  const { scenario, summary } = scenarios();
  let place: BehindProxy;
  let client: HsmClient;
  /** One of each kind. */
  let keys: readonly KeyInfo[];
  const watch = new NonceWatch();
  let pids: (number | undefined)[];
  /** Hex input → under which lie it was signed. */
  const signed = new Map<string, string>();
  const failures = new Map<string, number>();
  let texts = 0;

  const pidsNow = (): Promise<(number | undefined)[]> =>
    Promise.all(nodeNames.map((name) => place.cluster.processes.find(name)));

  before(async () => {
    place = await startBehindProxy();
    client = await place.cluster.client();
    const wish = { token: "dns", label: "k" } as const;
    keys = [
      await client.generateKey({ ...wish, modulusBits: 1024 }),
      await client.generateKey({ ...wish, algorithm: "ed25519" }),
      await client.generateKey({ ...wish, algorithm: "p256" }),
    ];
    place.proxy.tap = watch.see;
    pids = await pidsNow();
  });
  after(async () => {
    await client.close();
    await place.close();
  });

  /** One signature: right, or an error with a code, in time. Undefined for a signature. */
  async function attempt(
    key: KeyInfo,
    title: string,
    ms: number = timeoutMs,
  ): Promise<HsmError | undefined> {
    const text = `text ${++texts}`;
    const session = await client.openSession("dns", "victim");
    const call = signText(session, key, text, ms);
    // Timers fire in order however slow the machine is, so the call's own deadline must come before this one.
    let isOverdue = false;
    const later = setTimeout(() => (isOverdue = true), ms + graceMs);
    try {
      await call;
      signed.set(toHex(inputOf(key, text)), title);
      return undefined;
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      failures.set(error.code, (failures.get(error.code) ?? 0) + 1);
      return error;
    } finally {
      clearTimeout(later);
      expect(isOverdue, "the call outlasted its own deadline").to.equal(false);
      // Nobody waits for a liar's acknowledgement of the closing.
      session.close().catch(() => undefined);
    }
  }

  async function tell(
    title: string,
    aim: Aim,
    lie: Lie,
    ms?: number,
  ): Promise<(HsmError | undefined)[]> {
    const count = { told: 0 };
    place.proxy.lie = lying(aim, lie, count);
    const outcomes: (HsmError | undefined)[] = [];
    try {
      for (let round = 0; round < 1 || count.told < 2; round++) {
        outcomes.push(...(await Promise.all(keys.map((key) => attempt(key, title, ms)))));
        expect(round, "the lie was told").to.be.below(100);
      }
    } finally {
      place.proxy.lie = undefined;
    }
    return outcomes;
  }

  /** The broker is honest again: everything works, and nothing was started anew. */
  async function expectRecovery(title: string): Promise<void> {
    const isSigned = async (key: KeyInfo): Promise<boolean> =>
      (await attempt(key, `after: ${title}`, 5000)) === undefined;
    await Promise.all(
      keys.map((key) =>
        until(`signing with ${key.algorithm} works again`, () => isSigned(key), responseTimeoutMs),
      ),
    );
    expect(await pidsNow()).to.deep.equal(pids);
  }

  const allowed = new Set([
    "ERR_QUORUM_NOT_REACHED",
    "ERR_DEADLINE",
    "ERR_BROKER_UNREACHABLE",
    "ERR_BROKER",
    "ERR_CONFLICT",
    "ERR_COMBINE_FAILED",
    "ERR_EXPIRED",
  ]);

  // Nobody asks the stream for what it holds while the live shares come.
  const asking = new Set(["questions for stored messages", "stored messages that were asked for"]);
  const isTried = (what: string): boolean => runsAll || quickly.has(what);

  for (const [name, aim] of Object.entries(aims)) {
    for (const [what, make] of Object.entries(harmless)) {
      if (!isTried(what)) continue;
      scenario(`does not stop signing by tampering with ${name}: each ${what}`, async () => {
        const outcomes = await tell(`${name} ${what}`, aim, make(), responseTimeoutMs);
        const codes = outcomes.map((error) => error?.message);
        expect(codes.filter((code) => code !== undefined)).to.deep.equal([]);
      });
    }
    for (const [what, make] of Object.entries(harmful)) {
      if (!isTried(what)) continue;
      if (what.includes("reply") && !/acknowledge|requests on their way/.test(name)) continue;
      scenario(
        `causes no wrong signature or unexpected error by tampering with ${name}: each ${what}`,
        async () => {
          const lie = make();
          const aimed: Aim = (packet, member) =>
            aim(packet, member) || (asking.has(name) && sharesToClient(packet, member));
          const outcomes = await tell(`${name} ${what}`, aimed, (packet, link) =>
            aim(packet, link.member) ? lie(packet, link) : [],
          );
          for (const error of outcomes) {
            if (error !== undefined) expect(allowed, error.message).to.include(error.code);
          }
          await expectRecovery(`${name} ${what}`);
        },
      );
    }
  }

  summary("cannot cause a signature whose request is missing from the request stream", async () => {
    const inputs = new Set(
      (await readHistory(place.cluster))
        .filter(({ stream }) => stream === "THSM_REQ")
        .flatMap((message) => bodyOf(message)["inputs"] ?? []),
    );
    const missing = [...signed].filter(([digest]) => !inputs.has(digest));
    expect(missing).to.deep.equal([]);
    expect(signed.size).to.be.above(10);
    expect(failures.size).to.be.above(1);
  });

  summary("cannot make a node use one nonce for two messages", () => {
    expect(watch.count).to.be.above(10);
    expect(watch.reused).to.deep.equal([]);
  });

  scenario(
    "does not stop signing by never delivering requests, because the nodes read them from the stream",
    async () => {
      const aim = aims["requests on their way to nodes"]!;
      const outcomes = await tell("no deliveries", aim, () => [], responseTimeoutMs);
      expect(outcomes.filter((error) => error !== undefined)).to.deep.equal([]);
    },
  );
});
