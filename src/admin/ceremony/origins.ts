/** @module Asks the cluster where a plan's ZSKs come from, and keeps the report in the ceremony's directory. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { bundleTypes } from "../../keys/ceremony/bundle.js";
import { selectRrset, type KeyFile } from "../../keys/ceremony/key-file.js";
import { parseOriginReport, type OriginReport } from "../../keys/ceremony/origin-report.js";
import type { HsmClient } from "../../client/index.js";
import { dnskeyIn, dsDigestOf } from "../../dns/dnskey.js";
import { reasonOf } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import { readRegularFile, writePublicFile, type Warn } from "./directory.js";

/**
 * No setting identifies the name servers: one may be a listed dealer, and it chooses the clients of its own keys. So only this
 * host and `trusted` count as other machines, and only for a key that they cannot sign with.
 */
export async function reportOrigins(
  host: Pick<HsmClient, "name" | "keyOrigins">,
  { zone, blocks }: KeyFile,
  trusted: readonly string[] = [],
): Promise<OriginReport> {
  const zsks = new Map(
    blocks
      .flatMap((block) => selectRrset(block, bundleTypes.DNSKEY).map(dnskeyIn))
      .filter(({ flags }) => flags !== 257)
      .map((dnskey) => [dsDigestOf(zone, dnskey), dnskey]),
  );
  const [digests, origins] = [[...zsks.keys()], await host.keyOrigins([...zsks.values()])];
  const keys = origins.map(({ state, isGenerated, exposures, signers }, i) => {
    const all = exposures.map(({ kind, client, isCertain }) => {
      const isTrusted = [host.name, ...trusted].includes(client) && !signers.includes(client);
      return { kind, client, isCertain, isTrusted };
    });
    // A client can propose one public key any number of times.
    const distinct = new Map(all.map((one) => [JSON.stringify(one), one]));
    return { digest: digests[i] ?? "", state, isGenerated, exposures: [...distinct.values()] };
  });
  return { version: 1, client: host.name, date: new Date().toISOString().slice(0, 10), keys };
}

export async function writeOrigins(dir: string, report: OriginReport): Promise<void> {
  await writePublicFile(originsPath(dir), `${JSON.stringify(report, undefined, 2)}\n`);
}

/** A damaged report counts as a missing one, so that it cannot prevent a veto. */
export async function readOrigins(dir: string, warn: Warn): Promise<OriginReport | undefined> {
  const file = originsPath(dir);
  try {
    return existsSync(file) ? parseOriginReport(await readRegularFile(file)) : undefined;
  } catch (error) {
    warn(oneLine(`ignoring ${file}: ${reasonOf(error).slice(0, 200)}`));
    return undefined;
  }
}

function originsPath(dir: string): string {
  return join(dir, "origins.json");
}
