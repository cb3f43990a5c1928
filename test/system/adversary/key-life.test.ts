/**
 * @module The dealer, each node and the broker are killed at every step of a key's life. Once
 * all are back, the key signs, or nothing is left of it.
 */
import { createHash, createPublicKey } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { fromBase64url, toBase64url } from "../../../src/base/util/encoding.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { streamNames } from "../../../src/streams/wire/subjects.js";
import { Chance, seed } from "../../support/random.js";
import { until } from "../../support/until.js";
import { scenarios } from "../../support/scenarios.js";
import { allPoints, someCrashes, type Crash } from "./key-points.js";
import { Stage, type Struck } from "./stage.js";
import { isSlow } from "../../support/slow.js";

const chance = new Chance("a key's life");
const parties = 3;
const threshold = 2;
const nodes = ["n1", "n2", "n3"];
/** Below `max_age` of THSM_DEAL, so that a share that merely expires does not count as removed. */
const responseTimeoutMs = 100_000;
const auditEvery = 20;
/** `max_age` of THSM_DEAL, and the time that a server takes over it. */
const forgottenMs = 130_000;

const crashes: Crash[] = allPoints(parties, threshold).flatMap((point) =>
  ["dealer", ...nodes, "nats"].map((victim) => ({ ...point, victim })),
);
const chosen = chance.shuffled(isSlow ? crashes : someCrashes(crashes, chance));

describe(`a key's life cycle, with a process killed at ${isSlow ? "each" : `some`} of its steps (seed ${seed})`, function () {
  this.timeout(300_000);
  const { scenario, summary } = scenarios();
  let stage: Stage;
  let rounds = 0;
  /** A killed server may keep what was acknowledged, and what it has forgotten to deliver, for its age. */
  let wasServerKilled = false;

  before(async () => {
    stage = await Stage.set({ parties, threshold });
  });
  after(() => stage.close());

  /** Deals, or destroys, until the point has come and the victim is dead. */
  async function strike(
    crash: Crash,
    known: string | undefined,
  ): Promise<{ so: Struck; asked: Promise<unknown> }> {
    const so = await stage.arm(crash, known);
    const asked = stage.ask(known === undefined ? { op: "deal" } : { op: "destroy", key: known });
    // The dealer's answer can reach this process before the watcher sees the event.
    await until(`${crash.event} ${crash.count}`, () => so.isDead).catch(async (cause: unknown) => {
      throw new Error(`never came so far: ${JSON.stringify(await asked)}`, { cause });
    });
    return { so, asked };
  }

  const holders = (key: string): string[] =>
    nodes.filter((node) => stage.filesOf(node).some((name) => name.includes(`${key}.share`)));
  const leftovers = (): string[] =>
    nodes.flatMap((node) => stage.filesOf(node).filter((name) => name.endsWith(".tmp")));
  async function undealt(): Promise<{ messages: number; oldestMs: number }> {
    const manager = await jetstreamManager(stage.auditor, { checkAPI: false });
    const { messages, first_ts: first } = (await manager.streams.info(streamNames.deals)).state;
    return { messages, oldestMs: messages === 0 ? 0 : Date.now() - Date.parse(first) };
  }

  /** What is inconsistent; undefined when nothing is. */
  async function disorder(key: string, crash: Crash): Promise<string | undefined> {
    const record = await stage.recordOf(key);
    if (record === undefined) return undefined;
    if (leftovers().length > 0) return `left: ${leftovers().join(" ")}`;
    const { messages, oldestMs } = await undealt();
    if (messages > 0 && !(wasServerKilled && oldestMs < forgottenMs)) {
      return `${messages} sealed shares in THSM_DEAL, the oldest for ${oldestMs} ms`;
    }
    const have = holders(key);
    if (record.state === "proposed") return "it is proposed";
    if (record.state === "active") {
      if (crash.phase === "destroy" && crash.victim !== "dealer" && crash.victim !== "nats") {
        return "it is not destroyed";
      }
      const parts = record.dealing.holders.map((party) => nodes[party - 1]);
      return have.join() === parts.join()
        ? undefined
        : `${have.join()} hold it for ${parts.join()}`;
    }
    if (have.length > 0) return `it is ${record.state}, but ${have.join()} hold shares`;
    return record.dealing.erased.size === parties
      ? undefined
      : `${record.dealing.erased.size} have said erased`;
  }

  async function expectSigns(record: KeyRecord): Promise<void> {
    const text = `what ${record.keyId} signs`;
    const digest = toBase64url(createHash("sha256").update(text).digest());
    const answer = await stage.ask({ op: "sign", key: record.keyId, digest });
    expect(answer?.error).to.equal(undefined);
    const { proposal } = record;
    const jwk = { kty: "RSA", n: proposal.modulus ?? "", e: proposal.publicExponent ?? "" };
    const pem = createPublicKey({ key: jwk, format: "jwk" }).export({
      type: "spki",
      format: "pem",
    });
    const [key, file, signature] = ["key.pem", "text", "signature"].map((name) =>
      stage.cluster.path(name),
    );
    await writeFile(key ?? "", pem);
    await writeFile(file ?? "", text);
    await writeFile(signature ?? "", fromBase64url(answer?.signature ?? "", "signature"));
    const command = ["dgst", "-sha256", "-verify", key, "-signature", signature, file];
    const check = await stage.cluster.run("openssl", ...command.map((one) => one ?? ""));
    expect(check.text).to.equal("Verified OK\n");
  }

  async function expectCleanHistory(): Promise<void> {
    let outcome: { code: number; text: string } | undefined;
    await until("an audit that reaches the server", async () => {
      outcome = await stage.cluster.thsmAtOnce("audit", "verify");
      return !outcome.text.includes("ERR_BROKER_UNREACHABLE");
    });
    expect(outcome?.code, outcome?.text).to.equal(0);
  }

  for (const crash of chosen) {
    const { victim, event, count, stage: when, phase } = crash;
    scenario(
      `leaves either a key that signs or no key if ${victim} is killed when the event ${event} number ${count} is ${when}`,
      async () => {
        const known = phase === "destroy" ? await stage.generateKey() : undefined;
        wasServerKilled ||= victim === "nats";
        // No sealed share of this scenario is older than this.
        const beganMs = Date.now();
        const { so, asked } = await strike(crash, known);
        await stage.revive(victim);
        await asked;
        const key = so.key ?? "";
        let wrong: string | undefined;
        const isSettled = async (): Promise<boolean> =>
          (wrong = await disorder(key, crash)) === undefined;
        await until("a consistent state", isSettled, responseTimeoutMs).catch(
          async (cause: unknown) => {
            throw new Error([wrong, ...(await stage.logEnds(nodes))].join("\n"), { cause });
          },
        );
        if (!wasServerKilled) {
          const why = "the sealed shares may have expired instead of being deleted";
          expect(Date.now() - beganMs, why).to.be.at.most(responseTimeoutMs);
        }
        const record = await stage.recordOf(key);
        if (record?.state === "active") await expectSigns(record);
        rounds += 1;
        if (rounds % auditEvery === 0) await expectCleanHistory();
      },
    );
  }

  summary("leaves no encrypted share behind in NATS", async () => {
    await until("an empty THSM_DEAL", async () => (await undealt()).messages === 0, 180_000);
  });

  summary("leaves an audit log that passes the audit", expectCleanHistory);
});
