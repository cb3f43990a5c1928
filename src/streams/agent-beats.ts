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
import { softwareForm } from "./beats.js";
import { whenFullModes, type WhenFull } from "./eviction.js";
import { formatVersion, IsList, IsName, IsVersion, MayBeAbsent } from "./fields.js";

export const agentBeatMs = 500;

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
  /** The agent's version. Release 0.3.0, the first with agents, neither sends nor reads it. */
  @MayBeAbsent() @Matches(softwareForm) readonly software?: string;
  /** The members that this agent has suspended. Release 0.3.0 neither sends nor reads it. */
  @MayBeAbsent() @IsList(memberName, 0, 1024, 64) readonly suspended?: readonly string[];
  /** This server's setting. Release 0.3.0 neither sends nor reads it. */
  @MayBeAbsent() @IsIn(whenFullModes) readonly whenFull?: WhenFull;
  @IsArray()
  @ArrayMaxSize(16)
  @IsString({ each: true })
  @MaxLength(1000, { each: true })
  readonly warnings!: readonly string[];
}

export function onAgentBeat(
  connection: NatsConnection,
  listener: (beat: AgentBeat) => void,
): Subscription {
  const fields = new Set(Object.keys(new AgentBeat()));
  return connection.subscribe(agentBeatSubject("*"), {
    callback(error, message) {
      // A member can have a stored message sent here as a reply. That has headers, or keeps its own subject.
      if (error !== null || message.headers !== undefined) return;
      const beat = unlessRefused(() => {
        // Later versions may add fields.
        const known = Object.entries(parseJson(message.data) ?? {}).filter(([name]) =>
          fields.has(name),
        );
        return validated(AgentBeat, Object.fromEntries(known), "ERR_INVALID_MESSAGE");
      });
      if (beat !== undefined && message.subject === agentBeatSubject(beat.server)) listener(beat);
    },
  });
}
