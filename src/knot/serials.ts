/** @module Serial number arithmetic (RFC 1982). */

/** A takeover adds this, so the secondaries reject the former signer's zone as outdated even if that signer still runs. */
export const takeoverLead = 1_000_000;

export function isAfter(serial: number, other: number): boolean {
  return ((serial - other) | 0) > 0;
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
