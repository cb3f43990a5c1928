/** @module Why a zone is not simply valid. A report carries only the code, and each text follows the zone's name. */

export const zoneCauses = {
  "no-answer": ["failing", "gets no answer: the DNS server is stopped, frozen or not listening"],
  servfail: ["failing", "answers SERVFAIL: the DNS server has not loaded it, or it has expired"],
  refused: ["failing", "is no longer served: check the DNS server's zones and access lists"],
  "shut-out": [
    "failing",
    "has stopped answering at one of its addresses, over UDP, or to some sources: check the DNS server's listeners and access lists, and the firewall",
  ],
  unsigned: [
    "failing",
    "is served without an RRSIG or DNSKEY: read the signer's log. Resolvers fail while they have the parent's DS record",
  ],
  bogus: [
    "failing",
    "has an RRset without a valid RRSIG, or a broken NSEC or NSEC3 chain: have the signer sign the whole zone again",
  ],
  expired: ["failing", "has expired RRSIGs"],
  premature: ["failing", "has RRSIGs that are not valid yet: check the signer's clock"],
  "ds-mismatch": [
    "failing",
    "is signed with no key that matches the parent's DS records: send the parent the DS record of the KSK that signs, or restore the former KSK",
  ],
  "ksk-replaced": [
    "failing",
    "has a new KSK, but no rollover was seen: restore the signer's key database, unless the parent has had that KSK's DS record for longer than its TTL",
  ],
  "too-fast": [
    "failing",
    "has changed its keys or DS records before their TTL had passed: publish the former ones again, and sign with those keys until the caches have expired",
  ],
  "keys-differ": [
    "failing",
    "is signed on one server with a key that another does not publish: give all servers the same ZSKs, or declare a shadow signer in zones.toml",
  ],
  "tag-collision": [
    "failing",
    "is signed with a key whose tag another key has too: remove the unused key, because some resolvers try only one",
  ],
  "ds-gone": [
    "failing",
    "has lost its DS record, so resolvers no longer validate it: send the parent the record again, or declare the zone as insecure in zones.toml",
  ],
  "secondary-bogus": [
    "failing",
    "does not validate on another of its servers: transfer the whole zone to that server again",
  ],
  unresolved: [
    "failing",
    "does not resolve, or is no longer delegated: check the parent's NS records, glue and signatures",
  ],
  unpublished: [
    "failing",
    "is served by none of its secondaries: check them, and this host's connections to them over TCP",
  ],
  "secondary-behind": [
    "expiring",
    "stays at another serial on a secondary: read that server's log, and check its TSIG key and NOTIFY. If its serial is higher than the signer's, force a transfer there, as with knotc zone-retransfer",
  ],
  "load-failed": [
    "expiring",
    "has old data, because the signer could not load, transfer or sign the new version: correct the cause that its log names, and reload or refresh the zone. If the source's serial has decreased, force a transfer, as with knotc zone-retransfer",
  ],
  "no-active": [
    "expiring",
    "has no active signer, and gets no updates: run thsm knot takeover on this standby",
  ],
  "still-served": [
    "expiring",
    "has left its signer, probably by mistake, because it still has a DS record: add it again, or remove the DS record",
  ],
  late: ["expiring", "has RRSIGs that the signer should have renewed by now: read its log"],
  stalled: ["expiring", "is frozen, waits for an open transaction, or has no signing scheduled"],
  "off-token": ["expiring", "has the token's keys, but Knot's policy no longer has that keystore"],
  "key-lost": ["expiring", "needs a key that its name server cannot use"],
  "parent-fault": [
    "impaired",
    "has a wrong or lost DS record, a lost delegation, or a parent that does not answer",
  ],
  "signer-down": [
    "impaired",
    "has one of its two signers down, and the other is active or about to take over",
  ],
  "not-served": ["impaired", "is not served yet: check its source and its secondaries"],
  foreign: ["valid", "is signed with keys that are not on the token"],
  "standby-stale": [
    "valid",
    "has other keys on this standby than on the active signer: bring the standby up to date before a takeover (docs/guides/standby.md)",
  ],
  "two-active": [
    "valid",
    "has two signers that both roll its keys: make one a standby before the next rollover (docs/guides/standby.md)",
  ],
  "transfer-failed": [
    "valid",
    "has not changed since a transfer from its source failed, and the signer's log cannot show a later success: compare the zone with its source",
  ],
  "delegation-differs": [
    "valid",
    "seems to be delegated to other servers than its own: check the parent's NS records and glue",
  ],
  "signing-failed": ["valid", "could not be signed at the last attempt: read Knot's log"],
  "tag-repeated": [
    "valid",
    "publishes two keys with the same tag: replace one before either of them signs",
  ],
  "secondary-down": [
    "valid",
    "gets no answer from one of its other servers: check that server, and this host's connections to it over TCP",
  ],
  recovering: [
    "valid",
    "is correct again, but some resolvers fail until the TTL of the faulty records has passed",
  ],
  unchecked: [
    "unknown",
    "could not be checked: allow queries from this host over TCP, or set server in zones.toml. A lack of time or rights, an unsupported algorithm, or more than 32 DNSKEYs has the same effect",
  ],
  "secondary-unchecked": [
    "unknown",
    "validates, but could not be checked on any of its secondaries: check their addresses, and this host's connections to them over TCP",
  ],
  "keys-unchecked": ["unknown", "validates, but its keys could not be compared with the token's"],
  "ds-unchecked": [
    "unknown",
    "has unknown DS records: check that its parent answers this host over TCP, or set resolver in zones.toml. An unsupported digest type has the same effect",
  ],
  "no-report": [
    "unknown",
    "has not been checked recently, because its name server does not report",
  ],
  loading: ["pending", "is being loaded and signed for the first time, or awaits its first keys"],
  "no-skr": ["pending", "awaits its first SKR"],
  stopped: ["pending", "has never been served, because Knot is not running"],
  removed: ["removed", "was removed: to destroy its keys, run thsm key destroy --zone ZONE"],
} as const;

