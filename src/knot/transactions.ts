/** @module Changes a running Knot. An open transaction blocks reloads and updates, so a marker lets the next process abort it. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../base/errors.js";
import { rm, writeFile } from "../base/process/files.js";
import {
  signingSeconds,
  statesIn,
  textOf,
  zoneIn,
  type Control,
  type ZoneStatus,
} from "./control.js";
import type { Change } from "./running.js";
import { isAfter } from "./serials.js";

/** The zones of one batch get no updates until all of them are signed. */
const batchZones = 50;
/** A step must stay below half of the serials' range. */
const longestStep = 2 ** 30;

export class Transactions {
  readonly #control: Control;
  readonly #marker: string;

  constructor(control: Control, directory: string) {
    this.#control = control;
    this.#marker = join(directory, "transaction");
  }

  async abortAbandoned(): Promise<void> {
    const command = await readFile(this.#marker, "utf8").catch(() => "");
    if (
      /^(conf-abort|zone-abort( \S+\.)+)$/.test(command) &&
      !(await this.#abort(command.split(" ").slice(1)))
    )
      throw new HsmError("ERR_NAME_SERVER", `a transaction is still open: run knotc ${command}`);
  }

  /** The changes last until Knot reads its configuration file again. */
  async configure(changes: readonly Change[]): Promise<void> {
    await this.#transact([], () => this.#control.runAll(changes));
  }

  /** Gives each zone its wanted serial, unless updates have already taken the serial slightly beyond it. */
  async raiseSerials(
    wanted: ReadonlyMap<string, number>,
    onProgress?: (done: number) => void,
  ): Promise<void> {
    const left = [...wanted.keys()];
    while (left.length > 0) {
      onProgress?.(wanted.size - left.length);
      const zones = left.splice(0, batchZones);
      await this.#transact(zones, async () => {
        const text = await this.#control.runAll(
          zones.map((zone) => ["zone-get", zone, "@", "SOA"]),
        );
        const records = [...text.matchAll(/^\[(\S+)\] \S+ (\d+ SOA \S+ \S+) (\d+) (.*)/gm)];
        if (records.length !== zones.length)
          throw new HsmError("ERR_NAME_SERVER", "a zone has no SOA record");
        const changes = records.map(([, zone = "", head, present, tail]) => {
          const [serial, goal = 0] = [Number(present), wanted.get(zone)];
          const isBeyond = !isAfter(goal, serial) && (serial - goal) >>> 0 < longestStep;
          const distance = isBeyond ? 2 : (goal - serial) >>> 0;
          if (distance > longestStep) left.push(zone);
          const next = (serial + Math.min(distance, longestStep)) >>> 0;
          return ["zone-set", zone, "@", ...`${head} ${next} ${tail}`.split(" ")];
        });
        await this.#control.runAll(changes);
      });
    }
  }

  /** Without `zones`, the transaction is the configuration's. */
  async #transact(zones: readonly string[], change: () => Promise<unknown>): Promise<void> {
    const kind = kindOf(zones);
    const complete = async (command: string): Promise<string> =>
      textOf(`knotc ${command}`, await this.#control.complete(signingSeconds, command, ...zones));
    // A full disk must not prevent a change of the role.
    await writeFile(this.#marker, [`${kind}-abort`, ...zones].join(" ")).catch(() => undefined);
    // A transfer that began during the transaction would continue from the old serial.
    if (zones.length > 0) await complete("zone-freeze");
    const begun = await this.#control.complete(signingSeconds, `${kind}-begin`, ...zones);
    if (begun.errors.length > 0) {
      // An open transaction is someone else's.
      const own = zones.filter((zone) => !begun.errors.some((one) => zoneIn(one) === zone));
      if (own.length > 0) await this.#control.attempt("zone-abort", ...own);
      await this.#release(zones);
      textOf(`knotc ${kind}-begin`, begun);
    }
    try {
      await change();
      await complete(`${kind}-commit`);
      if (await this.#isOpen(zones))
        throw new HsmError("ERR_NAME_SERVER", `Knot has dropped ${kind}-commit`);
      await this.#release(zones);
    } catch (error) {
      await this.#abort(zones);
      throw error;
    }
  }

  async #abort(zones: readonly string[]): Promise<boolean> {
    await this.#control.attempt(`${kindOf(zones)}-abort`, ...zones);
    if (await this.#isOpen(zones)) return false;
    await this.#release(zones);
    return true;
  }

  /** True unless Knot says otherwise. */
  async #isOpen(zones: readonly string[]): Promise<boolean> {
    if (zones.length > 0)
      return !(await this.#shows(zones, (status) => status.get("transaction") !== "open"));
    const { errors } = await this.#control.attempt("conf-diff");
    return !errors.some((one) => one.includes("no active transaction"));
  }

  /** A frozen zone gets no updates, so the marker stays until Knot shows the thaw. */
  async #release(zones: readonly string[]): Promise<void> {
    if (zones.length > 0) {
      await this.#control.complete(signingSeconds, "zone-thaw", ...zones);
      if (!(await this.#shows(zones, (status) => status.get("freeze") !== "yes")))
        throw new HsmError("ERR_NAME_SERVER", "Knot has dropped zone-thaw");
    }
    await rm(this.#marker, { force: true }).catch(() => undefined);
  }

  /** Whether each zone meets the condition, or is gone. */
  async #shows(zones: readonly string[], isMet: (status: ZoneStatus) => boolean): Promise<boolean> {
    const { text, errors } = await this.#control.attempt("zone-status", ...zones);
    const gone = errors.filter((one) => one.includes("no such zone"));
    return [...statesIn(text).values()].filter(isMet).length + gone.length === zones.length;
  }
}

function kindOf(zones: readonly string[]): string {
  return zones.length > 0 ? "zone" : "conf";
}
