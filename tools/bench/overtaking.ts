/** @module Estimates the number of zones from which on the cluster signs faster than SoftHSM2. */

export interface ZoneTime {
  readonly zones: number;
  readonly msPerZone: number;
}

/**
 * SoftHSM2 reads all objects in each search, so its time per zone is taken to grow in a straight line. The cluster's is
 * taken to stay the same. Undefined if SoftHSM2's time did not grow.
 */
export function zonesToOvertake(
  clusterMsPerZone: number,
  few: ZoneTime,
  many: ZoneTime,
): number | undefined {
  const slope = (many.msPerZone - few.msPerZone) / (many.zones - few.zones);
  if (slope <= 0) return undefined;
  return Math.ceil(many.zones + (clusterMsPerZone - many.msPerZone) / slope);
}
