/** @module The few facts by which members find keys. They are at hand for every key, while its record may be packed. */
import type { KeyRecord } from "./key-record.js";

type Attributes = "label" | "id" | "publicNames" | "isPublicRemoved" | "owner" | "ends";

export interface KeySummary extends Pick<KeyRecord, "keyId" | "state" | Attributes> {
  readonly token: string;
  readonly algorithm: string;
  readonly letGo: readonly string[];
  /** The time in the proposal of the dealing that signs. */
  readonly dealtAt: string;
  readonly hasOpenChange: boolean;
}

export function summaryOf(record: KeyRecord): KeySummary {
  const { keyId, state, label, id, publicNames, isPublicRemoved, owner, ends, proposal } = record;
  return {
    keyId,
    state,
    label,
    id,
    publicNames,
    isPublicRemoved,
    owner,
    ends,
    token: proposal.token,
    algorithm: proposal.algorithm,
    letGo: [...record.letGo],
    dealtAt: proposal.time,
    hasOpenChange: record.changes.some(({ end }) => end === undefined),
  };
}
