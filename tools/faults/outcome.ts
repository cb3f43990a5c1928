/** @module Judges whether the calls during a fault stayed within its limits. */
import type { Call } from "./calls.js";
import type { Fault } from "./schedule.js";

/** In milliseconds since 1970, as all times here. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** When a fault was. */
export interface Course {
  readonly fault: Fault;
  readonly begin: number;
  /** When the trouble ended. */
  readonly healed: number;
  /** When the client reached no quorum of servers, or nothing at all. */
  readonly outages: readonly Span[];
  /** Processes that ended by themselves. */
  readonly exits: number;
  /** What was away, and `thsm status` did not name. */
  readonly unnamed: readonly string[];
  /** What was hit. */
  readonly note: string;
}

export interface Outcome {
  readonly course: Course;
  readonly calls: number;
  /** Calls that failed though the fault gave them no reason to. */
  readonly failed: readonly Call[];
  /** Calls that failed because the outage, with the elections after it, was longer than a call waits. */
  readonly givenUp: number;
  /** The longest that a call took, in seconds, outages left out. */
  readonly longestS: number;
  /** The longest time in which nobody got a signature, in seconds. */
  readonly pauseS: number;
  /** What half of the signatures took at most while it lasted. */
  readonly medianMs: number;
  readonly isKept: boolean;
}

/** What a call waits for a cluster that is away: `timeoutMs` of client.toml. */
const deadlineMs = 25_000;

/** @param calls those that ended between the fault's begin and the next one's */
export function judge(course: Course, calls: readonly Call[]): Outcome {
  const { fault, outages, exits, unnamed } = course;
  const { waitS } = fault.promised;
  const took = (call: Call): number =>
    call.end -
    call.begin -
    outages.reduce((sum, { from, to }) => {
      const common = Math.min(call.end, to) - Math.max(call.begin, from);
      return sum + Math.max(0, common);
    }, 0);
  // It waited as long as calls do, and the servers were not up to anything yet.
  const mayGiveUp = (call: Call): boolean =>
    took(call) <= waitS * 1000 &&
    outages.some(
      ({ from, to }) =>
        call.begin < to && call.end > from && call.end >= Math.min(from, call.begin) + deadlineMs,
    );
  const errors = calls.filter(({ error }) => error !== undefined);
  const failed = errors.filter((call) => !mayGiveUp(call));
  const longestS = Math.max(0, ...calls.map(took)) / 1000;
  return {
    course,
    calls: calls.length,
    failed,
    givenUp: errors.length - failed.length,
    longestS,
    pauseS: longestPause(course, calls) / 1000,
    medianMs: medianMs(course, calls),
    isKept: failed.length === 0 && longestS <= waitS && exits === 0 && unnamed.length === 0,
  };
}

function longestPause({ begin }: Course, calls: readonly Call[]): number {
  const successes = calls.filter(({ error }) => error === undefined).map(({ end }) => end);
  const times = [begin, ...successes.toSorted((one, other) => one - other)];
  return Math.max(0, ...times.slice(1).map((time, index) => time - (times[index] ?? time)));
}

function medianMs({ begin, healed }: Course, calls: readonly Call[]): number {
  const times = calls
    .filter((call) => call.error === undefined && call.begin >= begin && call.end <= healed)
    .map((call) => call.end - call.begin)
    .toSorted((one, other) => one - other);
  return times[Math.floor(times.length / 2)] ?? 0;
}

/** Each fault with the calls that ended in its time, which lasts until the next begins. */
export function judgeAll(courses: readonly Course[], calls: readonly Call[]): Outcome[] {
  return courses.map((course, index) => {
    const next = courses[index + 1]?.begin ?? Infinity;
    return judge(
      course,
      calls.filter(({ end }) => end >= course.begin && end < next),
    );
  });
}

/** One line about a fault. */
export function describe(outcome: Outcome): string {
  const { course, calls, failed, givenUp, longestS, pauseS, medianMs: median, isKept } = outcome;
  const { fault, note, exits, unnamed } = course;
  const limit = Number.isFinite(fault.promised.waitS) ? ` of ${fault.promised.waitS}` : "";
  const codes = [...new Set(failed.map(({ caller, error }) => `${caller.split(" ")[0]} ${error}`))];
  return [
    `${isKept ? "kept  " : "BROKEN"} ${fault.name.padEnd(30)}`,
    `${calls} calls, ${failed.length} failed${codes.length > 0 ? ` (${codes.join(", ")})` : ""}`,
    ...(givenUp > 0 ? [`${givenUp} gave up in the outage`] : []),
    `longest ${longestS.toFixed(1)} s${limit}, nobody signed for ${pauseS.toFixed(1)} s, half took ${median} ms`,
    ...(exits > 0 ? [`${exits} processes ended by themselves`] : []),
    ...(unnamed.length > 0 ? [`thsm status does not name ${unnamed.join(", ")}`] : []),
    ...(note === "" ? [] : [note]),
  ].join("; ");
}
