/** @module Matches the signing KSKs of a plan with the cluster's keys and with statements. */
import type { KeyFile } from "../../keys/ceremony/key-file.js";
import { listAllSigners, selectContent } from "../../keys/ceremony/plan.js";
import { formatStatement } from "../../keys/ceremony/statement-text.js";
import { isSameKey, statementKeyOf, type StatementKey } from "../../keys/ceremony/statement.js";
import type { KeyInfo } from "../../client/index.js";
import type { Dnskey } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import { dnskeysOf } from "../key/ksk.js";
import type { StatementFile } from "./directory.js";

export interface Signer {
  readonly key: KeyInfo;
  readonly dnskey: StatementKey;
}

/** The DNSKEY records that the key can sign as. An RSA key without a guard may have several algorithms. */
export function ksksOf(key: KeyInfo): Dnskey[] {
  const fixed = key.guard?.statement.key.algorithm ?? key.policy.dnssecAlgorithm;
  return dnskeysOf(key).filter(({ algorithm }) => algorithm === (fixed ?? algorithm));
}

/** @throws HsmError `ERR_UNKNOWN_KEY`; `ERR_REFUSED_BY_POLICY` if a key cannot sign for the zone */
export function signersAmong(keys: readonly KeyInfo[], plan: KeyFile): Signer[] {
  return listAllSigners(plan).map((dnskey) => {
    const key = keys.find((one) =>
      ksksOf(one).some((ksk) => isSameKey(dnskey, statementKeyOf(plan.zone, ksk))),
    );
    if (key === undefined)
      throw new HsmError(
        "ERR_UNKNOWN_KEY",
        `the plan's KSK ${dnskey.tag} is not an active key of this client; see: thsm key list`,
      );
    if (key.isLocked === true)
      throw new HsmError(
        "ERR_REFUSED_BY_POLICY",
        `${key.label} is locked: give it a guard with thsm ceremony guard`,
      );
    const zone = key.guard?.statement.zone ?? key.policy.zone ?? plan.zone;
    if (zone !== plan.zone)
      throw new HsmError(
        "ERR_REFUSED_BY_POLICY",
        `${key.label} signs only for ${zone}, but the KSR is for ${plan.zone}`,
      );
    return { key, dnskey };
  });
}

/** The statement that allows the signer's part of the plan. Undefined if the key has no guard. */
export function statementFor(
  plan: KeyFile,
  { key, dnskey }: Signer,
  nonce: string,
  earlierGuard?: string,
): string | undefined {
  const { guard, keyId } = key;
  if (guard === undefined) return undefined;
  return formatStatement({
    action: "sign",
    cluster: guard.statement.cluster,
    keyId,
    guard: earlierGuard ?? guard.id,
    nonce,
    ...selectContent(plan, dnskey),
  });
}

export function isStatementFor(
  plan: KeyFile,
  signer: Signer,
  { text, statement }: StatementFile,
): boolean {
  const earlierGuard = signer.key.earlierGuards?.find((id) => id === statement.guard);
  return text === statementFor(plan, signer, statement.nonce, earlierGuard);
}
