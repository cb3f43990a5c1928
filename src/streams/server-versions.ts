/** @module Which releases of nats-server have holes that everybody can read of. */

/**
 * By release series, the first one without a hole that the NATS project's advisories name (advisories.nats.io, as of
 * 2026-06-29). Series that are not here get no more fixes, or came later.
 */
const mended: readonly (readonly [major: number, minor: number, patch: number])[] = [
  [2, 12, 12],
  [2, 14, 3],
];

/** What to run, for people. */
export const recommendedServer = "2.14.3 or later (2.12.12 or later in the 2.12 series)";

/** A sentence when this release has known holes; undefined for one that has none, and for what is no release. */
export function knownHoles(version: string): string | undefined {
  const [major = NaN, minor = NaN, patch = NaN] = version
    .split(".")
    .map((part) => parseInt(part, 10));
  const [newest] = mended.slice(-1);
  if (Number.isNaN(major + minor + patch) || newest === undefined) return undefined;
  const isLater = major > newest[0] || (major === newest[0] && minor > newest[1]);
  const first = mended.find((one) => one[0] === major && one[1] === minor);
  if (isLater || (first !== undefined && patch >= first[2])) return undefined;
  return `nats-server ${version} has known vulnerabilities: upgrade to ${recommendedServer}`;
}
