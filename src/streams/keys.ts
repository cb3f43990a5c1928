/**
 * @module The events of a key's life cycle on THSM_KEY (`thsm.v1.key.<keyid>`): proposed → ready → (sealed
 * shares on THSM_DEAL) → accepted → activated or abandoned; destroyed → erased. See also `redeals.ts` and
 * `refreshes.ts`.
 */
import { Equals, Matches } from "../validation/validators.js";
import { IsPartyList, IsRandomId, IsText, IsTime, MayBeAbsent } from "./fields.js";
import { ClientEvent, PartyEvent, Proposal, ReadyEvent, RejectedEvent } from "./key-event.js";
import { KeyBackedUp } from "./backups.js";
import {
  ErasureClosed,
  ErasureScheduled,
  KeyRevived,
  KeyUndestroyable,
  NodeSettings,
} from "./erasures.js";
import { redealEvents, type RedealEvent } from "./redeals.js";
import { refreshEvents, type RefreshEvent } from "./refreshes.js";

/** THSM_KEY's message size limit, including headers. */
export const maxKeyMessageBytes: number = 64 * 1024;
/** The shortest header block that carries a signature has 126 bytes, so no longer payload can be stored again. */
export const maxKeyPayloadBytes: number = maxKeyMessageBytes - 126;

/** A new key. */
export class KeyProposed extends Proposal {
  @Equals("proposed") readonly type = "proposed";
}

export class KeyReady extends ReadyEvent {
  @Equals("ready") readonly type = "ready";
}

/** A node has checked its share against the record and stored it durably. */
export class KeyAccepted extends PartyEvent {
  @Equals("accepted") readonly type = "accepted";
}

/** A node cannot accept its share: the dealing is invalid, or the node has reached its capacity. */
export class KeyRejected extends RejectedEvent {
  @Equals("rejected") readonly type = "rejected";
}

/** A node confirms that it enforces the key's zone. Earlier releases sign any input. */
export class ZoneKnown extends PartyEvent {
  @Equals("zone-known") readonly type = "zone-known";
}

/** The dealer has seen a test signature verify: the key signs from now on. */
export class KeyActivated extends ClientEvent {
  @Equals("activated") readonly type = "activated";
  @IsPartyList() readonly accepted!: number[];
  /** Session and request of the test signature. */
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
}

/** The key will never be active, and nodes erase their shares of it. */
export class KeyAbandoned extends ClientEvent {
  @Equals("abandoned") readonly type = "abandoned";
  @IsText(400) readonly reason!: string;
}

/** Changes an active key's label or id. Absent fields are unchanged. */
export class KeyRelabelled extends ClientEvent {
  @Equals("relabelled") readonly type = "relabelled";
  @MayBeAbsent() @IsText(255) readonly label?: string;
  @MayBeAbsent() @Matches(/^([0-9a-f]{2}){1,255}$/) readonly id?: string;
}

/** Changes the label or id of the public key only. Until they are set, it uses those of the private key. */
export class PublicRelabelled extends ClientEvent {
  @Equals("public-relabelled") readonly type = "public-relabelled";
  @MayBeAbsent() @IsText(255) readonly label?: string;
  @MayBeAbsent() @Matches(/^([0-9a-f]{2}){1,255}$/) readonly id?: string;
}

/** An application has destroyed the public key object. The private key still signs. */
export class PublicRemoved extends ClientEvent {
  @Equals("public-removed") readonly type = "public-removed";
}

/**
 * The `ends` of a `bound` event that turns a session key into a token key. Earlier releases would skip a new event type,
 * and destroy the key when its lease expires.
 */
export const neverEnds = "9999-12-31T23:59:59.999Z";

/**
 * Leases a session key. Its client destroys it with the session, and any client of the token does so at `ends`.
 */
export class KeyBound extends ClientEvent {
  @Equals("bound") readonly type = "bound";
  /** The application and its session, as the daemon identifies them. */
  @Matches(/^[0-9a-f]{32}\.\d{1,20}$/) readonly owner!: string;
  @IsTime() readonly ends!: string;
}

/** Schedules deletion. This client drops the key now. The others keep it until `ends`, when one destroys it. */
export class KeyLetGo extends ClientEvent {
  @Equals("let-go") readonly type = "let-go";
  @IsTime() readonly ends!: string;
}

/** Cancels a scheduled deletion. */
export class KeyKept extends ClientEvent {
  @Equals("kept") readonly type = "kept";
}

/** The key stops signing at once. Each node erases its share after its deletion delay. See `reasonAfter`. */
export class KeyDestroyed extends ClientEvent {
  @Equals("destroyed") readonly type = "destroyed";
  @MayBeAbsent() @IsText(400) readonly reason?: string;
}

/** A node's receipt: its share of an abandoned or destroyed key is overwritten and gone. */
export class KeyErased extends PartyEvent {
  @Equals("erased") readonly type = "erased";
}

export type KeyEvent =
  | KeyProposed
  | KeyReady
  | KeyAccepted
  | KeyRejected
  | ZoneKnown
  | KeyActivated
  | KeyAbandoned
  | KeyRelabelled
  | PublicRelabelled
  | PublicRemoved
  | KeyBound
  | KeyLetGo
  | KeyKept
  | KeyDestroyed
  | KeyErased
  | KeyUndestroyable
  | KeyRevived
  | ErasureScheduled
  | ErasureClosed
  | NodeSettings
  | KeyBackedUp
  | RedealEvent
  | RefreshEvent;

export const keyEvents: {
  readonly [T in KeyEvent["type"]]: new () => Extract<KeyEvent, { type: T }>;
} = {
  proposed: KeyProposed,
  ready: KeyReady,
  accepted: KeyAccepted,
  rejected: KeyRejected,
  "zone-known": ZoneKnown,
  activated: KeyActivated,
  abandoned: KeyAbandoned,
  relabelled: KeyRelabelled,
  "public-relabelled": PublicRelabelled,
  "public-removed": PublicRemoved,
  bound: KeyBound,
  "let-go": KeyLetGo,
  kept: KeyKept,
  destroyed: KeyDestroyed,
  erased: KeyErased,
  undestroyable: KeyUndestroyable,
  revived: KeyRevived,
  "erasure-scheduled": ErasureScheduled,
  closed: ErasureClosed,
  "node-settings": NodeSettings,
  "backed-up": KeyBackedUp,
  ...redealEvents,
  ...refreshEvents,
};
