import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as log } from "../../src/log.js";
import { continueChain } from "../../src/node/storage/continue-chain.js";
import { segmentPath } from "../../src/node/storage/journal-segments.js";
import { Journal } from "../../src/node/storage/journal.js";
import type { SignedMessage } from "../../src/streams/envelope.js";
import { memoryCluster } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();

describe("a journal of six messages, one per file, whose third is a key event", () => {
  let directory: string, journal: Journal, messages: SignedMessage[];
  const open = (): Promise<Journal> =>
    Journal.open({
      directory,
      key: keys.n1,
      cluster,
      log,
      segmentBytes: 1,
      onFailure: () => undefined,
    });
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-chain-"));
    journal = await open();
    messages = [];
    for (let n = 1; n <= 6; n++) {
      const body = { time: new Date().toISOString() };
      messages[n] = (
        await journal.append(n === 3 ? "THSM_KEY" : "THSM_AUDIT", "thsm.v1.audit.node.n1", body)
      ).message;
    }
    await journal.close();
  });
  afterEach(async () => {
    await journal.close();
    await rm(directory, { recursive: true });
  });

  /** The streams end with message `stored`. */
  async function start(kept: number, marker: number | "", stored = 6): Promise<object> {
    for (let n = kept + 1; n <= 6; n++) await rm(segmentPath(directory, n));
    const markerPath = join(directory, "published");
    await writeFile(markerPath, String(marker));
    journal = await open();
    let asks = false;
    await continueChain({
      node: "n1",
      cluster,
      journal,
      markerPath,
      lastKeyEvent: messages[3],
      reader: {
        last: (stream: string) => (stream === "THSM_AUDIT" ? messages[stored] : undefined),
      } as never,
      onRollback: () => ((asks = true), Promise.resolve()),
    });
    const { n, hash } = journal.end;
    return { n, isLinked: hash === messages[n]?.hash, asks, reports: journal.damage !== undefined };
  }

  const intact = { n: 6, isLinked: true, asks: false, reports: false };
  const [unaided, asking] = [
    { ...intact, reports: true },
    { ...intact, asks: true },
  ];
  const cases: [string, Parameters<typeof start>, object][] = [
    ["continues as it is if it is whole", [6, 6], intact],
    ["is not moved on by a marker that is too high", [6, 900], intact],
    ["continues from the streams if it was cut short", [2, 6], unaided],
    ["continues from the streams if it is gone, and the marker lags", [0, 4], unaided],
    ["reuses no number that the streams have lost too", [0, 6, 4], { ...unaided, isLinked: false }],
    ["needs the administrator if the marker was reverted with it", [4, 4], asking],
    ["needs the administrator if a key event follows the marker", [0, 2], asking],
    ["needs the administrator on an empty disk", [0, ""], asking],
  ];
  for (const [title, parameters, expected] of cases)
    it(title, async () => expect(await start(...parameters)).to.deep.equal(expected));

  it("continues from the streams if its newest line is garbage", async () => {
    await writeFile(segmentPath(directory, 6), "garbage\n");
    expect(await start(6, 5)).to.deep.equal(unaided);
  });
});
