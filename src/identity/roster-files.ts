/**
 * @module The rosters that a member has accepted, one file each beside its cluster.toml. The files never change, so
 * several processes can share them, and neither NATS nor an old copy of cluster.toml takes the member back.
 */
/* oxlint-disable no-restricted-imports -- Rosters are stored synchronously. `writePublicFile` applies the rule. */
import {
  closeSync,
  existsSync,
  fchmodSync,
  fsyncSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
/* oxlint-enable no-restricted-imports */
import { readdir } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { describeError, HsmError, reasonOf, unlessRefused } from "../base/errors.js";
import type { Logger } from "../base/log.js";
import { parseJson, validated } from "../base/validation/validate.js";
import { requireMayWrite } from "../base/process/files.js";
import { RosterStep, type Roster } from "./roster.js";
import { parseProposal, proposalHash } from "./roster-change.js";
import { nameDraft } from "./secret-file.js";
import { readSettings, settingsError } from "./settings-file.js";

/** The part of `Cluster` that is needed here. */
interface Rosters {
  readonly rosters: readonly Roster[];
  adopt(roster: Roster): void;
  onRoster(listener: (roster: Roster) => void): () => void;
}

const retryMs = 10_000;

/**
 * Continues the rosters of `clusterFile` with the stored ones.
 * @throws HsmError `ERR_INVALID_CONFIG` if a stored roster belongs to another chain; `ERR_UNTRUSTED_FILE`
 */
export async function loadRosters(
  cluster: Rosters,
  clusterFile: string,
  read: (path: string) => Promise<string> = readSettings,
): Promise<void> {
  const names = await readdir(dirname(clusterFile)).catch((cause: unknown) => {
    // Without a roster, the directory never had to be readable.
    if (cluster.rosters.length === 0) return [];
    throw settingsError(dirname(clusterFile), cause);
  });
  const versions = names.flatMap((name) => {
    const version = Number(/-(\d+)\.json$/.exec(name)?.[1]);
    return name === basename(locateStep(clusterFile, version)) ? [version] : [];
  });
  for (const version of versions.toSorted((one, other) => one - other)) {
    const path = locateStep(clusterFile, version);
    try {
      const step = parseStep(await read(path));
      // NATS delivers a damaged or deleted roster again, with those that follow it. A node notices if it does not.
      if (step !== undefined) continueWith(cluster, step, clusterFile);
    } catch (cause) {
      throw settingsError(path, cause);
    }
  }
}

/** Parses a stored roster. Undefined for a damaged file. */
function parseStep(text: string): RosterStep | undefined {
  return unlessRefused(() =>
    validated(RosterStep, parseJson(Buffer.from(text)), "ERR_INVALID_CONFIG"),
  );
}

function continueWith(cluster: Rosters, step: RosterStep, clusterFile: string): void {
  const { version, predecessor, byHand = false } = parseProposal(step.proposal);
  const hash = proposalHash(step.proposal);
  const newest = cluster.rosters.at(-1);
  const isCovered = (one: Roster): boolean =>
    one.hash === hash || (one.change?.byHand === true && one.version > version);
  const followsGap = !byHand && newest !== undefined && version > newest.version + 1;
  if (followsGap || cluster.rosters.some(isCovered)) return;
  if (predecessor !== newest?.hash) {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `this machine has accepted a roster ${version} to which ${clusterFile} does not lead. Restore that file if its members or [roster] were edited. To overrule the roster, use thsm cluster change --by-hand --roster-version ${version + 1}`,
    );
  }
  cluster.adopt(newest.successor(step, "own-file"));
}

/**
 * Writes the rosters that are not stored yet, or whose files are damaged. It is synchronous, so that the process cannot act on a roster before.
 * @throws HsmError `ERR_INVALID_CONFIG`
 */
export function storeRosters({ rosters }: Pick<Rosters, "rosters">, clusterFile: string): void {
  for (const { version, step } of rosters) {
    const path = locateStep(clusterFile, version);
    if (step === undefined) continue;
    try {
      if (existsSync(path) && parseStep(readFileSync(path, "utf8")) !== undefined) continue;
      writePublicFile(path, `${JSON.stringify(step)}\n`);
    } catch (cause) {
      const text = `cannot write ${path}: ${reasonOf(cause)}; let this user write to that directory`;
      throw new HsmError("ERR_INVALID_CONFIG", text, { cause });
    }
  }
}

export interface RosterKeeper {
  /** Why the newest roster is not on disk. */
  failure: string | undefined;
  close(): void;
}

/** Stores the present and all later rosters. A roster that cannot be stored still applies, because it may retire an attacker. */
export function keepRosters(cluster: Rosters, clusterFile: string, log: Logger): RosterKeeper {
  let timer: NodeJS.Timeout | undefined;
  const store = (): void => {
    clearTimeout(timer);
    try {
      storeRosters(cluster, clusterFile);
      keeper.failure = undefined;
    } catch (error) {
      if (keeper.failure === undefined)
        log.error(
          { event: "cannot-store-a-roster", error: describeError(error) },
          "cannot store the roster, so NATS could withhold it after a restart; retrying",
        );
      keeper.failure ??= reasonOf(error);
      timer = setTimeout(store, retryMs).unref();
    }
  };
  const stop = cluster.onRoster(({ version, hash }) => {
    store();
    log.info({ event: "roster-applied", version, hash }, "applied a new roster");
  });
  const keeper: RosterKeeper = {
    failure: undefined,
    close() {
      clearTimeout(timer);
      stop();
    },
  };
  store();
  return keeper;
}

function locateStep(clusterFile: string, version: number): string {
  return join(dirname(clusterFile), `${basename(clusterFile, ".toml")}.roster-${version}.json`);
}

/** The file is readable by all, because a service may use a directory of root's. */
function writePublicFile(path: string, text: string): void {
  requireMayWrite(path);
  const draft = nameDraft(path);
  try {
    syncAfter(openSync(draft, "wx", 0o644), (file) => {
      fchmodSync(file, 0o644);
      writeFileSync(file, text);
    });
    renameSync(draft, path);
    syncAfter(openSync(dirname(path), "r"));
  } finally {
    rmSync(draft, { force: true });
  }
}

function syncAfter(file: number, write?: (file: number) => void): void {
  try {
    write?.(file);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
