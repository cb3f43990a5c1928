/** @module Real KSRs, and plans and statements for them. */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { parseKeyFile, type KeyFile } from "../../../src/keys/ceremony/key-file.js";
import {
  selectContent,
  planCeremony,
  type KeyRole,
  type Schedule,
} from "../../../src/keys/ceremony/plan.js";
import {
  statementKeyOf,
  type Approver,
  type GuardStatement,
  type SignStatement,
  guardDefaults,
} from "../../../src/keys/ceremony/statement.js";
import { day } from "../../../src/admin/ceremony/views/format.js";
import type { Dnskey } from "../../../src/dns/dnskey.js";

export const ksrs = JSON.parse(
  readFileSync(new URL("../../../../test/vectors/ksr.json", import.meta.url), "utf8"),
) as Record<"knot" | "bind", string>;
export const zone = "example.com.";
/** When both KSRs begin. */
export const start = 1_798_422_877;
export const ksk: Dnskey = exampleKey("ksk", 257);
const head = {
  cluster: "prod",
  keyId: "1".repeat(32),
  guard: "2".repeat(64),
  nonce: "3".repeat(32),
};

export function exampleKey(name: string, flags = 256): Dnskey {
  return { flags, algorithm: 13, key: hash("sha512", name, "buffer") };
}

/** The times are days after `start`. */
export function role<Key>(
  key: Key,
  from: number = -Infinity,
  until: number = Infinity,
): KeyRole<Key> {
  return { key, from: start + from * day, until: start + until * day };
}

export async function examplePlan(
  changes: Partial<Schedule> = {},
  ksr: string = ksrs.knot,
): Promise<KeyFile> {
  const schedule = {
    sign: [role(ksk)],
    cds: [role(ksk)],
    publish: [],
    every: 10 * day,
    validity: 21 * day,
  };
  return planCeremony(await parseKeyFile(ksr, "KeySigningRequest"), { ...schedule, ...changes });
}

export function statementOf(plan: KeyFile): SignStatement {
  return { action: "sign", ...head, ...selectContent(plan, statementKeyOf(zone, ksk)) };
}

/** Adds a key to the key sets with these indices. */
export function planted(
  statement: SignStatement,
  dnskey: Dnskey,
  isIn: (index: number) => boolean,
): SignStatement {
  const key = statementKeyOf(zone, dnskey);
  const bundles = statement.bundles.map((one, i) =>
    isIn(i) ? { ...one, keys: [...one.keys, key.tag] } : one,
  );
  return { ...statement, dnskeys: [...statement.dnskeys, key], bundles };
}

export function exampleGuard(approvers: readonly Approver[]): GuardStatement {
  const nodes = ["1", "2", "3"].map((digit) => ({
    name: `n${digit}`,
    fingerprint: digit.repeat(32),
  }));
  const origin = { authority: "administrators", born: "locked", dealers: [] } as const;
  return {
    action: "guard",
    ...head,
    zone,
    key: statementKeyOf(zone, ksk),
    ...origin,
    ...guardDefaults,
    quorum: 2,
    approvers,
    threshold: 2,
    tolerates: 1,
    nodes,
    backups: [],
  };
}
