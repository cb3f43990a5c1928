/**
 * @module The event types of THSM_KEY (`thsm.v1.key.<keyid>`). One step has a different wire name for each kind of
 * change, so that releases which do not know the kind skip its events. docs/reference/formats.md describes each type.
 */
import { Equals } from "../../base/validation/validators.js";
import * as backups from "./backups.js";
import * as erasures from "./erasures.js";
import * as guards from "./guards.js";
import * as joint from "./joint.js";
import * as attributes from "./key-attributes.js";
import * as common from "./key-event.js";
import * as redeals from "./redeals.js";
import * as refreshes from "./refreshes.js";

/** THSM_KEY's message size limit, including headers. */
export const maxKeyMessageBytes: number = 64 * 1024;
/** The shortest header block that carries a signature has 126 bytes, so no longer payload can be stored again. */
export const maxKeyPayloadBytes: number = maxKeyMessageBytes - 126;

/** Wire name → kind, step and format. The kind is `key` for an event that belongs to no particular kind of change. */
export const keyEventTypes = {
  proposed: ["generation", "deal", "KeyProposed"],
  ready: ["generation", "ready", "ReadyEvent"],
  accepted: ["generation", "accept", "PartyEvent"],
  rejected: ["generation", "reject", "RejectedEvent"],
  activated: ["generation", "activate", "KeyActivated"],
  abandoned: ["generation", "cancel", "Cancellation"],
  erased: ["generation", "erase", "PartyEvent"],

  "redeal-proposed": ["redeal", "request", "RedealProposed"],
  // A request that may also name custodians, clients, or a backup to restore from.
  "redeal-wished": ["redeal", "request", "RedealWished"],
  // A request that joint dealings fulfil, so that no share is released.
  "reshare-proposed": ["redeal", "request", "ReshareProposed"],
  // Another client, or an affected node, has read the request.
  "redeal-known": ["redeal", "acknowledge", "ClientEvent"],
  "redeal-seen": ["redeal", "acknowledge", "NodeEvent"],
  "redeal-approved": ["redeal", "authorise", "NodeEvent"],
  "redeal-released": ["redeal", "authorise", "NodeEvent"],
  // The requester relays a custodian's approval.
  "redeal-vouched": ["redeal", "authorise", "RedealVouched"],
  "redeal-vetoed": ["redeal", "veto", "NodeEvent"],
  "redeal-ended": ["redeal", "cancel", "Cancellation"],
  redealt: ["redeal", "deal", "KeyRedealt"],
  "redealt-ready": ["redeal", "ready", "ReadyEvent"],
  "redealt-accepted": ["redeal", "accept", "PartyEvent"],
  "redealt-rejected": ["redeal", "reject", "RejectedEvent"],
  "redealt-activated": ["redeal", "activate", "Activation"],
  "redealt-confirmed": ["redeal", "confirm", "PartyEvent"],
  "redealt-erased": ["redeal", "erase", "PartyEvent"],

  "refresh-proposed": ["refresh", "request", "RefreshProposed"],
  "refresh-known": ["refresh", "acknowledge", "ClientEvent"],
  "refresh-ready": ["refresh", "authorise", "RefreshReady"],
  "refresh-dealt": ["refresh", "authorise", "RefreshDealt"],
  "refresh-refused": ["refresh", "veto", "RefreshRefused"],
  "refresh-ended": ["refresh", "cancel", "Cancellation"],
  refreshed: ["refresh", "deal", "KeyRefreshed"],
  "refreshed-accepted": ["refresh", "accept", "PartyEvent"],
  "refreshed-rejected": ["refresh", "reject", "RefreshedRejected"],
  "refreshed-activated": ["refresh", "activate", "Activation"],
  "refreshed-confirmed": ["refresh", "confirm", "PartyEvent"],
  "refreshed-erased": ["refresh", "erase", "PartyEvent"],

  "joint-proposed": ["joint", "request", "JointProposed"],
  "joint-known": ["joint", "acknowledge", "ClientEvent"],
  "joint-ready": ["joint", "authorise", "JointReady"],
  "joint-dealt": ["joint", "authorise", "JointDealt"],
  "joint-refused": ["joint", "veto", "JointRefused"],
  "joint-ended": ["joint", "cancel", "Cancellation"],
  "joint-recorded": ["joint", "deal", "JointRecorded"],
  "joint-accepted": ["joint", "accept", "JointAccepted"],
  "joint-rejected": ["joint", "reject", "RejectedEvent"],
  "joint-activated": ["joint", "activate", "Activation"],
  "joint-confirmed": ["joint", "confirm", "JointConfirmed"],
  "joint-erased": ["joint", "erase", "JointErased"],

  "zone-known": ["key", "enforce-zone", "PartyEvent"],
  // Precedes a confirmation that has no field for a proof.
  "share-proved": ["key", "prove", "JointConfirmed"],
  "backed-up": ["key", "back-up", "KeyBackedUp"],
  relabelled: ["key", "set-attribute", "Relabelling"],
  "public-relabelled": ["key", "set-attribute", "Relabelling"],
  "public-removed": ["key", "set-attribute", "ClientEvent"],
  undestroyable: ["key", "set-attribute", "ClientEvent"],
  bound: ["key", "set-attribute", "Lease"],
  "let-go": ["key", "set-attribute", "ScheduledDeletion"],
  kept: ["key", "set-attribute", "ClientEvent"],
  destroyed: ["key", "destroy", "Destruction"],
  revived: ["key", "revive", "KeyRevived"],
  "erasure-scheduled": ["key", "retain", "ErasureScheduled"],
  closed: ["key", "retain", "ErasureClosed"],
  "node-settings": ["key", "announce", "NodeSettings"],

  "statement-submitted": ["key", "deliver", "StatementSubmitted"],
  "statement-vetoed": ["key", "deliver", "StatementVetoed"],
  "skr-expected": ["key", "report-skr", "SkrExpected"],
  "skr-written": ["key", "report-skr", "SkrWritten"],
  "statement-closed": ["key", "receipt", "StatementReceipt"],
  "guard-continued": ["key", "receipt", "GuardContinued"],
  "guard-confirmed": ["key", "receipt", "StatementReceipt"],
  "guard-rejected": ["key", "receipt", "StatementReceipt"],
  "guard-bound": ["key", "receipt", "StatementReceipt"],
} as const;

