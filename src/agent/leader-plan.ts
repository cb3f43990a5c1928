/**
 * @module Decides when an agent's server should take over the leadership of `THSM_REQ`. A leader at the signing client's
 * site saves up to one round trip per signature. But an election delays signing, so in doubt the leader stays.
 */
import type { PeerInfo } from "@nats-io/jetstream";
import { dayMs } from "../base/util/durations.js";
import { keepsUp } from "../streams/layout/replicas.js";

/** What an agent sees in one pass. Passes are at least a second apart. */
export interface Observation {
  readonly leader: string;
  readonly followers: readonly Pick<PeerInfo, "name" | "current" | "offline" | "active" | "lag">[];
  /** To the leader. */
  readonly roundTripMs: number;
  readonly mayHaveDiverged: boolean;
  /** Whether the newest request's sender is connected to this server. Undefined without a new request, or if the leader is near. */
  readonly isRequestLocal: boolean | undefined;
}

interface LeaderGoal {
  readonly server: string;
  /** A leader with a shorter round trip stays. */
  readonly distanceMs: number;
}

export interface Placement {
  readonly leader: string;
  /** For how many passes in a row that leader has been distant, and its followers healthy. */
  readonly stablePasses: number;
  /** The newest values of `isRequestLocal`. */
  readonly samples: readonly boolean[];
  /** The back-off after the last attempt, and its end on the monotonic clock. */
  readonly pauseMs: number;
  readonly notBeforeMs: number;
}

export const initialPlacement: Placement = {
  leader: "",
  stablePasses: 0,
  samples: [],
  pauseMs: 0,
  notBeforeMs: 0,
};

const minStablePasses = 30;
const sampleCount = { min: 20, max: 300 };
/** Far above half, so that two servers do not both claim the leadership. */
const localFraction = 0.9;
const firstPauseMs = 10 * 60_000;

/** `seen` is undefined for a pass that observed nothing. The back-off counts every attempt, whether or not it succeeds. */
export function planLeader(
  before: Placement,
  seen: Observation | undefined,
  goal: LeaderGoal,
  nowMs: number,
): { readonly placement: Placement; readonly shouldMove: boolean } {
  if (seen === undefined) return { placement: { ...before, stablePasses: 0 }, shouldMove: false };
  const { leader, followers, isRequestLocal } = seen;
  const samples = before.samples.concat(isRequestLocal ?? []).slice(-sampleCount.max);
  const isStable = leader === before.leader && couldMove(seen, goal);
  const stablePasses = isStable ? before.stablePasses + 1 : 0;
  const placement = { ...before, leader, samples, stablePasses };
  const shouldMove =
    stablePasses >= minStablePasses &&
    nowMs >= before.notBeforeMs &&
    followers.every(({ current }) => current) &&
    isSigningLocal(samples);
  if (!shouldMove) return { placement, shouldMove };
  const doubledMs = nowMs < before.notBeforeMs + dayMs ? 2 * before.pauseMs : 0;
  const pauseMs = Math.min(dayMs, Math.max(firstPauseMs, doubledMs));
  return { placement: { ...placement, pauseMs, notBeforeMs: nowMs + pauseMs }, shouldMove };
}

function couldMove(
  { followers, roundTripMs, mayHaveDiverged }: Observation,
  { server, distanceMs }: LeaderGoal,
): boolean {
  return (
    roundTripMs >= distanceMs &&
    !mayHaveDiverged &&
    followers.length >= 2 &&
    followers.some(({ name }) => name === server) &&
    followers.every(keepsUp)
  );
}

function isSigningLocal(samples: readonly boolean[]): boolean {
  return (
    samples.length >= sampleCount.min &&
    samples.at(-1) === true &&
    samples.filter(Boolean).length >= localFraction * samples.length
  );
}
