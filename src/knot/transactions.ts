/** @module Changes a running Knot. An open transaction blocks reloads and updates, so a marker lets the next process abort it. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../errors.js";
import { rm, writeFile } from "../process/files.js";
import { signingSeconds, textOf, type Control } from "./control.js";
import { isAfter } from "./serials.js";

export class Transactions {
  readonly #control: Control;
  readonly #marker: string;

  constructor(control: Control, directory: string) {
    this.#control = control;
    this.#marker = join(directory, "transaction");
  }

  async abortAbandoned(): Promise<void> {
    const command = await readFile(this.#marker, "utf8").catch(() => "");
    if (/^(conf-abort|zone-abort \S+\.)$/.test(command) && !(await this.#abort(command.split(" "))))
      throw new HsmError("ERR_NAME_SERVER", `a transaction is still open: run knotc ${command}`);
  }

  /** The changes last until Knot reads its configuration file again. */
  async configure(changes: readonly (readonly string[])[]): Promise<void> {
    if (changes.length === 0) return;
    await this.#transact("conf", [], async () => {
      for (const change of changes) await this.#control.run(...change);
    });
  }

  /** Makes `wanted` the zone's serial, unless updates have already taken the serial slightly beyond it. */
  async raiseSerial(zone: string, wanted: number): Promise<void> {
    // A step must stay below half of the serials' range.
    const longestStep = 2 ** 30;
    for (let left = Infinity; left > longestStep;) {
      left = await this.#transact("zone", [zone], async () => {
        const soa = await this.#control.run("zone-get", zone, "@", "SOA");
        const [, head, text, tail] = / (\d+ SOA \S+ \S+) (\d+) (.*)/.exec(soa) ?? [];
        if (text === undefined) throw new HsmError("ERR_NAME_SERVER", "the zone has no SOA record");
        const serial = Number(text);
        const isBeyond = !isAfter(wanted, serial) && (serial - wanted) >>> 0 < longestStep;
        const distance = isBeyond ? 2 : (wanted - serial) >>> 0;
        const next = (serial + Math.min(distance, longestStep)) >>> 0;
        await this.#control.run("zone-set", zone, "@", ...`${head} ${next} ${tail}`.split(" "));
        return distance;
      });
    }
  }

  async #transact<T>(kind: string, zone: readonly string[], change: () => Promise<T>): Promise<T> {
    const abort = [`${kind}-abort`, ...zone];
    const complete = async (command: string): Promise<string> =>
      textOf(`knotc ${command}`, await this.#control.complete(signingSeconds, command, ...zone));
    // A full disk must not prevent a change of the role.
    await writeFile(this.#marker, abort.join(" ")).catch(() => undefined);
    // A transfer that began during the transaction would continue from the old serial.
    if (zone.length > 0) await complete("zone-freeze");
    await complete(`${kind}-begin`).catch(async (error: unknown) => {
      // An open transaction is someone else's.
      await this.#release(zone);
      throw error;
    });
    try {
      const result = await change();
      await complete(`${kind}-commit`);
      if (await this.#isOpen(zone))
        throw new HsmError("ERR_NAME_SERVER", `Knot has dropped ${kind}-commit`);
      await this.#release(zone);
      return result;
    } catch (error) {
      await this.#abort(abort);
      throw error;
    }
  }

  async #abort(command: readonly string[]): Promise<boolean> {
    await this.#control.attempt(...command);
    if (await this.#isOpen(command.slice(1))) return false;
    await this.#release(command.slice(1));
    return true;
  }

  /** True unless Knot says otherwise. */
  async #isOpen(zone: readonly string[]): Promise<boolean> {
    const { text, errors } = await this.#control.attempt(
      zone.length > 0 ? "zone-status" : "conf-diff",
      ...zone,
    );
    if (errors.some((one) => /no active transaction|no such zone/.test(one))) return false;
    return !text.includes("role: ") || text.includes("transaction: open");
  }

  /** A frozen zone gets no updates, so the marker stays until Knot shows the thaw. */
  async #release([zone]: readonly string[]): Promise<void> {
    if (zone !== undefined) {
      await this.#control.complete(signingSeconds, "zone-thaw", zone);
      const { text, errors } = await this.#control.attempt("zone-status", zone);
      const isThawed = text.includes("role: ") && !text.includes("| freeze: yes");
      if (!isThawed && !errors.some((one) => one.includes("no such zone")))
        throw new HsmError("ERR_NAME_SERVER", `Knot has dropped zone-thaw for ${zone}`);
    }
    await rm(this.#marker, { force: true }).catch(() => undefined);
  }
}
