/** @module The names and protections that a key gets back when it is restored under a new id. Pure. */
import { isDestroyed } from "../../custodians/current-backup.js";
import { stateOf, type KeyState } from "../../custodians/key-state.js";
import type { RestoreOptions } from "../api.js";
import type { ChosenBackup } from "./choose.js";

export interface Protections extends Pick<
  KeyState,
  "token" | "label" | "id" | "undestroyable" | "locked" | "roundTags"
> {
  readonly clients: readonly string[] | undefined;
  /** Undefined if nothing records it. */
  readonly threshold: number | undefined;
  /** What the user must know about the source of these values. */
  readonly remarks: readonly string[];
  /** Why the user must decide first. */
  readonly conflict: string | undefined;
}

/**
 * State files are not signed, and any client can claim a backup for a key of its own. So a state can add a protection
 * and remove none. That of a later id changes neither the token nor the clients, unless `options` confirm it.
 */
export function protectionsOf(
  { backup: { file, hash }, record, states: saved, conflict }: ChosenBackup,
  options: Pick<RestoreOptions, "token" | "clients">,
): Protections {
  const { token = file.token } = options;
  const recorded = record && stateOf(record);
  const all = recorded ? [recorded, ...saved] : saved;
  // Another token's client could otherwise have a ZSK restored locked.
  const states = all.filter((one) => one.key === file.key || one.token === token);
  const present = states.find((one) => one === recorded || one.state === "active") ?? states[0];
  const own = states.find((one) => one === recorded || one.key === file.key);
  const { label, id } = present ?? file;
  const clients = options.clients ?? own?.clients ?? file.clients;
  const joint = "record" in file ? file.record : undefined;
  const thresholds = [joint, ...states].flatMap((one) => one?.threshold ?? []);
  const later = all.filter(
    (one) => one.state === "active" && one.key !== file.key && one.backups.includes(hash),
  );
  const threshold = thresholds.length === 0 ? undefined : Math.max(...thresholds);
  const kept = {
    undestroyable: states.some((one) => one.undestroyable),
    locked: file.requires?.includes("guard") === true || states.some((one) => one.locked),
    roundTags: joint?.roundTags === true || states.some((one) => one.roundTags),
  };
  const stronger = all.filter(
    (one) =>
      (one.locked && !kept.locked) ||
      (one.undestroyable && !kept.undestroyable) ||
      one.threshold > (threshold ?? 0),
  );
  const remarks =
    present === undefined
      ? [unknownText(label, joint !== undefined)]
      : [
          !recorded && isDestroyed(states) && "it was destroyed",
          present.state === "active" && present.ends !== undefined && "its signer had deleted it",
          options.clients === undefined &&
            clients?.join() !== file.clients?.join() &&
            `its clients are ${clients?.join(", ")} instead of ${file.clients?.join(", ") ?? "all"}`,
        ].flatMap((text) => (text ? `key ${label}: by its state file, ${text}` : []));
  return {
    token,
    label,
    id,
    clients,
    threshold,
    ...kept,
    remarks: [...remarks, ...stronger.map((one) => droppedText(label, one))],
    conflict: conflict ?? laterChange(label, later, { token, clients }, options),
  };
}

function laterChange(
  label: string,
  later: readonly KeyState[],
  { token, clients }: Pick<Protections, "token" | "clients">,
  options: Pick<RestoreOptions, "token" | "clients">,
): string | undefined {
  const moved = later.find((one) => one.token !== token);
  if (moved !== undefined && options.token === undefined)
    return `key ${label} of token ${token} was later restored in token ${moved.token}: specify its file and --token`;
  const other = later.find(
    (one) => one.token === token && (one.clients ?? clients)?.join() !== clients?.join(),
  );
  if (other === undefined || options.clients !== undefined) return undefined;
  return `key ${label} was later restricted to ${other.clients?.join(", ")}: specify its file and --client`;
}

function droppedText(label: string, { token, threshold, undestroyable, locked }: KeyState): string {
  const flag = locked ? " --locked" : undestroyable ? " --undestroyable" : "";
  return `warning: key ${label} had more protection in token ${token}. To keep it, repeat the command with its file and --threshold ${threshold}${flag}`;
}

function unknownText(label: string, hasThreshold: boolean): string {
  return `warning: key ${label} has no state file, and its backup does not record ${hasThreshold ? "" : "its threshold, "}whether it was undestroyable or is destroyed, or later changes such as a guard. If it had such a protection, repeat the command with its file, and with --threshold, --undestroyable or --locked`;
}
