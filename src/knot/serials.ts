/** @module Serial number arithmetic (RFC 1982). */

/** A takeover adds this, so the secondaries reject the former signer's zone as outdated even if that signer still runs. */
export const takeoverLead = 1_000_000;

/** Stands for the source's serial in a database that was rebuilt while the source did not answer. */
export const unknownSerial = 0;

export function isAfter(serial: number, other: number): boolean {
  return ((serial - other) | 0) > 0;
}

/** Whether Knot, which has stored `signed` as the source's serial, has the data of `offered`. */
export function hasReached(signed: number, offered: number): boolean {
  return signed === unknownSerial ? offered === signed : !isAfter(offered, signed);
}

/** No series of takeovers that the secondaries have missed explains such a serial. */
export function isFarAfter(serial: number, other: number): boolean {
  return ((serial - other) | 0) > 100 * takeoverLead;
}

export function latestOf(first: number, ...others: readonly number[]): number {
  return others.reduce((latest, one) => (isAfter(one, latest) ? one : latest), first);
}

/** The first serial with this parity that is at least `lead` after `serial`. */
export function serialAfter(serial: number, lead: number, parity: number): number {
  return (serial + lead + ((serial + lead + parity) % 2)) >>> 0;
}
