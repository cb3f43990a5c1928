/** @module Short lifetimes for the policies of docs/guides, and a parent that the name server checks by itself. */
import type { Changes } from "../ceremony/site.js";

/** In seconds. */
export interface Timers {
  /** How far the clock jumps whenever the name server is idle. */
  readonly step: number;
  readonly ttl: number;
  readonly propagation: number;
  readonly signature: number;
  /** How long before its expiry a signature is replaced. */
  readonly refresh: number;
  readonly zsk: number;
  readonly ksk: number;
}

const hour = 3600;

/** The margins are hours, so a busy machine cannot use them up. A step is below the TTL, so caches outlive it. */
export const skippingTime: Timers = {
  step: 2400,
  ttl: hour,
  propagation: hour,
  signature: 10 * hour,
  refresh: 4 * hour,
  zsk: 16 * hour,
  ksk: 18 * hour,
};

/** The propagation delay and the refresh time must each exceed a key generation that waits for absent nodes. */
export const realTime: Timers = {
  step: 0,
  ttl: 5,
  propagation: 75,
  signature: 180,
  refresh: 130,
  zsk: 200,
  ksk: 180,
};

export function knotPolicy(timers: Timers, parentPort: number): Changes {
  const { ttl, propagation, signature, refresh, zsk, ksk } = timers;
  return {
    "TTL 1h": `TTL ${ttl}`,
    "-ttl: 1h": `-ttl: ${ttl}`,
    "ksk-lifetime: 365d": `ksk-lifetime: ${ksk}`,
    "zsk-lifetime: 30d": `zsk-lifetime: ${zsk}`,
    "propagation-delay: 1h": `propagation-delay: ${propagation}`,
    "rrsig-refresh: 7d": `rrsig-refresh: ${refresh}
    rrsig-pre-refresh: ${ttl}
    rrsig-lifetime: ${signature}`,
    "203.0.113.1": `127.0.0.1@${parentPort}`,
    "parent: resolver": "parent: resolver",
    "check-interval: 10m": `check-interval: ${ttl}`,
    "parent-delay: 1h": "",
    "delete-delay: 14d": "",
  };
}

export function bindPolicy(timers: Timers, parentPort: number, controlPort: number): Changes {
  const { ttl, propagation, signature, refresh, zsk, ksk } = timers;
  return {
    "TTL 1h": `TTL ${ttl}`,
    // With one thread, an answer shows that BIND is not waiting for the token.
    "named -g": "named -n 1 -g",
    "controls { };": `controls { inet 127.0.0.1 port ${controlPort} allow { 127.0.0.1; }; };`,
    "lifetime unlimited": `lifetime ${ksk}`,
    "lifetime P90D": `lifetime ${zsk}`,
    "keys {": `dnskey-ttl ${ttl}; max-zone-ttl ${ttl}; parent-ds-ttl ${ttl};
  zone-propagation-delay ${propagation};
  signatures-validity ${signature}; signatures-validity-dnskey ${signature};
  signatures-refresh ${refresh}; signatures-jitter 0;
  keys {`,
    "type primary;": `type primary;
  checkds explicit;
  parental-agents { 127.0.0.1 port ${parentPort}; };`,
  };
}
