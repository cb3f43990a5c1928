/** @module The agents' heartbeats. An agent has no identity key, so they are unsigned, and any NATS server can forge them. */
import type { NatsConnection, Subscription } from "nats";
import { unlessRefused } from "../errors.js";
import { memberName } from "../identity/names.js";
import { parseJson, validated } from "../validation/validate.js";
import {
  ArrayMaxSize,
  IsArray,
  IsIn,
  IsInt,
  IsString,
  Matches,
  MaxLength,
} from "../validation/validators.js";
import { softwareForm } from "./wire/beats.js";
import { whenFullModes, type WhenFull } from "./eviction.js";
import { formatVersion, IsList, IsName, IsVersion, MayBeAbsent } from "./wire/fields.js";

export const agentBeatMs = 500;

/**
 * Any member can have NATS send a stored message to a heartbeat's subject, and since nats-server 2.12 without headers.
 * But no such message has this reply subject. Agents of release 0.3.0 do not set it.
 */
export const agentMark = "thsm.v1.agent-mark";
const markedMs = 5000;

export function agentBeatSubject(server: string): string {
  return `thsm.v1.agent.${server}`;
}

export class AgentBeat {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly server!: string;
  /** The position of the server among all servers. */
  @IsInt() readonly index!: number;
  /** `version hash` of the roster that the server has loaded. Empty until the agent has checked that. */
  @Matches(/^(\d+ [0-9a-f]{64})?$/) readonly roster!: string;
  /** The storage that the server allows, in bytes. */
  @IsInt() readonly storage!: number;
  /** The part of it for THSM_KEY. Release 0.3.0 neither sends nor reads it. */
  @MayBeAbsent() @IsInt() readonly keyStorage?: number;
  /** The agent's version. Release 0.3.0, the first with agents, neither sends nor reads it. */
  @MayBeAbsent() @Matches(softwareForm) readonly software?: string;
  /** The members that this agent has suspended. Release 0.3.0 neither sends nor reads it. */
  @MayBeAbsent() @IsList(memberName, 0, 1024, 64) readonly suspended?: readonly string[];
  /** This server's setting. Release 0.3.0 neither sends nor reads it. */
  @MayBeAbsent() @IsIn(whenFullModes) readonly whenFull?: WhenFull;
  /** The time since the server or its agent started, or a roster was loaded. Release 0.3.0 neither sends nor reads it. */
  @MayBeAbsent() @IsInt() readonly unchangedMs?: number;
  @IsArray()
  @ArrayMaxSize(16)
  @IsString({ each: true })
  @MaxLength(1000, { each: true })
  readonly warnings!: readonly string[];
}

/** A heartbeat without the mark loses the fields that release 0.3.0 lacks, and does not replace a marked one. */
export function onAgentBeat(
  connection: NatsConnection,
  listener: (beat: AgentBeat) => void,
  onDenied?: () => void,
): Subscription {
  const fields = new Set(Object.keys(new AgentBeat()));
  const newer = new Set(["software", "suspended", "whenFull", "keyStorage", "unchangedMs"]);
  const markedAtMs = new Map<number | string, number>();
  return connection.subscribe(agentBeatSubject("*"), {
    callback(error, message) {
      if (error !== null) return onDenied?.();
      if (message.headers !== undefined) return;
      const [isMarked, nowMs] = [message.reply === agentMark, performance.now()];
      const beat = unlessRefused(() => {
        // Later versions may add fields.
        const known = Object.entries(parseJson(message.data) ?? {}).filter(
          ([name]) => fields.has(name) && (isMarked || !newer.has(name)),
        );
        return validated(AgentBeat, Object.fromEntries(known), "ERR_INVALID_MESSAGE");
      });
      if (beat === undefined || message.subject !== agentBeatSubject(beat.server)) return;
      const names = [beat.index, beat.server];
      if (isMarked) for (const name of names) markedAtMs.set(name, nowMs);
      else if (names.some((name) => nowMs < (markedAtMs.get(name) ?? -Infinity) + markedMs)) return;
      listener(beat);
    },
  });
}
