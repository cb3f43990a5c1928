/** @module Why a zone is not simply valid. A report carries only the code, and each text follows the zone's name. */

export const zoneCauses = {
  "no-answer": ["failing", "gets no answer: the DNS server is stopped, frozen or not listening"],
  servfail: ["failing", "answers SERVFAIL: the DNS server has not loaded it, or it has expired"],
  refused: ["failing", "is no longer served: check the DNS server's zones and access lists"],
  "shut-out": [
    "failing",
    "has stopped answering at one of its addresses, over UDP, or to some sources: check the DNS server's listeners and access lists, and the firewall",
  ],
  unsigned: ["failing", "is served without an RRSIG or DNSKEY: read the signer's log"],
  bogus: ["failing", "has an SOA or DNSKEY RRset whose RRSIGs do not verify"],
  expired: ["failing", "has expired RRSIGs"],
  premature: ["failing", "has RRSIGs that are not valid yet: check the signer's clock"],
  "ds-mismatch": ["failing", "is signed with no key that matches the parent's DS records"],
  "ksk-replaced": [
    "failing",
    "has a new KSK, but no rollover was seen: restore the signer's key database, unless the parent has had that KSK's DS record for longer than its TTL",
  ],
  late: ["expiring", "has RRSIGs that the signer should have renewed by now: read its log"],
  stalled: ["expiring", "is frozen, waits for an open transaction, or has no signing scheduled"],
  "off-token": ["expiring", "has the token's keys, but Knot's policy no longer has that keystore"],
  "key-lost": ["expiring", "needs a key that its name server cannot use"],
  foreign: ["valid", "is signed with keys that are not on the token"],
  unchecked: ["unknown", "could not be checked in time, or not by this user"],
  "keys-unchecked": ["unknown", "validates, but its keys could not be compared with the token's"],
  "ds-unchecked": ["unknown", "validates, but the resolver in zones.toml gave no answer on its DS"],
  "no-report": [
    "unknown",
    "has not been checked recently, because its name server does not report",
  ],
  loading: ["pending", "is being loaded and signed for the first time"],
  "no-skr": ["pending", "awaits its first SKR"],
  stopped: ["pending", "has never been served, because Knot is not running"],
} as const;

export type ZoneCause = keyof typeof zoneCauses;

/** The most urgent first. */
const zoneStates = ["failing", "expiring", "unknown", "pending", "valid"] as const;

const mayBeIntended: readonly ZoneCause[] = [
  "refused",
  "shut-out",
  "unsigned",
  "ksk-replaced",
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

/** Sorts the valid zones without a cause last. */
export function urgencyOf(cause: string = ""): number {
  return isZoneCause(cause) ? zoneStates.indexOf(zoneCauses[cause][0]) : zoneStates.length;
}
