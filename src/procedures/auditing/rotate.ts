/** @module Exports and verifies the audit log, and then purges the exported entries from the streams. */
import { existsSync } from "node:fs";
import { access, constants, statfs } from "node:fs/promises";
import { join, resolve } from "node:path";
import {
  checkedExport,
  exportedHistory,
  joinedHistory,
  manifestDigest,
  planCuts,
  readyToRotate,
  rotate,
  verifyHistory,
  writeHistory,
  type Finding,
  type RotationStep,
  type OpenHistory,
} from "../../audit/index.js";
import { withOperator } from "../../client/index.js";
import { hourMs } from "../../util/durations.js";
import { connectProvisioner, provisionerConfigOf } from "../cluster/provision.js";
import { mkdir } from "../../process/files.js";
import { operatorConfigOf } from "../member-config.js";
import { actingFor } from "../../process/service-user.js";
import { HsmError } from "../../errors.js";
import { formatBytes } from "../../util/byte-sizes.js";
import { auditorOf, withHistory, type SourceFlags } from "./history.js";

export interface RotateFlags extends SourceFlags {
  readonly provisioner?: string;
  readonly operator?: string;
  readonly keep: number;
  readonly keepMessages: number;
  readonly without?: readonly string[];
  readonly acceptFindings?: boolean;
}

interface RotateOptions extends RotateFlags {
  readonly threads: number;
  readonly onProgress: (text: string) => void;
  readonly onFinding: (finding: Finding) => void;
}

export interface Rotation {
  readonly target: string;
  /** The digest of the export's manifest. */
  readonly manifest: string;
  /** The entry of THSM_AUDIT that records the purge. */
  readonly recorded: number | undefined;
  readonly streams: readonly Omit<Extract<RotationStep, { type: "let-go" }>, "type">[];
}

/** Returns undefined if the audit's findings have prevented the purge. */
export async function rotateInto(
  target: string,
  options: RotateOptions,
): Promise<Rotation | undefined> {
  const { dir, configFile } = auditorOf(options);
  const provisionerFile = options.provisioner ?? provisionerConfigOf(dir);
  const operatorFile = operatorConfigOf(options.operator, dir, "--operator");
  actingFor(configFile, provisionerFile, operatorFile);
  return await withHistory({ ...options, with: [], archive: false }, async (history) => {
    if (!existsSync(join(target, "manifest.json"))) {
      await requireReady(target, provisionerFile, operatorFile);
      await writeHistory(history.source, target, {
        compress: true,
        onProgress: ({ done, total }) =>
          options.onProgress(`exported ${Math.floor((100 * done) / Math.max(1, total))} %`),
      });
    }
    const findings = await findingsIn(target, history, options);
    for (const finding of findings) options.onFinding(finding);
    if (findings.length > 0 && options.acceptFindings !== true) return undefined;
    const connection = await connectProvisioner(provisionerFile);
    try {
      const { keep, keepMessages, without = [] } = options;
      const keepOptions = { keepMs: keep * hourMs, keepMessages, without };
      const cuts = await planCuts(
        exportedHistory(target),
        history.cluster,
        connection,
        keepOptions,
      );
      const manifest = await manifestDigest(target);
      const streams: Rotation["streams"][number][] = [];
      let recorded: number | undefined;
      await withOperator(operatorFile, async (operator) => {
        options.onProgress("purging old entries");
        for await (const step of rotate(cuts, manifest, operator, connection)) {
          if (step.type === "recorded") recorded = step.seq;
          if (step.type !== "let-go") continue;
          const { type: _, ...stream } = step;
          streams.push(stream);
        }
      });
      return { target: resolve(target), manifest, recorded, streams };
    } finally {
      await connection.close();
    }
  });
}

/** Verifies the export and not the streams, because only the export remains after the purge. */
async function findingsIn(
  target: string,
  { source: { acknowledgements }, cluster }: OpenHistory,
  { with: earlier = [], threads, onProgress }: RotateOptions,
): Promise<Finding[]> {
  const whole = joinedHistory([...earlier.map(checkedExport), exportedHistory(target)]);
  const run = verifyHistory({ ...whole, acknowledgements }, cluster, {
    threads,
    onProgress: ({ done, total }) => onProgress(`verified ${done} of ${total} messages`),
  });
  const findings: Finding[] = [];
  for await (const finding of run) if (finding.severity === "finding") findings.push(finding);
  return findings;
}

/** Checks the logins and the disk space first, because the export can take hours. */
async function requireReady(
  target: string,
  provisionerFile: string,
  operatorFile: string,
): Promise<void> {
  await withOperator(operatorFile, () => Promise.resolve());
  const connection = await connectProvisioner(provisionerFile);
  try {
    const needed = await readyToRotate(connection);
    await mkdir(target, { recursive: true });
    await access(target, constants.W_OK);
    const { bavail, bsize } = await statfs(target);
    // The export is compressed only when complete, and until then is somewhat larger than the streams.
    if (bavail * bsize < 1.2 * needed) {
      const text = `${target} has ${formatBytes(mebibytes(bavail * bsize))} of free space, but the streams hold ${formatBytes(mebibytes(needed))} and the export needs 20 % more than that: export to another disk`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
  } finally {
    await connection.close();
  }
}

function mebibytes(bytes: number): number {
  return Math.ceil(bytes / 2 ** 20) * 2 ** 20;
}
