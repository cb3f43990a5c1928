/** @module `thsm audit key`: verifies a certificate of generation offline, against a DNSKEY, or shows a key's guards. */
import {
  certifiedKey,
  readCertificate,
  verifyCertificate,
  auditStatements,
  type CertifiedKey,
} from "../../audit/index.js";
import { readSavedFile } from "../../keys/custodians/saved-file.js";
import type { ZoneKey } from "../../dns/master-file.js";
import { hasCode, wrapError } from "../../base/errors.js";
import { custodianSetText } from "../../identity/custodian.js";
import { oneLine } from "../../base/util/one-line.js";
import { decodeText, readSmallFile } from "../../base/util/small-file.js";
import { dnskeysIn } from "../../dns/dnskey-file.js";
import { clusterOf } from "../../admin/auditing/history.js";
import { UsageError, command, type Result, type Row } from "../row.js";
import { clusterFileFlag, jobsFlag, openLog, sourceFlags, verifyOptions } from "./source.js";
import { describeGuardHistory } from "./statements.js";

export const auditKey: Row = command({
  description: "verify that the nodes generated a DNSKEY's key, or show a key's guards",
  args: { "<certificate>": "a file from thsm key certificate; with --guards, a key id" },
  flags: {
    "--dnskey <record>": {
      help: "a DNSKEY record or RRset, or a file that contains it (required for a certificate)",
      repeated: "refuse",
    },
    ...clusterFileFlag,
    "--backup <file>": "also check that this is the backup that the nodes made of the new key",
    "--guards": {
      help: "list the key's guards, ceremonies and vetoes; only this reads the audit log",
      conflicts: ["dnskey", "cluster", "backup"],
    },
    ...sourceFlags,
    ...jobsFlag,
  },
  help: `
Verifies the nodes' signatures and proofs, and recomputes the public key. Use a
machine and a cluster.toml that the name server does not control. Do this early:
the signatures of retired nodes no longer count.

The certificate covers only the generation. thsm audit report lists later
resharings, backups and restores.

--guards audits the key in the audit log instead.

Examples:
  keymgr example.com dnskey > ksk.dnskey
  thsm audit key ksk.certificate --dnskey ksk.dnskey --cluster cluster.toml`,
  exitCodes: {
    3: "the certificate is invalid, or does not match; with --guards, a finding",
  },
  async run({ certificate: named, ...flags }, context) {
    if (flags.guards === true) {
      const { source, cluster } = await openLog(flags, context);
      return describeGuardHistory(
        await auditStatements(source, cluster, named, verifyOptions(flags, context)),
      );
    }
    if (flags.dnskey === undefined)
      throw new UsageError("required option '--dnskey <record>' not specified");
    const cluster = await clusterOf(flags.cluster);
    const certificate = await readCertificate(named);
    const keys = await readDnskeys(flags.dnskey);
    try {
      const record = verifyCertificate(cluster, certificate);
      const backup =
        flags.backup === undefined ? undefined : await readSavedFile(flags.backup, "backup");
      return describeCertified(certifiedKey(record, keys, backup));
    } catch (error) {
      if (!hasCode(error, "ERR_AUDIT_MISMATCH")) throw error;
      const value = { version: 1, certified: false, reason: error.message };
      return { value, text: `NOT CERTIFIED: ${oneLine(error.message)}`, isClean: false };
    }
  },
});

async function readDnskeys(given: string): Promise<ZoneKey[]> {
  try {
    const isRecord = /(?:^|\s)\d+\s+3\s+\S+\s+\S/.test(given);
    return await dnskeysIn(isRecord ? given : decodeText(await readSmallFile(given)));
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", "--dnskey", cause);
  }
}

/** Names the other keys, so that nobody takes the result for a statement about the whole RRset. */
function describeCertified(key: CertifiedKey): Result {
  const { keyId, label, keyTag, createdAt, threshold, nodes, absent, unconfirmed, backup } = key;
  const lines = [
    `CERTIFIED: the nodes generated the DNSKEY with tag ${keyTag} without a dealer`,
    `  key         ${keyId} ${label}`,
    `  requested   by ${key.client} at ${createdAt}`,
    `  nodes       ${nodes.join(", ")}${absent.length === 0 ? "" : `; absent: ${absent.join(", ")}`}`,
    `  threshold   ${threshold}; compromised nodes tolerated: ${key.tolerates}`,
    `  confirmed   ${unconfirmed.length === 0 ? "by all these nodes" : `NOT by ${unconfirmed.join(", ")}: do not publish a DS record yet`}`,
    `  custodians  ${backup === undefined ? "none" : `${custodianSetText(backup)} can obtain the key`}`,
  ];
  if (key.otherKeyTags.length > 0)
    lines.push(`  not covered DNSKEY ${key.otherKeyTags.join(", ")}`);
  return { value: { version: 1, certified: true, ...key }, text: lines.map(oneLine) };
}
