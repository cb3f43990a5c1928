/** @module What `thsm status` shows of a zone. */
import type { SignerRole } from "../zone-causes.js";
import type { ZoneServer } from "../zone-views.js";

/** A zone as one name server answers for it. Several name servers can have the same zone. */
export interface ZoneStatus {
  /** Without the final dot. */
  readonly zone: string;
  /** The client that has checked it. */
  readonly machine: string;
  /**
   * `failing`: resolvers cannot validate it. `expiring`: it validates, but its RRSIGs or its data are not being renewed. `unknown`:
   * there is no recent check. `pending`: the signer has never served it, and is loading it or awaits its first SKR.
   * `impaired`: it is not served yet, lacks one of its two signers, or is one of many with a fault at its parent. `removed`: its signer has dropped it, and its
   * keys remain.
   */
  readonly state: "valid" | "expiring" | "failing" | "unknown" | "pending" | "impaired" | "removed";
  /** Why it is not valid, as a code and as words that follow the zone's name. */
  readonly cause?: string;
  readonly text?: string;
  /** When the first of the RRSIGs that were seen expires. Absent if none was seen, or if the state is `unknown`. */
  readonly expires?: string;
  /** From then on, the renewal of that RRSIG counts as overdue. */
  readonly renewBefore?: string;
  readonly checked: string;
  /** The zone's keys on the token, such as `KSK 12345`. */
  readonly keys: readonly string[];
  /** Absent for a single signer. A standby and a shadow signer publish nothing. */
  readonly role?: SignerRole;
  /** On one of two signers: `automatic`, `paused` or `manual`. */
  readonly rollovers?: string;
  /** A KSK rollover waits for the parent's new DS record. */
  readonly awaitsDs?: boolean;
  readonly serial?: number;
  /** The secondaries, other providers and parents that this name server has queried. */
  readonly servers?: readonly ZoneServer[];
}
