/** @module Makes this signer the active one, unless that would break a zone. */
import { availableParallelism } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { absolute } from "../dns/names.js";
import { codeOf, HsmError, reasonOf } from "../base/errors.js";
import { dsRecordsOf } from "./additions.js";
import { signingSeconds } from "./control.js";
import { adoptedKeys, isAuthentic, type TokenKey } from "./fit.js";
import { follow } from "./follow.js";
import { isSame } from "./key-lists.js";
import {
  force,
  keyObstacle,
  nsec3Obstacle,
  readLog,
  unloadedObstacle,
  type Obstacle,
} from "./obstacles.js";
import { readLastReport, readReport, watchUnit, writeReport } from "./report.js";
import { Roles } from "./roles.js";
import { isAfter, isFarAfter, latestOf, serialAfter, takeoverLead } from "./serials.js";
import type { Remote } from "./settings.js";
import type { Setup, Zone } from "./setup.js";
import { Signer, type KnotPaths, type Survey } from "./signer.js";
import {
  delegationsOf,
  mayUseNsec3,
  newestOf,
  serialsOf,
  type Delegation,
  type Version,
} from "./versions.js";

interface TakeoverOptions extends KnotPaths {
  readonly dryRun?: boolean;
  /** Knot's ids of the remotes that are not asked. */
  readonly without: readonly string[];
  readonly except: readonly string[];
  /** Zones whose keys are not compared. */
  readonly force: readonly string[];
  /** The token's keys, if the published keys are to replace those that do not fit. */
  readonly token?: readonly TokenKey[] | undefined;
  /** Seconds to wait for the secondaries. */
  readonly wait: number;
  /** The service has started it. */
  readonly isAutomatic?: boolean;
  readonly onProgress?: (text: string) => void;
}

export interface TakeoverResult {
  readonly outcome: "refused" | "possible" | "incomplete" | "complete";
  readonly zones: readonly string[];
  /** The zones whose keys were replaced by the published ones. */
  readonly adopted: readonly string[];
  /** The zones in which a secondary may keep records of a foreign signer. */
  readonly doubtful: readonly string[];
  readonly obstacles: readonly Obstacle[];
}

export class Takeover {
  readonly #options: TakeoverOptions;
  readonly #signer: Signer;
  #roles: Roles;
  readonly #adopted: string[] = [];
  readonly #doubtful: string[] = [];
  #obstacles: Obstacle[] = [];
  #forced: readonly string[] = [];
  #zones: readonly Zone[] = [];
  /** Noted at the start, because the service cannot report while a takeover holds the lock. */
  #wasWatched = false;

  constructor(options: TakeoverOptions) {
    this.#options = options;
    this.#signer = new Signer(options, options.without);
    this.#roles = new Roles(this.#signer);
  }

