/** @module What signers tell of their zones, and what a name server remembers of each. */
import type { WireRecord } from "../../dns/query.js";
import type { Zone, ZoneKey } from "../key-names.js";
import type { ZoneCause } from "../zone-causes.js";
import type { Fix } from "./fix-commands.js";

/** What a signer tells of one of its zones. */
export interface SignedZone {
  /** `token`: it must sign with the token. `elsewhere`: it must not. Otherwise only the zone's keys can tell. */
  readonly keys?: "token" | "elsewhere" | undefined;
  /** How long before its expiry it renews an RRSIG. */
  readonly refreshMs?: number | undefined;
  /** That time grows by the zone's longest TTL. */
  readonly addsTtl?: boolean;
  /** Another signer makes the RRSIGs of the DNSKEY RRset, at its own times. */
  readonly isOffline?: boolean;
  readonly hint?: Extract<ZoneCause, "stalled" | "loading" | "no-skr" | "stopped"> | undefined;
  /** Knot only. */
  readonly listing?: Listing | undefined;
}

/** The keys in Knot's database. */
export interface Listing extends Omit<Zone, "zone"> {
  readonly listedMs: number;
  /** When Knot needs an RSA key that it does not have yet. */
  readonly supplyEndMs?: number | undefined;
  readonly isManual?: boolean;
}

export interface Signer {
  /** Its configuration. */
  readonly source: string;
  readonly isKnot?: boolean;
  /** It has named all its zones. A Knot that is stopped does not name those of its catalogs. */
  readonly isComplete?: boolean;
  /** Where it answers queries. */
  readonly server: string | undefined;
  /** By absolute name. */
  readonly zones: ReadonlyMap<string, SignedZone>;
  /** Reads the apex records of a signer that answers no queries. */
  readonly read?: () => Promise<WireRecord[] | undefined>;
  readonly fix?: Fix;
}

/** A DNSKEY. It has an `id` and a `token` if it belongs to the cluster. */
export interface SeenKey extends Omit<ZoneKey, "id"> {
  /** A hash of the public key. */
  readonly mark: string;
  readonly id?: string | undefined;
  /** Absent if this client may not use the key. */
  readonly token?: string | undefined;
  readonly signs: boolean;
}

export interface WatchedZone extends Omit<SignedZone, "keys" | "hint"> {
  readonly zone: string;
  readonly source: string;
  readonly isKnot: boolean;
  readonly server?: string | undefined;
  /** It is configured to use the token, or has been signed with one of the cluster's keys. */
  readonly isOurs: boolean;
  /** Its signer has been configured to use the token. */
  readonly usesToken: boolean;
  /** The last DNSKEY RRset that validated. Empty if there was none. */
  readonly keys: readonly SeenKey[];
  /** Of the signatures that verified then. */
  readonly proofs?: readonly string[] | undefined;
  /** When the keys were compared with the cluster's. */
  readonly comparedMs?: number | undefined;
  /** The pairs of source and address on which it has answered. */
  readonly paths?: readonly string[];
  /** A name whose answer had an overdue RRSIG. */
  readonly probe?: string | undefined;
}

export interface Verdict {
  readonly cause?: ZoneCause | undefined;
  readonly expiresMs?: number;
  readonly renewMs?: number;
}

export interface CheckedZone extends Verdict {
  readonly watched: WatchedZone;
}
