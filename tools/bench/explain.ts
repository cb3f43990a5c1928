/**
 * @module Time of `thsm audit explain` on audited archives of several sizes. They have full RSA-1024 requests to a 2-of-3
 * cluster. The digests repeat, except in the request that is explained, which is in the middle.
 */
import { spawnSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { exportedHistory } from "../../src/audit/index.js";
import { ArchivedHistory } from "../../test/audit/archived.js";
import { thsmProgram } from "../../test/support/commands.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { LongHistory } from "./long-history.js";
import { quantile } from "./measure.js";

const usage = `npm run bench -- explain [OPTION...]

  --signatures LIST  the sizes of the archives (default 10000,1000000)
  --segment N        the signatures of a segment (default 100000)
  --inputs N         the inputs of a request (default 64)
  --whole N          also measures the first N archives without their index (default 1)`;

const runs = 7;

interface Built {
  readonly archive: ArchivedHistory;
  readonly signature: string;
}

async function build(dir: string, size: number, perSegment: number, batch: number): Promise<Built> {
  const directory = join(dir, "streams");
  const history = new LongHistory({ directory, signatures: size, batch });
  const archive = await ArchivedHistory.create(history, dir);
  const session = history.begin();
  let signature = "";
  for (let done = 0; done < size;) {
    if (signature === "" && done >= size / 2) {
      const inputs = Array.from({ length: batch }, (_, i) => history.digest(`asked ${i}`));
      [signature = ""] = history.signatures(history.signed(session, { inputs }).body, [1, 2]);
    } else history.signBatch(session, done, batch);
    done += batch;
    if (done < size && done % perSegment >= batch) continue;
    history.close();
    await archive.append(exportedHistory(directory));
    history.reopen();
  }
  const { clean } = await archive.audit({ recombine: false });
  if (!clean) throw new Error("an honest history has findings");
  return { archive, signature: Buffer.from(signature, "base64url").toString("base64") };
}

/** CPU and wall seconds of the whole command. */
function explain({ archive, signature }: Built): [number, number] {
  const command = [process.execPath, thsmProgram, "audit", "explain", signature, ...archive.flags];
  const script = 'TIMEFORMAT="%U %S %R"; time "$@"';
  const { status, stderr } = spawnSync("bash", ["-c", script, "-", ...command], {
    encoding: "utf8",
  });
  if (status !== 0) throw new Error(stderr);
  const [user = NaN, system = NaN, wall = NaN] = stderr.trim().split(/\s/).slice(-3).map(Number);
  return [user + system, wall];
}

const flags = readFlags(usage, ["signatures", "segment", "inputs", "whole"], (typed) => ({
  sizes: typed.numbers("signatures", "10000,1000000", 100_000_000),
  segment: typed.number("segment", 100_000, 100_000_000),
  inputs: typed.number("inputs", 64, 64),
  whole: typed.number("whole", 1, 100, 0),
}));
if (flags !== undefined) {
  const dir = await mkdtemp(join(tmpdir(), "thsm-bench-explain-"));
  try {
    const built: Built[] = [];
    for (const size of flags.sizes) {
      note(`archiving and auditing ${size} signatures`);
      built.push(await build(join(dir, String(size)), size, flags.segment, flags.inputs));
    }
    const rounds = Array.from({ length: runs }, () => built.map(explain));
    const rows: unknown[][] = [];
    for (const [i, one] of built.entries()) {
      const medians = [0, 1].map((field) =>
        quantile(
          rounds.map((round) => round[i]![field]!),
          0.5,
        ),
      );
      await rm(join(one.archive.directory, "index"), { recursive: true });
      const whole = i < flags.whole ? explain(one) : [];
      rows.push([flags.sizes[i], ...[...medians, ...whole].map((seconds) => seconds.toFixed(2))]);
    }
    console.log(
      tableOf(["signatures", "CPU s", "wall s", "without the index: CPU s", "wall s"], rows),
    );
  } finally {
    await rm(dir, { recursive: true });
  }
}
