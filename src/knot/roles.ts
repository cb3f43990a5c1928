/**
 * @module Keeps Knot's running configuration in line with this signer's role. Knot always starts as a standby.
 *
 * Only a takeover gives a signer a published zone. The secondaries then show who has it, because one signer's serials are
 * even and the other's are odd. A signer rolls keys only while the secondaries serve its own serials.
 */
import { dnskeyIn, dsOf } from "../dns/dnskey.js";
import { stampOf } from "../base/util/file-stamp.js";
import { judgeAdditions, type Addition } from "./additions.js";
import { applyMembers, applyPermissions } from "./apply.js";
import { isAuthentic, misfitOf, signersOf, withRestartedWaits } from "./fit.js";
import { Flow } from "./flow.js";
import { follow } from "./follow.js";
import { isSame, submittedKsk, type ListedKey } from "./key-lists.js";
import { failureOf, problemOf, type PairCause, type Problem } from "./problems.js";
import type { Report, ZoneReport } from "./report.js";
import type { Permissions } from "./running.js";
import {
  hasReached,
  isAfter,
  latestOf,
  serialAfter,
  takeoverLead,
  unknownSerial,
} from "./serials.js";
import type { Zone } from "./setup.js";
import type { Signer, Survey } from "./signer.js";
import { newestOf, type Version } from "./versions.js";

interface Verdict {
  readonly role: ZoneReport["role"];
  readonly feeds: boolean;
  readonly problem?: Problem | undefined;
  /** The zone needs this serial before it may be fed. */
  readonly least?: number | undefined;
}

export interface Round {
  readonly report: Report;
  readonly survey: Survey;
  readonly problems: Problem[];
  /** Knot's configuration has changed, so the next step may be possible soon. */
  readonly hasChanged: boolean;
}

/** keymgr needs a process for each zone, so a round looks at only some zones for changes that the apex does not show. */
const mostListed = 20;

export class Roles {
  readonly flow: Flow = new Flow();
  readonly #signer: Signer;
  /** The zone that was listed longest ago comes first. */
  readonly #listed = new Map<string, { stamp: string; apex: string }>();
  /** A secondary that is down will return with its last version. */
  readonly #lastPublished = new Map<string, readonly Version[]>();
  /** That of Knot's socket. While Knot was stopped, its database may have been replaced. */
  #stamp: string | undefined;
  readonly #forced: readonly string[];

  /** The `forced` zones are published even if their keys do not fit. */
  constructor(signer: Signer, forced: readonly string[] = []) {
    this.#signer = signer;
    this.#forced = forced;
  }

