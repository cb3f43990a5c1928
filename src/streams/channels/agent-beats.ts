/** @module The agents' heartbeats. An agent has no identity key, so they are unsigned, and any NATS server can forge them. */
import type { NatsConnection, Subscription } from "nats";
import { unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { memberName } from "../../identity/names.js";
import { parseJson, validatedKnown } from "../../base/validation/validate.js";
import { IsIn, IsInt, IsString, Matches, MaxLength } from "../../base/validation/validators.js";
import { softwareForm } from "../wire/beats.js";
import { retentionForm, whenFullModes, type WhenFull } from "../layout/eviction.js";
import {
  formatVersion,
  IsList,
  IsListOf,
  IsName,
  IsText,
  IsVersion,
  MayBeAbsent,
} from "../wire/fields.js";
import { mostFindings, ReportedFinding } from "../wire/finding.js";
import { streamNames } from "../wire/subjects.js";

export const agentBeatMs = 500;

/**
 * Any member can have NATS send a stored message to a heartbeat's subject, and since nats-server 2.12 without headers.
 * But no such message has this reply subject.
 */
export const agentMark = "thsm.v1.agent-mark";

export function agentBeatSubject(server: string): string {
  return `thsm.v1.agent.${server}`;
}

/** Readers only compare it. */
export function rosterMark({ roster }: Pick<Cluster, "roster">): string {
  return `${roster?.version} ${roster?.hash}`;
}

export class AgentBeat {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly server!: string;
  /** The position of the server among all servers. */
  @IsInt() readonly index!: number;
  /** The `rosterMark` of what the server has loaded. Empty until the agent has checked that. */
  @Matches(/^(\d+ [0-9a-f]{64})?$/) readonly roster!: string;
  /** The storage that the server allows, in bytes. */
  @IsInt() readonly storage!: number;
  /** The part of it for THSM_KEY. */
  @IsInt() readonly keyStorage!: number;
  /** The agent's version. */
  @Matches(softwareForm) readonly software!: string;
  /** The members that this agent has suspended. */
  @IsList(memberName, 0, 1024, 64) readonly suspended!: readonly string[];
  /** This server's setting. */
  @IsIn(whenFullModes) readonly whenFull!: WhenFull;
  @MayBeAbsent() @Matches(retentionForm) readonly retention?: string | undefined;
  /** The time since the server or its agent started, or a roster was loaded. */
  @IsInt() readonly unchangedMs!: number;
  /** Absent in release 0.6.0. */
  @MayBeAbsent()
  @IsListOf(ReportedFinding, mostFindings)
  readonly findings?: readonly ReportedFinding[];
  /** `last sum` of the server's copy of THSM_KEY. Absent while that is unchecked, corrupt or has a gap. */
  @MayBeAbsent() @Matches(/^\d{1,16} [0-9a-f]{1,16}$/) readonly copy?: string | undefined;
  /** Of any stream. */
  @MayBeAbsent() @IsText(200) readonly damage?: string | undefined;
  @MayBeAbsent()
  @IsList(/^THSM_[A-Z]+$/, 1, 16, 32)
  readonly damagedStreams?: readonly string[] | undefined;
  /** `STREAM first last missing` for each large stream. Absent without a monitoring port. */
  @MayBeAbsent()
  @IsList(/^THSM_[A-Z]+ \d{1,16} \d{1,16} \d{1,16}$/, 1, 16, 100)
  readonly counters?: readonly string[] | undefined;
  /** The request for evidence that precedes a repair, and this server's signed answer to another's request. */
  @MayBeAbsent()
  @Matches(/^[0-9a-f]{32} \d{1,16}( \d{1,16}-\d{1,16}){0,64}$/)
  readonly question?: string | undefined;
  @MayBeAbsent() @IsString() @MaxLength(16_384) readonly answer?: string | undefined;
}

export function damagedStreamsOf({
  damage,
  damagedStreams = [streamNames.keys],
}: Pick<AgentBeat, "damage" | "damagedStreams">): readonly string[] {
  return damage === undefined ? [] : damagedStreams;
}

/** Ignores a heartbeat without `agentMark`. */
export function onAgentBeat(
  connection: NatsConnection,
  listener: (beat: AgentBeat) => void,
): Subscription {
  return connection.subscribe(agentBeatSubject("*"), {
    callback(error, message) {
      if (error !== null) return;
      if (message.headers !== undefined || message.reply !== agentMark) return;
      const beat = unlessRefused(() =>
        validatedKnown(AgentBeat, parseJson(message.data), "ERR_INVALID_MESSAGE"),
      );
      if (beat === undefined || message.subject !== agentBeatSubject(beat.server)) return;
      listener(beat);
    },
  });
}
