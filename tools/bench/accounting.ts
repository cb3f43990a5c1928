/**
 * @module Time and memory of `thsm audit unexplained`, for a generated zone and an export of its requests. A tenth of the
 * signatures belong to a killed run, and five are stray. Each size runs in a process of its own.
 */
import { execFileSync } from "node:child_process";
import { appendFileSync, createReadStream, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { findUnexplained, type HistorySource } from "../../src/audit/index.js";
import { byStream } from "../../src/audit/history/sources.js";
import { parseEntry } from "../../src/streams/files/entry-line.js";
import { linesOf } from "../../src/streams/files/lines.js";
import { HistoryBuilder } from "../../test/audit/history.js";
import { address, digestOf, soa, ZoneSigner, type Rrset } from "../../test/audit/zone-signer.js";
import { readFlags } from "./command-line.js";

const usualSizes = "100000,1000000";
const usage = `npm run bench -- accounting [--signatures ${usualSizes}]

  --signatures LIST  the sizes, as multiples of ten`;

const inputsPerRequest = 8;

/** Returns the number of requests. */
function generate(dir: string, signatures: number): number {
  const [history, signer] = [new HistoryBuilder(), new ZoneSigner()];
  const session = history.openSession();
  const run = (count: number, rrsetAt: (i: number) => Rrset, isPublished: boolean): void => {
    const inception = Math.floor(Date.parse(history.time()) / 1000) - 5400;
    for (let first = 0; first < count; first += inputsPerRequest) {
      const rrsets = Array.from({ length: Math.min(inputsPerRequest, count - first) }, (_, i) =>
        rrsetAt(first + i),
      );
      history.request(session, {
        inputs: rrsets.map((one) => digestOf(signer.dnskey, one, inception)),
      });
      for (const { payload, ...rest } of history.streams.THSM_REQ.splice(0)) {
        const payloadBase64url = Buffer.from(payload).toString("base64url");
        appendFileSync(join(dir, "requests"), `${JSON.stringify({ ...rest, payloadBase64url })}\n`);
      }
      if (isPublished)
        appendFileSync(
          join(dir, "zone"),
          rrsets.map((one) => signer.signed(one, inception)).join(""),
        );
    }
    history.pause(600_000);
  };
  const zone = (i: number): Rrset => [soa(1), signer.keySet][i] ?? address(`delegation-${i}`);
  run(signatures / 10, zone, false);
  run(0.9 * signatures - 5, zone, true);
  run(5, (i) => address(`stray-${i}`), false);
  return session.requests;
}

async function measure(dir: string, last: number): Promise<void> {
  const source: HistorySource = {
    bounds: () => Promise.resolve(byStream(() => ({ first: 1, settled: last, last }))),
    async *entries(stream) {
      if (stream !== "THSM_REQ") return;
      for await (const line of linesOf(createReadStream(join(dir, "requests"))))
        yield parseEntry(stream, line);
    },
  };
  const { requested, discarded, unexplained } = await findUnexplained(
    [join(dir, "zone")],
    source,
    new HistoryBuilder().cluster,
  );
  const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage();
  const seconds = (userCPUTime + systemCPUTime) / 1e6;
  console.log(
    `${requested} signatures, ${discarded} discarded, ${unexplained} unexplained: ${seconds.toFixed(1)} CPU s, ${Math.round(maxRSS / 1024)} MiB`,
  );
}

function measureInChild(signatures: number): void {
  const dir = mkdtempSync(join(tmpdir(), "thsm-accounting-"));
  try {
    const args = ["--measure", dir, "--requests", String(generate(dir, signatures))];
    execFileSync(process.execPath, [fileURLToPath(import.meta.url), ...args], { stdio: "inherit" });
  } finally {
    rmSync(dir, { recursive: true });
  }
}

// Only the child gets --measure and --requests.
const flags = readFlags(usage, ["signatures", "measure", "requests"], (typed) => ({
  sizes: typed.numbers("signatures", usualSizes, 100_000_000),
  dir: typed.text("measure"),
  requests: typed.number("requests", 1, 100_000_000),
}));
if (flags?.dir !== undefined) await measure(flags.dir, flags.requests);
else for (const size of flags?.sizes ?? []) measureInChild(size);
