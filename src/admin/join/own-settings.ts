/** @module The protective settings that a host has, or had before it lost a file, and which of them a bundle lowers. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { bundleName, parseBundle, type Bundle } from "../../deployment/bundle.js";
import { unlessRefused } from "../../base/errors.js";
import { keysBeside } from "../../identity/key-settings.js";
import type { Roster } from "../../identity/roster.js";
import { productionDelayDays, type StartingSettings } from "../../identity/roster-change.js";
import { formatRow } from "../../identity/roster-text.js";
import { parseToml, readText } from "../../identity/settings-file.js";
import { majorityOf } from "../../base/util/threshold.js";
import { newestOf } from "../roster/proposal.js";
import type { Host } from "./host.js";

/** The last bundle that this host's administrator has confirmed. */
export async function heldBundle({ dir }: Host): Promise<Bundle | undefined> {
  const text = await readText(join(dir, bundleName)).catch(() => "");
  return unlessRefused(() => parseBundle(text, bundleName));
}

/** Only a node has a deletion delay of its own, and only a client a threshold. `keys` is this host's section. */
export async function ownSettings(
  host: Host,
  keys: StartingSettings["keys"],
  offered: StartingSettings,
  rosters: readonly Roster[],
): Promise<StartingSettings> {
  const { dir, role } = host;
  const config = join(dir, `${role}.toml`);
  const { destroyDelayDays = productionDelayDays, threshold } = existsSync(config)
    ? parseToml(await readText(config))
    : await safestKnown(host, offered, rosters, keys === undefined);
  return {
    destroyDelayDays: role === "node" ? Number(destroyDelayDays) : offered.destroyDelayDays,
    ...(keys && { keys: keysBeside(rosters.at(-1), keys) }),
    ...(role === "client" && typeof threshold === "number" && { threshold }),
  };
}

/** Nobody confirms the bundle from which a lost file is written again, so it must not lower what the host knows. */
async function safestKnown(
  host: Host,
  offered: StartingSettings,
  rosters: readonly Roster[],
  isDealing: boolean,
): Promise<Record<"destroyDelayDays" | "threshold", number | undefined>> {
  const approved = rosters.findLast(({ change }) => change?.settings)?.change?.settings;
  const known = [offered, (await heldBundle(host))?.file.settings, approved].flatMap(
    (one) => one ?? [],
  );
  const nodes = newestOf(rosters).parties.length;
  const thresholds = known.flatMap(({ threshold }) => threshold ?? []).filter((k) => k <= nodes);
  return {
    destroyDelayDays: Math.max(...known.map((one) => one.destroyDelayDays)),
    threshold: isDealing && thresholds.length > 0 ? Math.max(...thresholds) : undefined,
  };
}

/** A line for each protection that is weaker in `next`. Two lists of settings are too easily misread. */
export function loweredLines(
  own: StartingSettings,
  next: StartingSettings,
  nodes: number,
): string[] {
  const thresholdOf = ({ threshold, keys }: StartingSettings): number =>
    Math.max(threshold ?? keys?.threshold ?? 0, majorityOf(nodes));
  const lowers = (name: string, valueOf: (one: StartingSettings) => number): string | false =>
    valueOf(next) < valueOf(own) &&
    formatRow("LOWERS", `${name} from ${valueOf(own)} to ${valueOf(next)}`);
  return [
    lowers("the deletion delay, in days,", (one) => one.destroyDelayDays),
    lowers("the threshold of new keys", thresholdOf),
    hasCustodians(own) && hasCustodians(next) && lowers("the custodian threshold", openingOf),
    hasCustodians(own) &&
      !hasCustodians(next) &&
      formatRow("ENDS", "backups of new keys for the custodians in [keys]"),
    own.keys !== undefined &&
      !next.keys &&
      formatRow("ENDS", "the section [keys], on which all members must agree"),
  ].filter((line) => line !== false);
}

function hasCustodians({ keys }: StartingSettings): boolean {
  return (keys?.custodians?.length ?? 0) > 0;
}

function openingOf({ keys }: StartingSettings): number {
  return keys?.custodianThreshold ?? 2;
}