  /** Needs the signer's lock. A failure of one zone, or of the disk, does not affect the other steps. */
  async round(): Promise<Round> {
    const [timeMs, stamp] = [Date.now(), stampOf(this.#signer.socket)];
    const survey = await this.#signer.survey();
    const { setup, state, served } = survey;
    const problems = [...setup.faults.map((text) => problemOf("setup", text)), ...survey.problems];
    if (stamp !== (this.#stamp ?? stamp)) this.#listed.clear();
    this.#stamp = stamp;
    const names = new Set(setup.zones.map(({ name }) => name));
    const outdated = [...this.#listed].filter(
      ([name, listed]) => listed.stamp !== survey.kaspStamp || !names.has(name),
    );
    for (const [name] of outdated.slice(0, mostListed)) this.#listed.delete(name);

    const verdicts = await this.#decideAll(survey);
    await raiseSerials(survey, verdicts);
    const wanted = new Map<string, Permissions>();
    for (const [{ name, policy }, { role, feeds }] of verdicts) {
      const mayRoll = setup.faults.length === 0 && (role === "active" || role === "new");
      wanted.set(name, { feeds, rolls: mayRoll && policy.isAutomatic });
    }
    const attempt = <T>(cause: PairCause, step: Promise<T>): Promise<T | undefined> =>
      step.catch((error: unknown) => void problems.push(failureOf(error, cause)));
    await attempt(
      "unsent",
      state.save().then(() => this.#signer.send(survey)),
    );
    // A faulty member must not hold up a change of the role, so the members have a transaction of their own.
    const hasChanged =
      (await attempt("unconfigured", applyPermissions(this.#signer, survey, wanted))) === true ||
      (await attempt("catalog", applyMembers(this.#signer, survey))) === true;
    problems.push(...(await this.flow.catalogStalls(survey)));
    const zones = Array.from(verdicts, ([{ name, policy }, { role, problem }]): ZoneReport => {
      const rollovers = wanted.get(name)?.rolls ? "automatic" : "paused";
      const keys = role === "active" ? state.lists.get(name)?.keys : undefined;
      const ksk = submittedKsk(keys ?? [], survey.time);
      return {
        zone: name,
        role,
        serial: served.get(name)?.serial,
        publishedSerial: newestOf(survey.published(name).versions)?.serial,
        rollovers: policy.isAutomatic ? rollovers : "manual",
        problem: problem?.text,
        awaitedDs: ksk && dsOf(name, dnskeyIn(Buffer.from(ksk.dnskey, "base64"))),
        awaitedSinceMs: ksk && 1000 * ksk.ready,
      };
    });
    const isStandby = zones.some(({ role }) => role === "standby");
    if (setup.pair && state.lists.size > 0 && !survey.sourceSerials.has(setup.pair.peerZone))
      problems.push(problemOf(isStandby ? "active-silent" : "peer-silent"));
    const { tookOverMs } = state;
    const report = { timeMs, stamp, tookOverMs, zones, problems: problems.map(({ text }) => text) };
    for (const [{ name }, { problem }] of verdicts)
      if (problem !== undefined) problems.push({ ...problem, zone: name });
    return { report, survey, problems, hasChanged };
  }

  async #decideAll(survey: Survey): Promise<Map<Zone, Verdict>> {
    const { setup, state } = survey;
    const verdicts = new Map<Zone, Verdict>();
    const decide = async (zone: Zone, addition?: Addition): Promise<void> => {
      const verdict = await this.#decide(survey, zone, addition).catch(
        (error: unknown): Verdict => {
          const isOwn = state.claims.has(zone.name);
          return {
            role: isOwn ? "waiting" : "standby",
            feeds: isOwn && zone.isFed,
            problem: failureOf(error),
          };
        },
      );
      const isActive = verdict.role === "active";
      const stall = await this.flow.stallOf(survey, zone, isActive).catch(failureOf);
      verdicts.set(zone, {
        ...verdict,
        problem: isActive ? (stall ?? verdict.problem) : (verdict.problem ?? stall),
      });
    };
    // A zone that no secondary serves shows no takeover, so it goes with the others.
    const published = setup.zones.filter(({ name }) => survey.published(name).versions.length > 0);
    const claimed = state.claims.size;
    for (const zone of published) await decide(zone);
    if (state.claims.size < claimed && !published.some(({ name }) => state.claims.has(name)))
      state.claims.clear();
    const roles = new Set(verdicts.values().map(({ role }) => role));
    const others = setup.zones.filter((zone) => !verdicts.has(zone));
    const additions = await judgeAdditions(survey, others, roles);
    for (const zone of others) await decide(zone, additions.get(zone.name));
    return verdicts;
  }

  async #decide(survey: Survey, zone: Zone, addition: Addition | undefined): Promise<Verdict> {
    const { state, setup } = survey;
    const { name } = zone;
    const { versions, isAnswered } = survey.published(name);
    const [served, newest] = [survey.served.get(name), newestOf(versions)];
    if (addition === "added" && served === undefined)
      return {
        role: "new",
        feeds: false,
        problem: problemOf(state.lists.has(name) ? "not-returned" : "not-loaded"),
      };
    if (
      addition === "foreign-ds" &&
      served &&
      state.claims.has(name) &&
      !this.#forced.includes(name)
    )
      return { role: "waiting", feeds: false, problem: problemOf(addition) };
    if (served && (addition === "added" || setup.secondaries.length === 0))
      claimAdded(survey, name, served.serial);
    const [stored, since] = [state.claims.get(name), survey.copies.get(name)?.since];
    // After a restore, the standby knows of a later takeover by this signer, and would ignore the lists of an earlier one.
    if (stored !== undefined && since !== undefined && since % 2 === setup.parity)
      state.claims.set(name, latestOf(stored, since));
    const claim = state.claims.get(name);
    const verdict = claim === undefined ? undefined : await this.#lead(survey, zone, claim);
    if (verdict !== undefined) return verdict;
    // Also after --except, only the signer of the latest takeover may generate keys for a new zone.
    if (state.claims.delete(name)) state.isActive = false;
    await follow(survey, name);
    const list = state.lists.get(name);
    const standby = (cause?: PairCause, text?: string): Verdict => ({
      role: list === undefined ? "shadow" : "standby",
      feeds: false,
      problem: cause && problemOf(cause, text),
    });
    if (!isAnswered) return standby("no-answer");
    if (addition && addition !== "added" && (served === undefined || list || zone.isMember))
      return standby(addition);
    if (served === undefined) return standby("not-loaded");
    if (list === undefined) return standby();
    if (newest === undefined) return standby("unserved");
    if (list.since % 2 === setup.parity)
      return standby(newest.serial % 2 === setup.parity ? "state-lost" : "no-news");
    const misfit = misfitOf(served, list.keys, newest, newest.keys);
    return misfit === undefined ? standby() : standby("misfit", misfit);
  }

  /** Undefined if the other signer has taken the zone over since. */
  async #lead(survey: Survey, zone: Zone, claim: number): Promise<Verdict | undefined> {
    const { state, setup } = survey;
    const { name, isFed } = zone;
    const [served, copy] = [survey.served.get(name), survey.copies.get(name)];
    const { versions, silent, isAnswered } = survey.published(name);
    const isTakeover = (serial: number): boolean =>
      setup.pair !== undefined && serial % 2 !== setup.parity && isAfter(serial, claim);
    let keys = await this.keysOf(survey, name);
    const authentic = versions.filter((one) => isAuthentic(one, keys));
    const newest = newestOf(authentic) ?? newestOf(versions);
    if (authentic.length > 0 && newest !== undefined && isTakeover(newest.serial)) return undefined;
    // The other signer's word counts only if a secondary might confirm it.
    if (authentic.length < setup.secondaries.length && copy && isTakeover(copy.since))
      return undefined;

    const waiting = (cause: PairCause, text?: string): Verdict => ({
      role: "waiting",
      feeds: isFed,
      problem: problemOf(cause, text),
    });
    const isAccepted = newest === undefined || !isAfter(claim, newest.serial);
    const isBehind =
      served && newest && !isAfter(served.serial, newest.serial) && served.digest !== newest.digest;
    const misfit = served && newest && misfitOf(served, keys, newest, signersOf(newest));
    if (isFed && isBehind && authentic.length > 0) return { ...waiting("restored"), feeds: false };
    // Until the secondaries accept a takeover, the other signer rolls on. After a restore, its list is the newer one.
    const mayBeOutdated = !isAccepted || (!isFed && (!served || isBehind || misfit));
    // The comparisons below decide whether a list that cannot be applied matters.
    const followed = mayBeOutdated && (await follow(survey, name).catch(failureOf));
    if (followed === true) return waiting("loading");
    const absent = this.#lastPublished.get(name)?.filter(({ server }) => silent.includes(server));
    this.#lastPublished.set(name, [...authentic, ...(absent ?? [])]);
    keys = await this.#restartWaits(survey, zone, keys);
    if (!isAnswered) return waiting("no-answer");
    if (served === undefined && followed) return waiting(followed.cause, followed.text);
    if (newest !== undefined && authentic.length === 0 && isAccepted)
      return waiting(
        "foreign",
        `${newest.server} serves a zone that none of this signer's keys has signed`,
      );
    if (served === undefined) return waiting("not-loaded");
    // Knot would generate a KSK that the parent does not name.
    if (keys.length === 0) return waiting("keys-lost");
    if (zone.isMember && newest === undefined && (await hasFormerData(survey, name)))
      return { ...waiting("former-data"), feeds: false };
    let least: number | undefined;
    if (!isFed) {
      if (misfit && !this.#forced.includes(name))
        return waiting("misfit", `${misfit}: run thsm knot takeover`);
      if (isBehind && isAccepted && !(await hasCaughtUp(survey, name, served, newest)))
        return waiting("outdated");
      // After a restore, a secondary that is down may have a later serial than the others.
      const wanted = isBehind
        ? latestOf(claim, serialAfter(newest.serial, takeoverLead / 10, setup.parity))
        : claim;
      if (isAfter(wanted, served.serial)) least = wanted;
    }
    if (!isAccepted) return { ...waiting("unaccepted"), feeds: true, least };

    let list = state.lists.get(name);
    const isCurrent = list?.since === claim && isSame(list.keys, keys);
    if (!isCurrent) {
      const revision = Math.max(
        list?.since === claim ? list.revision + 1 : 0,
        Math.floor(Date.now() / 1000),
      );
      state.lists.set(name, (list = { zone: name, since: claim, revision, keys }));
    }
    const cause =
      newest === undefined
        ? "unserved"
        : !setup.pair || isSame(list, copy)
          ? undefined
          : "unconfirmed";
    return { role: "active", feeds: true, least, problem: cause && problemOf(cause) };
  }

  /** keymgr is asked only if the keys may have changed. */
  async keysOf(survey: Survey, name: string): Promise<readonly ListedKey[]> {
    const { keys, zoneSigners, algorithms } = survey.served.get(name) ?? {};
    const apex = JSON.stringify([keys, zoneSigners, algorithms]);
    const known = survey.state.lists.get(name)?.keys;
    if (known !== undefined && this.#listed.get(name)?.apex === apex) return known;
    this.#listed.delete(name);
    const listed = await survey.kasp.list(name, known);
    if (isSame(listed, known)) this.#listed.set(name, { stamp: survey.kaspStamp, apex });
    return listed;
  }

  async #restartWaits(
    { kasp, time: now }: Survey,
    { name, policy }: Zone,
    keys: readonly ListedKey[],
  ): Promise<readonly ListedKey[]> {
    const published = this.#lastPublished.get(name);
    if (published === undefined || !policy.isAutomatic) return keys;
    if (isSame(keys, withRestartedWaits(keys, published, policy, now))) return keys;
    this.#listed.delete(name);
    const present = await kasp.list(name, keys);
    const wanted = withRestartedWaits(present, published, policy, now);
    await kasp.replace(name, present, wanted);
    return wanted;
  }
}

/** A restored signer must not publish old records or a withdrawn key under a new serial. */
async function hasCaughtUp(
  { kasp, control, sourceSerials }: Survey,
  zone: string,
  served: Version,
  published: Version,
): Promise<boolean> {
  const [signed, offered] = [await kasp.sourceSerial(zone), sourceSerials.get(zone)];
  if (signed === undefined || offered === undefined) return false;
  if (hasReached(signed, offered)) return served.keys.every((key) => published.keys.includes(key));
  await control.run("zone-refresh", zone);
  return false;
}

/** Whether a returning member is still waiting for its first transfer. */
async function hasFormerData({ kasp, sourceSerials }: Survey, zone: string): Promise<boolean> {
  return (
    (await kasp.sourceSerial(zone)) === unknownSerial && sourceSerials.get(zone) !== unknownSerial
  );
}

/** The claim must be newer than any list from before the zone's removal. A single signer needs no lead over another. */
function claimAdded({ setup, state, copies }: Survey, zone: string, serial: number): void {
  const earlier = [state.lists.get(zone), copies.get(zone)].flatMap((list) => list?.since ?? []);
  const claim = state.claims.get(zone);
  if (setup.pair)
    state.claims.set(
      zone,
      claim ?? serialAfter(latestOf(serial, ...earlier), takeoverLead, setup.parity),
    );
  else if (claim === undefined || isAfter(claim, serial))
    state.claims.set(zone, serial - (serial % 2));
}

/** A zone whose serial may still be too low stays unpublished. */
async function raiseSerials({ transactions }: Survey, verdicts: Map<Zone, Verdict>): Promise<void> {
  const due = [...verdicts].flatMap(([zone, { least }]) =>
    least === undefined ? [] : { zone, least },
  );
  await transactions
    .raiseSerials(new Map(due.map(({ zone, least }) => [zone.name, least])))
    .catch((error: unknown) => {
      for (const { zone } of due)
        verdicts.set(zone, { role: "waiting", feeds: false, problem: failureOf(error) });
    });
}
