/** @module The formats of the THSM_KEY events that create a key, change its attributes, or destroy it. */
import { Equals, Matches } from "../../base/validation/validators.js";
import { IsPartyList, IsReason, IsText, IsTime, MayBeAbsent } from "./fields.js";
import { Activation, ClientEvent, Proposal } from "./key-event.js";

/** A new key. */
export class KeyProposed extends Proposal {
  @Equals("proposed") readonly type = "proposed";
}

/** A new key may be activated without all of its parties, so the event lists those that accepted. */
export class KeyActivated extends Activation {
  @IsPartyList() readonly accepted!: number[];
}

/** Changes a label or CKA_ID. Absent fields are unchanged. */
export class Relabelling extends ClientEvent {
  @MayBeAbsent() @IsText(255) readonly label?: string;
  @MayBeAbsent() @Matches(/^([0-9a-f]{2}){1,255}$/) readonly id?: string;
}

/**
 * The `ends` of a `bound` event that turns a session key into a token key. Earlier releases would skip a new event type,
 * and destroy the key when its lease expires.
 */
export const neverEnds = "9999-12-31T23:59:59.999Z";

/** Schedules deletion. This client drops the key now. The others keep it until `ends`, when one destroys it. */
export class ScheduledDeletion extends ClientEvent {
  @IsTime() readonly ends!: string;
}

/** Leases a session key. Its client destroys it with the session, and any client of the token does so at `ends`. */
export class Lease extends ClientEvent {
  /** The application and its session, as the daemon identifies them. */
  @Matches(/^[0-9a-f]{32}\.\d{1,20}$/) readonly owner!: string;
  @IsTime() readonly ends!: string;
}

/** The key stops signing at once. Each node erases its share after its deletion delay. See `reasonAfter`. */
export class Destruction extends ClientEvent {
  @MayBeAbsent() @IsReason() readonly reason?: string;
}
