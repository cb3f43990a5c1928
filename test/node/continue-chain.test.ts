import { mkdtemp, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as log } from "../../src/base/log.js";
import { Answers } from "../../src/node/signing/answers.js";
import { continueChain } from "../../src/node/storage/continue-chain.js";
import { segmentPath } from "../../src/streams/files/journal-segments.js";
import { Journal } from "../../src/node/storage/journal.js";
import type { SignedMessage } from "../../src/streams/wire/envelope.js";
import { memoryCluster } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();

describe("a starting node's journal, which had six messages with a key event as the third,", () => {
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
  async function start(kept: number, marker: number | "", stored = 6, ageMs = 0): Promise<object> {
    for (let n = kept + 1; n <= 6; n++) await rm(segmentPath(directory, n));
    const markerPath = join(directory, "published");
    await writeFile(markerPath, String(marker));
    await utimes(markerPath, new Date(), new Date(Date.now() - ageMs));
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
    ["is not advanced by a saved publishing position that is too high", [6, 900], intact],
    ["continues from the streams if it was cut short", [2, 6], unaided],
    [
      "continues from the streams if it is gone, and the saved publishing position lags",
      [0, 4],
      unaided,
    ],
    [
      "reuses no message number that the streams have lost too",
      [0, 6, 4],
      { ...unaided, isLinked: false },
    ],
    [
      "needs the administrator's confirmation if it was rolled back together with the saved publishing position",
      [4, 4],
      asking,
    ],
    [
      "needs the administrator's confirmation if it is gone, and a key event follows the saved publishing position",
      [0, 2],
      asking,
    ],
    [
      "needs the administrator's confirmation if it comes from a disk backup with a newer publishing position",
      [3, 4, 6, 61_000],
      asking,
    ],
    [
      "needs the administrator's confirmation if a restored disk backup lacks the journal",
      [0, 4, 6, 61_000],
      asking,
    ],
    [
      "continues from the streams if the saved publishing position is old but covers all messages",
      [0, 6, 6, 61_000],
      unaided,
    ],
    ["needs the administrator's confirmation if the disk is empty", [0, ""], asking],
  ];
  for (const [title, parameters, expected] of cases)
    it(title, async () => expect(await start(...parameters)).to.deep.equal(expected));

  it("keeps reporting lost answers after a second restart, until the requests that they answered have expired", async () => {
    const hasGaps = async (nowMs: number): Promise<boolean> => {
      const answers = new Answers();
      await answers.restore(journal, nowMs, 60_000);
      return answers.hasGaps;
    };
    journal = await open();
    expect(await hasGaps(Date.now())).to.equal(false);
    await journal.close();
    await start(2, 6);
    expect(await hasGaps(Date.now())).to.equal(true);
    await journal.append("THSM_AUDIT", "thsm.v1.audit.node.n1", { time: new Date().toISOString() });
    await journal.close();
    journal = await open();
    expect(await hasGaps(Date.now())).to.equal(true);
    expect(await hasGaps(Date.now() + 61_000)).to.equal(false);
  });

  it("resumes from the node's messages in the streams if the journal's last line is corrupt", async () => {
    await writeFile(segmentPath(directory, 6), "garbage\n");
    expect(await start(6, 5)).to.deep.equal(unaided);
  });
});
