/** @module When the standby takes over by itself, and what it reports meanwhile. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Failover } from "../../src/knot/failover.js";
import type { Report } from "../../src/knot/report.js";
import type { Survey } from "../../src/knot/signer.js";
import { Takeover } from "../../src/knot/takeover.js";
import { silentLogger } from "../../src/base/log.js";
import { replacements } from "../support/replace.js";

interface World {
  /** The other signer answers DNS queries. */
  answers?: boolean;
  /** Whether NATS hears its daemon, and whether its host calls it broken. `stale`: this host's reports have stopped. */
  nats?: "heard" | "silent" | "broken" | "stale";
  role?: string;
  isOff?: boolean;
  tookOverMs?: number;
  refusal?: object;
}

describe("the standby's service", () => {
  const replace = replacements();
  let [dir, nowMs, attempts] = ["", 0, 0];
  let world: World, failover: Failover;
  beforeEach(() => {
    [dir, nowMs, attempts] = [mkdtempSync(join(tmpdir(), "thsm-failover-")), 0, 0];
    failover = new Failover({ socket: "", knotConfig: "" }, 300, silentLogger, join(dir, "peer"));
    for (const clock of [Date, performance]) replace.value(clock, "now", () => nowMs);
    replace.value(Takeover.prototype, "run", async () => {
      attempts++;
      if (world.refusal) return { outcome: "refused", obstacles: [world.refusal] } as never;
      world.role = "active";
      return { outcome: "complete", obstacles: [] } as never;
    });
  });
  afterEach(() => {
    replace.restore();
    rmSync(dir, { recursive: true });
  });

  /** Runs a round every ten seconds, and returns the last report. */
  async function after(seconds: number, next: World): Promise<Report> {
    const startMs = nowMs;
    let report!: Report;
    for (world = next; nowMs < startMs + 1000 * seconds; nowMs += 10_000) {
      const { answers, nats = "silent", role = "standby", isOff, tookOverMs } = world;
      const view = {
        checkedMs: nats === "stale" ? nowMs - 130_000 : nowMs,
        silentMs: nats === "silent" || nats === "stale" ? nowMs - startMs : 0,
        brokenMs: nats === "broken" ? 0 : undefined,
      };
      writeFileSync(join(dir, "peer"), JSON.stringify(view));
      const survey = {
        setup: { pair: { peerZone: "peer", takesOver: !isOff } },
        state: { tookOverMs },
        sourceSerials: new Map(answers ? [["peer", 1]] : []),
      };
      report = { zones: [{ zone: "a.", role, publishedSerial: 1 }] } as unknown as Report;
      await failover.observe(survey as unknown as Survey, report);
      await failover.takeOverIfDue();
    }
    return report;
  }

  for (const [title, failure] of Object.entries<World>({
    "is silent in both DNS and NATS": {},
    "is broken by its own host's word": { nats: "broken", answers: true },
  })) {
    it(`takes over once, five minutes after the active signer ${title}`, async () => {
      await after(295, { ...failure });
      await after(10, { answers: true, nats: "heard" });
      await after(295, { ...failure });
      expect(attempts).to.equal(0);
      await after(10, { answers: true, nats: "heard" });
      await after(900, { ...failure });
      expect(attempts).to.equal(1);
    });
  }

  for (const [title, state] of Object.entries<World>({
    "in a partition between the signers": { nats: "heard" },
    "while the other signer answers DNS queries": { answers: true },
    "without a current view of NATS": { nats: "stale" },
    "as a shadow signer": { role: "shadow" },
    "in a setup that has not opted in": { isOff: true },
  })) {
    it(`never takes over ${title}, and does not keep status from paging`, async () => {
      const { standsIn } = await after(3000, state);
      expect({ attempts, standsIn }).to.deep.equal({ attempts: 0, standsIn: false });
    });
  }

  it("stands in from the first silence on, and as the active signer", async () => {
    expect((await after(10, {})).standsIn).to.equal(true);
    expect((await after(3000, {})).standsIn).to.equal(true);
  });

  it("waits for an hour after its last takeover, and names the command meanwhile", async () => {
    expect(await after(3590, { tookOverMs: 0 })).to.include({
      refusal: "thsm knot takeover",
      standsIn: false,
    });
    expect(attempts).to.equal(0);
    await after(400, { tookOverMs: 0 });
    expect(attempts).to.equal(1);
  });

  it("repeats a refused takeover each minute, and names the flag that only a person may add", async () => {
    const refusal = { reason: "s2 does not answer", flag: "--without s2" };
    expect(await after(600, { refusal })).to.include({
      refusal: "thsm knot takeover --without s2",
      standsIn: false,
    });
    expect(attempts).to.equal(5);
    expect((await after(10, { answers: true, nats: "heard" })).refusal).to.equal(undefined);
  });
});
