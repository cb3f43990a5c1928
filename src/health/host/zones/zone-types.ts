/** @module What signers tell of their zones, and what a name server remembers of each. */
import type { CachedSet } from "../../../dns/caches.js";
import type { Question, WireRecord } from "../../../dns/query.js";
import type { Zone, ZoneKey } from "../../key-names.js";
import type { ServerKind, ServerState, SignerRole, ZoneCause } from "../../zone-causes.js";
import type { ZoneView } from "../../zone-views.js";
import type { Fix } from "../fix-commands.js";

/** What a signer tells of one of its zones. */
export interface SignedZone {
  /** `token`: it must sign with the token. `elsewhere`: it must not. Otherwise only the zone's keys can tell. */
  readonly keys?: "token" | "elsewhere" | undefined;
  /** How long before its expiry it renews an RRSIG, if a setting says so. */
  readonly refreshMs?: number | undefined;
  /** The signer shows whether it has planned the next signing. */
  readonly isScheduled?: boolean;
  /** Another signer makes the RRSIGs of the DNSKEY RRset, at its own times. */
  readonly isOffline?: boolean;
  readonly hint?:
    | Extract<ZoneCause, "stalled" | "loading" | "no-skr" | "stopped" | "unchecked">
    | undefined;
  readonly role?: SignerRole | undefined;
  /** It starts rollovers by itself. */
  readonly rolls?: boolean | undefined;
  /** These two are from the report of one of two signers. */
  readonly rollovers?: string | undefined;
  readonly awaitsDs?: boolean | undefined;
  readonly remotes?: readonly Remote[];
  /** The signer serves it without signing it. */
  readonly isRelayed?: boolean;
  /** Knot only. */
  readonly listing?: Listing | undefined;
}

/** Another server of a zone. */
export interface Remote {
  readonly kind: ServerKind;
  /** The first one names it. */
  readonly addresses: readonly string[];
}

/** What such a server has last answered. */
export interface RemoteState extends Remote {
  readonly checkedMs?: number;
  readonly cause?: ZoneCause | undefined;
  /** Absent if it has never served the zone. */
  readonly serial?: number | undefined;
  /** Since when it has not followed the signer, and the signer's serial at that time. */
  readonly lag?:
    | { readonly sinceMs: number; readonly wanted: number; readonly ttlMs?: number }
    | undefined;
  /** Absent until a parent's NS records have agreed with the zone's. `broken`: the query fails. */
  readonly delegation?: "ours" | "doubted" | "broken" | undefined;
  readonly sets?: readonly CachedSet[];
  readonly suspect?: Question | undefined;
}

/** A signer's attempt to read a zone from its file or its primary, or to sign it. */
export interface Load {
  readonly outcome: "loaded" | "rejected" | "untransferred";
  /** Identifies the line of the log. */
  readonly mark: string;
}

/** Each zone's last attempts, by absolute name. */
export interface SignerLog {
  readonly loads: ReadonlyMap<string, Load>;
  readonly signings: ReadonlyMap<string, Load>;
}

export interface LoadFailure extends Load {
  readonly sinceMs: number;
  readonly serial: number | undefined;
  /** The log still has the line, but the zone has changed since. */
  readonly isOver: boolean;
}

/** The keys in Knot's database. */
export interface Listing extends Omit<Zone, "zone"> {
  readonly listedMs: number;
  /** When Knot needs an RSA key that it does not have yet. */
  readonly supplyEndMs?: number | undefined;
  /** When a ZSK signs that the imported SKR lacks. */
  readonly skrEndMs?: number | undefined;
  readonly isManual?: boolean;
}

export interface Signer {
  /** Its configuration. */
  readonly source: string;
  readonly isKnot?: boolean;
  /** It has named all its zones. A Knot that is stopped does not name those of its catalogs. */
  readonly isComplete?: boolean;
  /** Where it answers queries. Undefined if that is unknown. */
  readonly listeners?: readonly string[] | undefined;
  /** Absent if it is not running. */
  readonly readLog?: ((sinceMs: number) => Promise<SignerLog>) | undefined;
  /** The failures whose end its log shows. */
  readonly logsEndOf?: readonly Load["outcome"][];
  /** By absolute name. */
  readonly zones: ReadonlyMap<string, SignedZone>;
  /** Reads the apex records of a signer that answers no queries. Undefined if this host could not finish that. */
  readonly read?: () => Promise<WireRecord[] | "silent" | undefined>;
  readonly fix?: Fix;
  /** The command that reaches this Knot. */
  readonly knotc?: string;
}

/** The part that a signer's own user can find out. */
export interface AskedSigner extends Omit<Signer, "listeners" | "readLog" | "read"> {
  readonly logFiles: readonly string[];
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

export interface WatchedZone extends Omit<SignedZone, "keys" | "hint" | "isRelayed"> {
  readonly zone: string;
  readonly source: string;
  readonly isKnot: boolean;
  /** Where it has last answered. */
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
  /** A question whose answer was faulty or overdue. */
  readonly suspect?: Question | undefined;
  readonly remotes?: readonly RemoteState[];
  /** What resolvers can still have in their caches. */
  readonly cached?: readonly CachedSet[];
  /** The parent has had a DS record. */
  readonly hadDs?: boolean;
  /** The DNSKEY RRsets that last matched the parent's DS records. Absent if none ever has. */
  readonly anchored?: readonly CachedSet[] | undefined;
  /** The other servers that its signer has last named. They are still asked after a removal. */
  readonly toldRemotes?: readonly Remote[] | undefined;
  /** Since when its signer has neither named nor served it. */
  readonly removedMs?: number | undefined;
  /** The last check has found a fault. */
  readonly isTroubled?: boolean;
  /** When its signer's log was last read. */
  readonly logReadMs?: number;
  readonly signingFailure?: LoadFailure | undefined;
  readonly failure?: LoadFailure | undefined;
  /** What other name servers are compared with. It is absent while the apex does not validate. */
  readonly view?: View | undefined;
}

export type View = Omit<ZoneView, "serial" | "servers">;

export interface Verdict {
  readonly cause?: ZoneCause | undefined;
  readonly expiresMs?: number;
  readonly renewMs?: number;
  readonly serial?: number | undefined;
  /** In the order of the zone's `remotes`. */
  readonly states?: readonly ServerState[];
}

export interface CheckedZone extends Verdict {
  readonly watched: WatchedZone;
}

export interface Agreement extends Required<Pick<WatchedZone, "cached" | "hadDs" | "anchored">> {
  /** Includes that of this host's own server. */
  readonly cause: ZoneCause | undefined;
  /** In the order of the zone's `remotes`. */
  readonly states: readonly ServerState[];
  /** The zone's keys may be wrong, so they must not replace the remembered ones. */
  readonly isDoubted: boolean;
}

export interface Intent {
  /** The operator is turning DNSSEC off. */
  readonly isInsecure: boolean;
  /** No setting names the parent. The host's resolver may have an internal view, so its denial of a DS record proves nothing. */
  readonly isGuessed: boolean;
  readonly maxLagMs: number;
  /** Its signer has named all its zones, without this one. */
  readonly isDropped?: boolean;
  /** It is one of many, so a fault that is only its parent's or its owner's need not page. */
  readonly isMinor?: boolean | undefined;
}
