/** @module Lets the standby take over by itself, with every check and without any flag that overrides one. */
import { reasonOf } from "../base/errors.js";
import { readStateFile } from "../identity/state-file.js";
import type { Logger } from "../base/log.js";
import { hourMs } from "../base/util/durations.js";
import { IsInt, IsOptional } from "../base/validation/validators.js";
import type { Obstacle } from "./obstacles.js";
import { problemOf, type Problem } from "./problems.js";
import type { Report } from "./report.js";
import type { KnotPaths, Survey } from "./signer.js";
import { Takeover } from "./takeover.js";

/** Knot's user cannot log in to NATS, so each report of this host leaves its view here. Only root can write the directory. */
export const peerViewFile = "/var/lib/thsm-report/peer.json";

/** What NATS has shown of the other signer. */
export class PeerView {
  @IsInt() checkedMs!: number;
  /** For how long no agent had heard its daemon. */
  @IsInt() silentMs!: number;
  /** The age of a current report in which its own host calls it broken. */
  @IsOptional() @IsInt() brokenMs?: number | undefined;
}

/** A host reports every 80 seconds. */
const currentMs = 120_000;
const retryMs = 60_000;
/** After the wait, a takeover has this long before status pages. */
const lateMs = 300_000;
const command = "thsm knot takeover";

export class Failover {
  readonly #paths: KnotPaths;
  readonly #waitMs: number;
  readonly #log: Logger;
  readonly #viewFile: string;
  /** By the monotonic clock: since when the other signer gives no DNS answer, and since when its host calls it broken. */
  #unansweredMs: number | undefined;
  #brokenMs: number | undefined;
  #refusal: { problem: Problem; command: string; atMs: number } | undefined;
  /** Set while a takeover is due: the zones that were never the other signer's. */
  #except: string[] | undefined;

  constructor(paths: KnotPaths, waitSeconds: number, log: Logger, viewFile: string = peerViewFile) {
    this.#viewFile = viewFile;
    this.#paths = paths;
    this.#waitMs = 1000 * waitSeconds;
    this.#log = log;
  }

  /** Adds its state to the report of a round, and returns its problems. */
  async observe({ setup, state, sourceSerials }: Survey, report: Report): Promise<Problem[]> {
    const nowMs = performance.now();
    // A zone that no secondary serves needs no takeover.
    const isStandby = report.zones.some(
      (one) => one.role === "standby" && one.publishedSerial !== undefined,
    );
    const pair = setup.pair?.takesOver ? setup.pair : undefined;
    const view = pair && isStandby ? await readPeerView(this.#viewFile) : undefined;
    const isUnanswered = pair !== undefined && !sourceSerials.has(pair.peerZone);
    this.#unansweredMs = isUnanswered ? (this.#unansweredMs ?? nowMs) : undefined;
    this.#brokenMs =
      view?.brokenMs === undefined ? undefined : (this.#brokenMs ?? nowMs - view.brokenMs);
    const unansweredMs = nowMs - (this.#unansweredMs ?? Infinity);
    const silentMs = Math.min(unansweredMs, view?.silentMs ?? 0);
    const hasFailed = Math.max(silentMs, nowMs - (this.#brokenMs ?? Infinity)) >= this.#waitMs;

    const isRecent = Math.abs(Date.now() - (state.tookOverMs ?? -Infinity)) < hourMs;
    if (!hasFailed) this.#refusal = undefined;
    else if (isRecent)
      this.#refuse([{ reason: "it has taken over within the last hour", remedy: "" }]);
    const isDue = hasFailed && nowMs >= (this.#refusal?.atMs ?? -Infinity) + retryMs;
    this.#except = isDue
      ? report.zones.flatMap(({ zone, role }) => (role === "shadow" ? zone : []))
      : undefined;

    const isAwaiting = unansweredMs < this.#waitMs + lateMs && !isRecent && !this.#refusal;
    const isActive = report.zones.some(({ role }) => role === "active");
    report.standsIn = isUnanswered && (isStandby ? isAwaiting : isActive);
    report.refusal = this.#refusal?.command;
    return this.#refusal ? [this.#refusal.problem] : [];
  }

  /** Must not hold the signer's lock. Returns whether it has tried a takeover. */
  async takeOverIfDue(): Promise<boolean> {
    const except = this.#except;
    if (except === undefined) return false;
    this.#except = undefined;
    // The service's next rounds wait for the secondaries.
    const options = { without: [], force: [], except, wait: 0, isAutomatic: true };
    const { outcome, obstacles } = await new Takeover({ ...this.#paths, ...options })
      .run()
      .catch((error: unknown) => ({
        outcome: "refused",
        obstacles: [{ reason: reasonOf(error), remedy: "" }],
      }));
    if (outcome === "refused") this.#refuse(obstacles);
    else
      this.#log.warn(
        { event: "signer-took-over" },
        "this signer has taken over, because the other one has failed",
      );
    return true;
  }

  #refuse(obstacles: readonly Obstacle[]): void {
    const flags = new Set(obstacles.flatMap(({ flag }) => flag ?? []));
    const advised = [command, ...(flags.size <= 5 ? flags : [])].join(" ");
    const why = [obstacles[0]?.zone, obstacles[0]?.reason].join(" ").trim();
    const text = `this signer cannot take over by itself (${why}): run ${advised}`;
    this.#refusal = {
      problem: problemOf("refused", text),
      command: advised,
      atMs: performance.now(),
    };
  }
}

/** Undefined unless it is current. */
async function readPeerView(file: string): Promise<PeerView | undefined> {
  const view = await readStateFile(PeerView, file).catch(() => undefined);
  return view && Math.abs(Date.now() - view.checkedMs) < currentMs ? view : undefined;
}
