/** @module What a running agent has applied, in a file for `thsm agent` and `thsm doctor`, which need no login for it. */
import { hash } from "node:crypto";
import { join } from "node:path";
import { isLocked } from "../identity/process-lock.js";
import { readStateFile } from "../identity/state-file.js";
import { IsArray, IsInt, IsString } from "../base/validation/validators.js";
import { agentFiles, type AgentConfig } from "./agent-config.js";

export class AgentState {
  /** The `settingsDigest`, and the roster as `version hash`, that the server has loaded. Empty until that is known. */
  @IsString() readonly settings: string = "";
  @IsString() readonly roster: string = "";
  /** Of all streams together, in bytes; 0 while unknown. */
  @IsInt() readonly capacity: number = 0;
  @IsArray() @IsString({ each: true }) readonly warnings: readonly string[] = [];
  /** The folder that `warnings` name as set aside, or `repairRequest` while a copy is damaged. Otherwise it is empty. */
  @IsString() readonly repair: string = "";
}

export function settingsDigest(config: AgentConfig): string {
  return hash("sha256", JSON.stringify(config));
}

/** Undefined if no agent is running. */
export async function readAgentState(dir: string): Promise<AgentState | undefined> {
  if (!(await isLocked(dir, agentFiles.lock))) return undefined;
  return (await readStateFile(AgentState, join(dir, agentFiles.state))) ?? new AgentState();
}
