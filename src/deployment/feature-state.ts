/** @module Applies the table of features to one host. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { readCluster } from "../identity/cluster.js";
import { parseToml, readText } from "../identity/settings-file.js";
import { readPlan } from "./cluster-plan.js";
import { features, type FeatureFacts, type FeatureStep } from "./features.js";
import type { HostRole } from "./layouts.js";

const filesOf: Partial<Record<HostRole, readonly string[]>> = {
  server: ["agent.toml"],
  client: ["client.toml", "pkcs11d.toml"],
};

/** The workstation's `dir` is that of its operator. @throws HsmError if a file is invalid */
export async function readFeatureFacts(role: HostRole, dir: string): Promise<FeatureFacts> {
  const cluster = await readCluster(join(dir, "cluster.toml"));
  if (role === "operator" && existsSync(join(dirname(dir), "plan.toml")))
    return { role: "workstation", cluster, files: {}, plan: (await readPlan(dirname(dir))).plan };
  const files: Record<string, FeatureFacts["files"][string]> = {};
  for (const name of filesOf[role] ?? [`${role}.toml`])
    if (existsSync(join(dir, name))) files[name] = parseToml(await readText(join(dir, name)));
  const has = (name: string): boolean => existsSync(join(dir, name));
  const hasIdentityFile = has("identity.json") && !["client.toml", "operator.toml"].some(has);
  return { role, cluster, files, hasIdentityFile };
}

export function isStepOf({ on }: FeatureStep, { role }: FeatureFacts): boolean {
  return on === role || (on === "host" && role !== "workstation");
}

/** The features that are known to be off. With `isLocal`, only this host's steps count. */
export function missingFeatures(facts: FeatureFacts, isLocal: boolean = false): string[] {
  const isOpen = (step: FeatureStep): boolean =>
    step.isDone(facts) === false && (!isLocal || isStepOf(step, facts));
  return features.flatMap(({ name, steps }) => (steps.some(isOpen) ? name : []));
}

/** Only a note, because the operator may have chosen so, or may still want to return. */
export function notesOnFeatures(facts: FeatureFacts, isLocal: boolean = false): string[] {
  const missing = missingFeatures(facts, isLocal).join(", ");
  if (missing === "") return [];
  return [`these default features are off: ${missing}. See thsm cluster upgrade --dry-run`];
}

/** By file. These are not in the bundle or the roster, where earlier releases would reject them. */
export function settingsOfNewHosts(): Record<string, Record<string, true>> {
  const files: Record<string, Record<string, true>> = {};
  for (const { setting } of features.flatMap(({ steps }) => steps))
    if (setting?.value === true) (files[setting.file] ??= {})[setting.name] = true;
  return files;
}

export function describeStep(
  { setting, command, manual }: FeatureStep,
  quote: string = "",
): string {
  return setting
    ? `set ${quote}${setting.name} = ${setting.value}${quote} in ${quote}${setting.file}${quote}`
    : (manual ?? `run ${quote}thsm ${command}${quote}`);
}

export function describeHosts(on: FeatureStep["on"]): string {
  return on === "workstation" ? "the workstation" : `each ${on}`;
}
