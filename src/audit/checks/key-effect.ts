/** @module Whether the life-cycle rules accepted a dealing, its activation or a new label. */
import { isDealing } from "../../keys/dealing.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import { isStep, type KeyEvent } from "../../streams/wire/keys.js";

/** `after` is the key's record once the event has been judged. False for all other events. */
export function hadNoEffect(event: KeyEvent, hash: string, after: KeyRecord | undefined): boolean {
  if (isDealing(event)) {
    return after === undefined || dealingWith(after, hash) === undefined;
  }
  if (event.type === "relabelled") return after?.label !== (event.label ?? after?.label);
  return (
    isStep(event, "activate") &&
    event.type !== "activated" &&
    after?.dealing.hash !== event.proposal
  );
}
