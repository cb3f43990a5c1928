/** @module The names and protections that a key gets back when it is restored under a new id. Pure. */
import { presentState } from "../../custodians/saved-keys.js";
import { stateOf, type KeyState } from "../../custodians/key-state.js";
import type { ChosenBackup } from "./choose.js";

export interface Protections extends Pick<
  KeyState,
  "label" | "id" | "undestroyable" | "locked" | "roundTags"
> {
  readonly clients: readonly string[] | undefined;
  /** Undefined if nothing records it. */
  readonly threshold: number | undefined;
  /** What the user must know about the source of these values. */
  readonly remarks: readonly string[];
}

/** A state file is not signed. So it removes no protection that the backup records, and a change of clients is reported. */
export function protectionsOf({ backup, record, saved }: ChosenBackup): Protections {
  const { file } = backup;
  const recorded = record && stateOf(record);
  const present = recorded ?? presentState(saved);
  const states = [present, ...saved.states.filter(({ key }) => key === file.key)].filter(
    (one) => one !== undefined,
  );
  const joint = "record" in file ? file.record : undefined;
  const { label, id, clients = file.clients } = present ?? file;
  const thresholds = [present?.threshold, joint?.threshold].filter((one) => one !== undefined);
  const remarks: string[] = [];
  if (present === undefined) {
    remarks.push(
      `warning: key ${label} has no state file, and its backup does not record ${joint ? "" : "its threshold, "}whether it was undestroyable or is destroyed, or later changes such as a guard. If it had such a protection, repeat the command with its file, and with --threshold, --undestroyable or --locked`,
    );
  } else if (recorded === undefined) {
    const changes = [
      present.state === "destroyed" && "it was destroyed",
      present.state === "active" && present.ends !== undefined && "its signer had deleted it",
      clients?.join() !== file.clients?.join() &&
        `its clients are ${clients?.join(", ")} instead of ${file.clients?.join(", ") ?? "all"}`,
    ].filter((one) => one !== false);
    if (changes.length > 0)
      remarks.push(`key ${label}: by its state file of ${present.time}, ${changes.join(", and ")}`);
  }
  return {
    label,
    id,
    clients,
    threshold: recorded?.threshold ?? thresholds.toSorted((a, b) => b - a)[0],
    undestroyable: states.some((one) => one.undestroyable),
    locked: file.requires?.includes("guard") === true || states.some((one) => one.locked),
    roundTags: joint?.roundTags === true || states.some((one) => one.roundTags),
    remarks,
  };
}