  /** @throws HsmError `ERR_NAME_SERVER`, `ERR_INVALID_CONFIG`, `ERR_INVALID_ARGUMENT` */
  async run(): Promise<TakeoverResult> {
    this.#options.onProgress?.("reading Knot's configuration");
    const start = await this.#signer.exclusively(() => this.#begin());
    const outcome =
      start ??
      (await this.#awaitSecondaries().catch((error: unknown) => {
        // The claims are stored, so the service completes the takeover.
        this.#obstacles = [{ reason: reasonOf(error), remedy: readLog }];
        return "incomplete" as const;
      }));
    const zones = this.#zones.map(({ name }) => name);
    return {
      outcome,
      zones,
      adopted: this.#adopted,
      doubtful: this.#doubtful,
      obstacles: this.#obstacles,
    };
  }

  async #begin(): Promise<"refused" | "possible" | undefined> {
    const setup = await this.#signer.setup();
    this.#zones = this.#chosen(setup);
    this.#roles = new Roles(this.#signer, this.#forced);
    this.#wasWatched = (await readReport(setup.directory)) !== undefined;
    for (const reason of [...setup.faults, ...(await this.#signer.startFaults(setup))])
      this.#obstacles.push({ reason, remedy: "See docs/guides/setup.md." });
    if (this.#obstacles.length > 0) return "refused";
    const first = await this.#signer.survey();
    await this.#updateKeys(first);
    if (!(await this.#proveSigning(first))) return "refused";
    const failures = await this.#updateZones(first);
    this.#options.onProgress?.("comparing with the secondaries and the parent");
    const survey = await this.#signer.survey();
    await this.#compare(survey, failures);
    if (this.#obstacles.length > 0) return "refused";
    if (this.#options.dryRun === true) return "possible";
    return (await this.#claim(survey)) ? undefined : "refused";
  }

  #chosen({ zones, secondaries }: Setup): Zone[] {
    const remotes = [
      ...secondaries,
      ...zones.flatMap((one) => [...one.sources, ...one.policy.parents]),
    ];
    const ids = new Set(remotes.map(({ id }) => id));
    const id = this.#options.without.find((one) => !ids.has(one));
    if (id !== undefined)
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `--without takes one of ${[...ids].join(", ")}, not ${id}`,
      );
    const named = (flag: "except" | "force"): string[] =>
      this.#options[flag].map((text) => {
        const zone = zones.find(({ name }) => absolute(name, ".") === absolute(text, "."));
        if (zone !== undefined) return zone.name;
        throw new HsmError("ERR_INVALID_ARGUMENT", `--${flag}: this signer does not sign ${text}`);
      });
    const except = named("except");
    this.#forced = named("force");
    const chosen = zones.filter(({ name }) => !except.includes(name));
    if (chosen.length > 0 || except.length === 0) return chosen;
    throw new HsmError("ERR_INVALID_ARGUMENT", "--except leaves no zone to take over");
  }

  async #updateKeys(survey: Survey): Promise<void> {
    const { token, onProgress } = this.#options;
    const followed = this.#zones.filter(({ isFed }) => !isFed);
    onProgress?.("applying the other signer's keys");
    // The comparison decides whether a list that cannot be applied matters.
    for (const { name } of followed) await follow(survey, name).catch(() => undefined);
    await survey.state.save();
    if (token === undefined) return;
    await this.#updateZones(survey);
    const { kasp, state, served, published } = await this.#signer.survey();
    for (const { name, policy } of followed) {
      if (this.#forced.includes(name)) continue;
      const [own, newest] = [served.get(name), newestOf(published(name).versions)];
      const keys = await kasp.list(name, state.lists.get(name)?.keys);
      if (newest === undefined || (own && isAlike(own, newest) && isAuthentic(newest, keys)))
        continue;
      onProgress?.(`adopting the keys of ${name}`);
      try {
        const now = Math.floor(Date.now() / 1000);
        await kasp.replace(name, keys, adoptedKeys(keys, newest, token, policy, now));
        this.#adopted.push(name);
      } catch (error) {
        this.#obstacles.push({
          zone: name,
          reason: reasonOf(error),
          remedy: codeOf(error) === "ERR_UNKNOWN_KEY" ? force : readLog,
        });
      }
    }
  }

  /** Signs a new SOA record of one unpublished zone. Without the cluster, each zone would wait for the token's timeout. */
  async #proveSigning({ served, state, control, transactions }: Survey): Promise<boolean> {
    const names = this.#zones.map(({ name }) => name);
    const zone = names.find(
      (name) => served.has(name) && !state.claims.has(name) && !this.#forced.includes(name),
    );
    // The token has just listed its keys, and the zone's own may be lost.
    if (zone === undefined || this.#options.token !== undefined) return true;
    this.#options.onProgress?.("making one signature");
    try {
      await control.complete(signingSeconds, "zone-keys-load", zone);
      await transactions.raiseSerials(new Map([[zone, served.get(zone)?.serial ?? 0]]));
      return true;
    } catch (error) {
      const remedy =
        "Check with thsm status that the cluster signs. If a key has left the token, add --adopt-keys.";
      this.#obstacles.push({
        zone,
        reason: `this signer cannot sign (${reasonOf(error)})`,
        remedy,
      });
      return false;
    }
  }

  /** Has Knot load its keys and the source's latest data. Returns what has failed, by zone. */
  async #updateZones({ control, served, sourceSerials }: Survey): Promise<Map<string, Obstacle>> {
    const { onProgress } = this.#options;
    const failures = new Map<string, Obstacle>();
    const names = this.#zones.map(({ name }) => name);
    onProgress?.("waiting for Knot to check its signatures");
    // Without the source, only the journal has the zone.
    await control.completeFor(
      "zone-reload",
      names.filter((name) => !served.has(name) && !sourceSerials.has(name)),
    );
    for (const zone of await control.completeFor("zone-keys-load", names))
      failures.set(zone, { zone, reason: "Knot cannot sign the zone", remedy: readLog });
    onProgress?.("fetching the latest updates from the source");
    const asked = names.filter((name) => !failures.has(name) && sourceSerials.has(name));
    for (const zone of await control.completeFor("zone-refresh", asked))
      failures.set(zone, {
        zone,
        reason: "Knot cannot transfer or sign the source's updates",
        remedy: readLog,
      });
    return failures;
  }

  async #compare(survey: Survey, failures: ReadonlyMap<string, Obstacle>): Promise<void> {
    const delegations = await delegationsOf(this.#zones, this.#options.without);
    // A member that nobody serves may have to wait for its source or its parent, which must not hold up the other zones.
    this.#zones = this.#zones.filter(({ name, isMember }) => {
      const { versions, isAnswered } = survey.published(name);
      const isFree =
        survey.sourceSerials.has(name) && dsRecordsOf(delegations.get(name))?.length === 0;
      return !isMember || isFree || versions.length > 0 || !isAnswered;
    });
    const { pair, parity } = survey.setup;
    const isSigned = ({ name }: Zone): boolean =>
      survey.served.has(name) || survey.published(name).versions.length > 0;
    if (
      parity === 1 &&
      survey.sourceSerials.has(pair?.peerZone ?? "") &&
      !this.#zones.some(isSigned)
    )
      this.#obstacles.push({
        reason: "no zone has keys yet",
        remedy: "Run this command on the first signer.",
      });
    // keymgr needs a process for each zone and question, so several fill the caches at once.
    const waiting = this.#zones.values();
    const fill = async (): Promise<void> => {
      for (const { name } of waiting) {
        await this.#roles.keysOf(survey, name);
        await this.#roles.flow.signedSerial(survey, name);
      }
    };
    await Promise.all(Array.from({ length: availableParallelism() + 1 }, fill));
    // A zone has no list of keys before its first takeover, which replaces another signer.
    const exposed = await mayUseNsec3(
      this.#zones.filter(
        ({ name, policy }) =>
          !policy.hasNsec3 &&
          !survey.state.lists.has(name) &&
          survey.published(name).versions.length > 0,
      ),
      survey.setup.secondaries.filter(({ id }) => !this.#options.without.includes(id)),
    );
    for (const entry of this.#zones) {
      const { name: zone } = entry;
      if (this.#obstacles.some((one) => one.zone === zone)) continue;
      const { versions, silent, isAnswered } = survey.published(zone);
      const ds: Delegation = delegations.get(zone) ?? new Map();
      if (!isAnswered) {
        const remedy = "At least one secondary must answer this signer's queries over TCP.";
        this.#obstacles.push({ zone, reason: "no secondary answers", remedy });
        continue;
      }
      for (const id of [...silent, ...[...ds.keys()].filter((one) => ds.get(one) === undefined)]) {
        const remedy = `To take over without comparing with that server, add --without ${id}.`;
        this.#obstacles.push({
          zone,
          reason: `${id} does not answer`,
          remedy,
          flag: `--without ${id}`,
        });
      }
      const [served, keys] = [survey.served.get(zone), await this.#roles.keysOf(survey, zone)];
      const misfit =
        served === undefined
          ? unloadedObstacle(keys, versions, ds)
          : !this.#forced.includes(zone) && keyObstacle(entry, served, keys, versions, ds);
      const obstacle =
        misfit ||
        (exposed.has(zone) && nsec3Obstacle) ||
        (await this.#sourceObstacle(survey, entry)) ||
        (served && failures.get(zone));
      if (obstacle) this.#obstacles.push({ flag: `--except ${zone}`, ...obstacle, zone });
    }
  }

  async #sourceObstacle(survey: Survey, zone: Zone): Promise<Obstacle | undefined> {
    const { sourceSerials, served } = survey;
    const asked = zone.sources.filter(({ id }) => !this.#options.without.includes(id));
    const offered = sourceSerials.get(zone.name);
    if (asked.length === 0) return undefined;
    if (
      offered === undefined &&
      this.#zones.some(
        (other) => sourceSerials.has(other.name) && isSame(other.sources, zone.sources),
      )
    )
      return {
        reason: "the source does not serve the zone",
        remedy: "Repair the source. --except ZONE leaves a zone out.",
      };
    if (offered === undefined) {
      const flag = asked.map(({ id }) => `--without ${id}`).join(" ");
      const remedy = `Add ${flag}. Updates that this signer has missed then disappear until the source returns.`;
      return { reason: "the source does not answer", remedy, flag };
    }
    const signed = served.has(zone.name)
      ? await this.#roles.flow.signedSerial(survey, zone.name)
      : undefined;
    if (signed === undefined || !isAfter(signed, offered)) return undefined;
    // An update may have arrived since the survey.
    if (!isAfter(signed, (await serialsOf([zone])).get(zone.name) ?? offered)) return undefined;
    const remedy =
      "Check that the source has the current data, and run knotc -b zone-retransfer ZONE.";
    return { reason: "Knot ignores the source, whose serial it takes for outdated", remedy };
  }

  /** The stored claims are the decision. If this process dies afterwards, the service completes the takeover. */
  async #claim(survey: Survey): Promise<boolean> {
    const { setup, state, served, published, copies, transactions } = survey;
    const claims = new Map<string, number>();
    for (const { name: zone, isFed } of this.#zones) {
      const [own, claim] = [served.get(zone), state.claims.get(zone)];
      if (own === undefined) continue;
      const serials = published(zone).versions.map(({ serial }) => serial);
      const earlier = [copies.get(zone), state.lists.get(zone)].flatMap(
        (list) => list?.since ?? [],
      );
      const newest = latestOf(serials[0] ?? own.serial, ...serials);
      // A false list must not carry the serial out of the secondaries' range.
      const latest = latestOf(newest, ...earlier.filter((one) => !isFarAfter(one, newest)));
      if (
        isFed &&
        claim !== undefined &&
        latest % 2 === setup.parity &&
        !isAfter(latest, own.serial)
      )
        continue;
      claims.set(zone, serialAfter(latest, takeoverLead, setup.parity));
    }
    try {
      await transactions.raiseSerials(claims, (done) =>
        this.#options.onProgress?.(`raising the serials: ${done} of ${claims.size} zones`),
      );
      await this.#emptyJournals(survey, claims);
    } catch (error) {
      this.#obstacles.push({ reason: reasonOf(error), remedy: readLog });
      return false;
    }
    if (this.#obstacles.length > 0) return false;
    for (const [zone, serial] of claims) state.claims.set(zone, serial);
    if (this.#options.isAutomatic) state.tookOverMs = Date.now();
    state.isActive = true;
    await state.save();
    return true;
  }

  /** A new transfer from the source empties a zone's journal, so that the secondaries transfer the zone whole. */
  async #emptyJournals(survey: Survey, claims: ReadonlyMap<string, number>): Promise<void> {
    const { without, onProgress } = this.#options;
    const isLeftOut = ({ id }: Remote): boolean => without.includes(id);
    const isAnyUnseen = survey.setup.secondaries.some(isLeftOut);
    const due: string[] = [];
    for (const { name, sources } of this.#zones) {
      if (!claims.has(name) || !mayClash(survey, name, isAnyUnseen)) continue;
      // Knot would take the data of any source, even if it is outdated.
      const hasSource = survey.sourceSerials.has(name) && !sources.some(isLeftOut);
      (hasSource ? due : this.#doubtful).push(name);
    }
    while (due.length > 0) {
      onProgress?.(`signing again for a whole transfer: ${due.length} zones left`);
      const reason = "Knot cannot transfer and sign the zone again";
      for (const zone of await survey.control.completeFor("zone-retransfer", due.splice(0, 50)))
        this.#obstacles.push({ zone, reason, remedy: readLog });
    }
  }

  async #awaitSecondaries(): Promise<"incomplete" | "complete"> {
    const endMs = performance.now() + 1000 * this.#options.wait;
    const remedy =
      "Check that each secondary lists this signer as a primary, and read its log. The takeover continues in the background: see thsm knot status.";
    for (let pauseMs = 200; ; pauseMs = Math.min(2 * pauseMs, 2000)) {
      const {
        report: round,
        survey,
        problems,
      } = await this.#signer.exclusively(() => this.#roles.round());
      const { state, published, setup } = survey;
      const reports = new Map(round.zones.map((one) => [one.zone, one]));
      const pending = this.#zones.flatMap(({ name: zone }): Obstacle[] => {
        const [report, claim] = [reports.get(zone), state.claims.get(zone)];
        if (report?.role !== "active" || claim === undefined)
          return [{ zone, reason: report?.problem ?? "this signer is not active", remedy }];
        const served = published(zone).versions.filter(({ serial }) => !isAfter(claim, serial));
        const done = new Set([...served.map(({ server }) => server), ...this.#options.without]);
        return setup.secondaries
          .filter(({ id }) => !done.has(id))
          .map(({ id }) => ({
            zone,
            reason: `${id} does not serve this signer's zone yet`,
            remedy,
          }));
      });
      this.#obstacles = [
        ...pending,
        ...problems
          .filter(
            ({ zone, cause }) =>
              !zone && !["peer-silent", "active-silent", "catalog"].includes(cause),
          )
          .map(({ text }) => ({ reason: text, remedy: readLog })),
      ];
      if (this.#obstacles.length === 0 || performance.now() > endMs) {
        if (!this.#wasWatched && (await readReport(setup.directory)) === undefined) {
          const reason = "without its service, this signer becomes a standby when Knot reloads";
          this.#obstacles.push({ reason, remedy: `Run systemctl start ${watchUnit}` });
        } else {
          await this.#signer.exclusively(async () => {
            // Only the service judges this. Without it, status would page for the failed signer until the next round.
            round.standsIn = (await readLastReport(setup.directory))?.standsIn;
            await writeReport(setup.directory, round);
          });
        }
        return this.#obstacles.length === 0 ? "complete" : "incomplete";
      }
      const [first] = this.#obstacles;
      this.#options.onProgress?.(`waiting: ${first?.zone ?? ""} ${first?.reason}`);
      await sleep(pauseMs);
    }
  }
}

/**
 * Whether a secondary may have a foreign signer's version under a serial that is also in this signer's journal. It would apply
 * the journal's changes to that version, and keep the foreign records. The margin covers the updates since the survey.
 */
function mayClash(
  { state, served, published }: Survey,
  zone: string,
  isAnyUnseen: boolean,
): boolean {
  const [own, keys] = [served.get(zone), state.lists.get(zone)?.keys ?? []];
  return published(zone).versions.some(
    (one) =>
      own !== undefined &&
      one.digest !== own.digest &&
      !isAuthentic(one, keys) &&
      (isAnyUnseen || !isAfter(one.serial, own.serial + takeoverLead / 10)),
  );
}

function isAlike(own: Version, published: Version): boolean {
  return (["keys", "zoneSigners", "keySigners"] as const).every(
    (part) => own[part].toSorted().join() === published[part].toSorted().join(),
  );
}
