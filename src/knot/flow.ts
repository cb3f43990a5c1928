/** @module Notices that updates have stopped on their way from the source to a secondary. */
import { zoneIn } from "./control.js";
import { problemOf, type Problem } from "./problems.js";
import type { Zone } from "./setup.js";
import type { Survey } from "./signer.js";

const catalogSeconds = 60;

export class Flow {
  #catalogs = { time: 0, failed: [] as string[] };
  /** The serial of each server that was behind in the last round, by zone and server. */
  readonly #behind = new Map<string, number | undefined>();
  readonly #signed = new Map<string, number | undefined>();

  /** The source's serial that Knot has signed. keymgr is asked only if that may have changed. */
  async signedSerial({ kasp, sourceSerials }: Survey, zone: string): Promise<number | undefined> {
    if (this.#signed.get(zone) !== sourceSerials.get(zone))
      this.#signed.set(zone, await kasp.sourceSerial(zone));
    return this.#signed.get(zone);
  }

  async stallOf(
    survey: Survey,
    { name, sources }: Zone,
    isActive: boolean,
  ): Promise<Problem | undefined> {
    const [offered, own] = [survey.sourceSerials.get(name), survey.served.get(name)?.serial];
    if (own === undefined) return undefined;
    if (offered === undefined && sources.length > 0) return problemOf("source-silent");
    const signed = await this.signedSerial(survey, name);
    if (offered !== undefined && this.#isStuck(name, signed, offered))
      return problemOf(
        "source-stuck",
        `Knot stays at the source's serial ${signed}: see Knot's log`,
      );
    const { versions, silent } = survey.published(name);
    if (silent.length > 0)
      return problemOf("secondary-silent", `${silent.join(" and ")} does not answer`);
    if (!isActive) return undefined;
    const stuck = survey.setup.secondaries.flatMap(({ id }) => {
      const serial = versions.find(({ server }) => server === id)?.serial;
      if (!this.#isStuck(`${name} ${id}`, serial, own)) return [];
      return serial === undefined ? `${id} lacks the zone` : `${id} stays at serial ${serial}`;
    });
    if (stuck.length === 0) return undefined;
    return problemOf("secondary-stuck", `${stuck.join(", and ")}: see its log`);
  }

  /** Knot answers no plain query for a catalog, so only its own refresh shows whether the source is reachable. */
  async catalogStalls({ setup, control, time }: Survey): Promise<Problem[]> {
    if (setup.catalogs.length > 0 && Math.abs(time - this.#catalogs.time) >= catalogSeconds) {
      const { errors } = await control.complete(
        catalogSeconds / 2,
        "zone-refresh",
        ...setup.catalogs,
      );
      this.#catalogs = { time, failed: errors.flatMap((one) => zoneIn(one) ?? []) };
    }
    return this.#catalogs.failed
      .filter((name) => setup.catalogs.includes(name))
      .map((name) =>
        problemOf("catalog", `Knot cannot transfer ${name} from the source: see Knot's log`),
      );
  }

  /** A busy zone's servers are always a little behind, but they advance. */
  #isStuck(key: string, serial: number | undefined, wanted: number): boolean {
    const hasStayed = this.#behind.has(key) && this.#behind.get(key) === serial;
    if (serial === wanted) this.#behind.delete(key);
    else this.#behind.set(key, serial);
    return hasStayed && serial !== wanted;
  }
}
