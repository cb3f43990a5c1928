/** @module `thsm.v1.beat.<node>`: what a node says of itself again and again. Not stored; signed all the same. */
import { IsIn, Matches } from "../validators.js";
import {
  formatVersion,
  IsCount,
  IsList,
  IsName,
  IsRandomId,
  IsText,
  IsTime,
  IsVersion,
  MayBeAbsent,
} from "./fields.js";

const softwareForm = /^\d{1,6}\.\d{1,6}\.\d{1,6}(-[0-9A-Za-z.-]{1,32})?$/;

export class Heartbeat {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  @IsRandomId() readonly boot!: string;
  /** Grows by one with each beat of a boot, but for answers to a roll call. */
  @IsCount() readonly beat!: number;
  /** Inputs waiting for a worker. */
  @IsCount() readonly queued!: number;
  @IsCount() readonly activeKeys!: number;
  /** Version of the node's software. */
  @MayBeAbsent() @Matches(softwareForm) readonly software?: string;
  /** Signature shares made since it started. */
  @MayBeAbsent() @IsCount() readonly signed?: number;
  /** Why the node refuses to sign anything: the streams are not those that it knew. */
  @MayBeAbsent() @IsText(400) readonly halted?: string;
  /**
   * What keeps it from answering: room on its own disk, or a stream that takes what it says. Clients count no such beat as
   * a sign of life; those before 0.2.0 do not know the field, and so refuse the beat.
   */
  @MayBeAbsent() @IsIn(["room", "streams"]) readonly lacks?: "room" | "streams";
  @IsTime() readonly time!: string;
}

/** "seats": it reads requests at seats, and THSM_REQ has several messages on one subject. */
export type Skill = "seats";

/**
 * What this life of a node can do that others have to know before they rely on it. A message of its own, for members of
 * earlier versions take a heartbeat that says more than they know for none.
 */
export class NodeSkills {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  @IsRandomId() readonly boot!: string;
  /** Later versions know others. */
  @IsList(/^[a-z-]{1,40}$/, 1, 64, 40) readonly skills!: string[];
  @IsTime() readonly time!: string;
}

/** Each list of `NodeShares` has at most this many key ids, because every client receives it every second. */
export const mostListedKeys = 256;

/** Where a node's disk and THSM_KEY disagree. A node sends it before each heartbeat, and only while they disagree. */
export class NodeShares {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  @IsRandomId() readonly boot!: string;
  /** Active keys whose record names this node as a holder, although it has no share of that dealing. */
  @IsList(/^[0-9a-f]{32}$/, 0, mostListedKeys, 32) readonly missing!: string[];
  /** Keys of which it has a share that THSM_KEY has no record of. */
  @IsList(/^[0-9a-f]{32}$/, 0, mostListedKeys, 32) readonly unrecorded!: string[];
  @IsTime() readonly time!: string;
}

export type ShareGaps = Pick<NodeShares, "missing" | "unrecorded">;