export type ZoneCause = keyof typeof zoneCauses;

/** A standby and a shadow signer publish nothing. */
export const signerRoles = ["active", "standby", "shadow"] as const;
export type SignerRole = (typeof signerRoles)[number];
/** A `provider` signs the zone itself, with its own serials. */
export const serverKinds = ["secondary", "provider", "parent"] as const;
export type ServerKind = (typeof serverKinds)[number];
/** The worst first. For a removed zone, a server either names one of its keys (`remains`) or does not (`cleared`). */
export const serverStates = [
  "bogus",
  "other-keys",
  "lame",
  "behind",
  "down",
  "unchecked",
  "remains",
  "cleared",
  "no-ds",
  "valid",
] as const;
export type ServerState = (typeof serverStates)[number];

/** The most urgent first. */
const zoneStates = [
  "failing",
  "expiring",
  "unknown",
  "pending",
  "impaired",
  "valid",
  "removed",
] as const;

const mayBeIntended: readonly ZoneCause[] = [
  "refused",
  "shut-out",
  "unsigned",
  "delegation-differs",
  "ksk-replaced",
  "too-fast",
  "foreign",
  "off-token",
];

export function wordsOf(cause: ZoneCause): string {
  const advice =
    ". If you intended the change, run thsm doctor --forget-zone ZONE on the name server";
  return zoneCauses[cause][1] + (mayBeIntended.includes(cause) ? advice : "");
}

export function isZoneCause(code: string): code is ZoneCause {
  return Object.hasOwn(zoneCauses, code);
}

/** Whether the signer that reports the zone has dropped it. */
export function isRemoved({ cause }: { readonly cause?: string | undefined }): boolean {
  return cause === "removed" || cause === "still-served";
}

/** Sorts the valid zones without a cause last. */
export function urgencyOf(cause: string = ""): number {
  return isZoneCause(cause) ? zoneStates.indexOf(zoneCauses[cause][0]) : zoneStates.length;
}

/** The first of the most urgent. */
export function worstOf(
  ...causes: readonly (ZoneCause | false | undefined)[]
): ZoneCause | undefined {
  return causes.flatMap((one) => one || []).toSorted((a, b) => urgencyOf(a) - urgencyOf(b))[0];
}