type Table = typeof keyEventTypes;
type Formats = typeof common &
  typeof attributes &
  typeof redeals &
  typeof refreshes &
  typeof joint &
  typeof backups &
  typeof guards &
  typeof erasures;

export type KeyEventType = keyof Table;
export type KeyStep = Table[KeyEventType][1];
/** The ways in which a key gets new shares. A restore is a redeal from a backup. A joint dealing has any `Purpose`. */
export type ChangeKind = Exclude<Table[KeyEventType][0], "key">;

/** The events with these wire names. */
export type KeyEvent<T extends KeyEventType = KeyEventType> = {
  [Type in T]: InstanceType<Formats[Table[Type][2]]> & { readonly type: Type };
}[T];

type TypesOf<Step extends KeyStep, Kind extends string = string> = {
  [T in KeyEventType]: Table[T] extends readonly [Kind, Step, string] ? T : never;
}[KeyEventType];

/** The events of these steps and kinds. */
export type StepEvent<Step extends KeyStep, Kind extends string = string> = KeyEvent<
  TypesOf<Step, Kind>
>;

export function kindOf<T extends KeyEventType>({ type }: { readonly type: T }): Table[T][0] {
  return keyEventTypes[type][0];
}

export function stepOf<T extends KeyEventType>({ type }: { readonly type: T }): Table[T][1] {
  return keyEventTypes[type][1];
}

export function isStep<Event extends Pick<KeyEvent, "type">, Step extends KeyStep>(
  event: Event,
  ...steps: Step[]
): event is Extract<Event, { type: TypesOf<Step> }> {
  return steps.some((step) => step === keyEventTypes[event.type][1]);
}

export function isKeyEventType(type: string): type is KeyEventType {
  return Object.hasOwn(keyEventTypes, type);
}

/** The wire name of a step that has only one for this kind. */
export function wireName<Step extends KeyStep>(kind: ChangeKind, step: Step): TypesOf<Step> {
  const name = Object.keys(keyEventTypes)
    .filter(isKeyEventType)
    .find(
      (type): type is TypesOf<Step> =>
        stepOf({ type }) === step && [kind, "key"].includes(kindOf({ type })),
    );
  if (name === undefined) throw new TypeError(`a ${kind} has no step ${step}`);
  return name;
}

const formats: Formats = {
  ...common,
  ...attributes,
  ...redeals,
  ...refreshes,
  ...joint,
  ...backups,
  ...guards,
  ...erasures,
};
const classes = new Map<KeyEventType, new () => object>();

/** The class that validates events of this type: its format, with the field `type`. */
export function keyEventClass(type: KeyEventType): new () => KeyEvent {
  if (!classes.has(type)) {
    const Format: new () => object = formats[keyEventTypes[type][2]];
    class Typed extends Format {
      @Equals(type) readonly type = type;
    }
    classes.set(type, Object.defineProperty(Typed, "name", { value: `${type} event` }));
  }
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- `KeyEvent` is derived from the same table
  return classes.get(type) as new () => KeyEvent;
}
