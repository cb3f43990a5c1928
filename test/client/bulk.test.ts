/** @module The mechanisms behind operations on many keys. The tests count work, and do not time it. */
import { setImmediate as turn } from "node:timers/promises";
import type { StreamInfo } from "@nats-io/jetstream";
import { expect } from "chai";
import { sizeForZones } from "../../src/deployment/key-storage.js";
import type { KeyInfo } from "../../src/client/api.js";
import { inBatches, inLanes } from "../../src/client/changes/bulk.js";
import { waitForEach } from "../../src/client/changes/waiting.js";
import { Replacements } from "../../src/client/redeal/replacements.js";
import { PublicKeys } from "../../src/client/restore/public-keys.js";
import { keysLastMs } from "../../src/health/cluster/key-forecast.js";
import { HsmError } from "../../src/base/errors.js";
import { proposedNumbers } from "../../src/keys/group-key.js";
import { newRecord } from "../../src/keys/key-life.js";
import { silentLogger } from "../../src/base/log.js";
import { schemeOfNew } from "../../src/scheme/schemes.js";
import { lastsMs } from "../../src/streams/layout/stream-usage.js";
import { dayMs } from "../../src/base/util/durations.js";
import { failure } from "../support/errors.js";
import { replacements } from "../support/replace.js";
import { reportWarnings } from "../../src/health/host/cluster-view.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { isFinished } from "../../src/admin/key/redeal.js";
import { judge as judgeView } from "../../src/health/cluster/judge.js";
import { viewOf } from "../health/view-fixture.js";

/** Consecutive ids are in consecutive lanes. */
const idsOf = (length: number): string[] =>
  Array.from({ length }, (_, i) => `0${i % 4}${i.toString(16).padStart(30, "0")}`);

describe("a client's bulk operation on many keys", () => {
  const replace = replacements();
  let numbers: object;
  before(async () => {
    const deal = await schemeOfNew("ed25519")!.prepare(0, () => undefined);
    numbers = proposedNumbers(deal(3, 2).record);
  });

  it("works on four keys at once, never twice on one, and keeps their order", async () => {
    const ids = [...idsOf(20), ...idsOf(2), ...idsOf(2)];
    const busy = new Set<string>();
    let most = 0;
    const results = await inLanes(ids, String, async (id) => {
      expect(busy).to.not.include(id);
      most = Math.max(most, busy.add(id).size);
      await turn();
      busy.delete(id);
      return id;
    });
    expect([most, results]).to.deep.equal([4, ids]);
  });

  it("starts on no further key after an error, and first finishes the keys in progress", async () => {
    const [first, ...others] = idsOf(20);
    const ended: string[] = [];
    const work = async (id: string): Promise<void> => {
      if (id === first) throw new HsmError("ERR_CONFLICT", "the first key fails");
      await turn();
      ended.push(id);
    };
    await failure(inLanes(idsOf(20), String, work), "ERR_CONFLICT");
    expect(ended).to.deep.equal(others.slice(0, 3));
  });

  it("opens 1,000 requests at a time, and no more after a batch has failed as a whole", async () => {
    const sizes: number[] = [];
    const run = (batch: readonly string[]): Promise<{ failure?: string }[]> => {
      sizes.push(batch.length);
      return Promise.resolve(
        batch.map((_, i) => (i + 1 < sizes.length * 500 ? { failure: "" } : {})),
      );
    };
    const results = await inBatches(idsOf(20_000), run, (_, why) => ({ failure: why }));
    expect(sizes).to.deep.equal([1000, 1000, 1000]);
    expect(results).to.have.length(20_000);
    expect(results.at(-1)?.failure).to.include("not attempted");
  });

  it("reports all remaining keys as failed if an error occurs after the first batch", async () => {
    let batches = 0;
    const run = (batch: readonly string[]): Promise<{ failure?: string }[]> =>
      batches++ === 0
        ? Promise.resolve(batch.map(() => ({})))
        : Promise.reject(new HsmError("ERR_CONFLICT", "no response from n2"));
    const all = () => inBatches(idsOf(2500), run, (_, why) => ({ failure: why }));
    const results = await all();
    expect(results.filter((one) => one.failure?.includes("no response"))).to.have.length(1500);
    await failure(all(), "ERR_CONFLICT");
  });

  it("checks each key only about twice while it waits for one event per key", async () => {
    let [events, tests] = [0, 0];
    const until = (_: string, test: () => unknown): void => {
      while (test() === undefined) events++;
    };
    const keys = Array.from({ length: 20_000 }, (_, i) => i + 1);
    const isDone = (key: number): boolean => (tests++, key <= events);
    await waitForEach({ keys: { until } } as never, keys, isDone, new AbortController().signal, 1);
    expect([events, tests]).to.deep.equal([20_000, 40_000]);
  });

  it("finds every backup's key without a scan, also one that is created meanwhile", () => {
    const ids = idsOf(2000);
    let reads = 0;
    let onChange!: (summary: object) => void;
    const index = new PublicKeys({
      summaries: () => ids.map((keyId) => ({ keyId })),
      record: (keyId: string) => (reads++, { keyId }),
      publicKey: ({ keyId }: { keyId: string }) => keyId.replace("new", ""),
      onChange: (listener: typeof onChange) => void (onChange = listener),
    } as never);
    for (const keyId of ids) expect(index.find(keyId)).to.deep.equal([{ keyId }]);
    expect(reads).to.equal(4000);
    onChange({ keyId: `new${ids[0]}` });
    expect(index.find(ids[0]!)).to.have.length(2);
  });

  /** A daemon whose keys all have the outline's nodes. `recordOf` stands for their records. */
  function daemonWith(
    keyIds: Record<string, string[]>,
    recordOf: (keyId: string, outline: object) => unknown,
    client = {},
  ) {
    let poll!: () => void;
    const parties = ["n2", "n1", "n3"];
    const groups = Object.entries(keyIds).map(([token, ids]) => {
      const terms = { token, algorithm: "ed25519", scheme: "frost", threshold: 2, ...numbers };
      const proposed = { ...terms, epoch: 0, parties, type: "proposed" };
      const record = newRecord(proposed as never, "", true);
      const sharing = { state: "active", holders: [1, 2, 3], everHolders: [1, 2, 3] };
      const dealing = { ...record.dealing, ...sharing };
      return {
        outline: { ...record, state: "active", changes: [], dealing },
        keyIds: new Set(ids),
      };
    });
    const record = (keyId: string) =>
      recordOf(keyId, groups.find((one) => one.keyIds.has(keyId))!.outline);
    const nodes = [{ name: "n2", replacedBy: "n4", retired: true }];
    const cluster = {
      keys: { custodians: [] },
      nodes,
      parties: ["n1", "n3", "n4"].map((name) => ({ name })),
      rosters: [{ change: { replaces: "n2" } }],
      find: (_: string, name: string) => (name === "n2" ? nodes[0] : { name, retired: false }),
      onRoster: (): void => undefined,
    };
    const health = { isGone: () => true, isAlive: () => true };
    const bus = {
      keys: { table: { groups }, record },
      cluster,
      reader: { state: () => Promise.resolve(undefined) },
      identity: { isOpen: true },
      health,
      log: silentLogger,
    };
    const timer = (work: () => void) => ((poll = work), { unref: () => undefined });
    replace.value(globalThis, "setInterval", timer as never);
    void new Replacements(
      bus as never,
      { name: "alice", clientsOf: () => ["alice"], ...client } as never,
    );
    replace.restore();
    return { poll, parties };
  }

  it("skips keys that have already moved off a replaced node, and reads at most 500 other keys per poll", () => {
    const read: string[] = [];
    const { poll, parties } = daemonWith({ zones: idsOf(1200) }, (keyId) => void read.push(keyId));
    const readsAfterPoll = (): number => (poll(), read.length);
    parties[0] = "n4";
    expect(readsAfterPoll()).to.equal(0);
    parties[0] = "n2";
    expect(Array.from({ length: 4 }, readsAfterPoll)).to.deep.equal([500, 1000, 1200, 1200]);
    expect(read).to.deep.equal(idsOf(1200));
  });

  it("goes on to redeal later batches of keys although the first batches keep failing", async () => {
    const ids = idsOf(140);
    const calls: string[][] = [];
    const redealKeys = ({ wishes: requests }: { wishes: { keyId: string }[] }) => {
      calls.push(requests.map(({ keyId }) => keyId));
      return Promise.reject(new HsmError("ERR_CONFLICT", "no response from bob"));
    };
    const tokens = { zones: ids.slice(0, 130), other: ids.slice(130) };
    const { poll } = daemonWith(tokens, (keyId, outline) => ({ ...outline, keyId }), {
      redealKeys,
    });
    let nowMs = performance.now();
    replace.value(performance, "now", () => nowMs);
    for (const passedMs of [0, 1000, dayMs, dayMs]) {
      nowMs += passedMs;
      poll();
      await turn();
    }
    expect(calls.slice(0, 3)).to.deep.equal([ids.slice(0, 64), tokens.other, ids.slice(64, 128)]);
    expect(calls[3]).to.include.members(ids.slice(128, 130));
  });

  it("skips a key in a resumed redeal only if the key was dealt since the start and has all the requested settings", () => {
    const [resume, dealtAt] = [Date.parse("2030-01-01"), "2030-01-02"];
    const terms = { nodes: ["n1", "n2", "n3"] };
    const key = { dealtAt, parties: terms.nodes, threshold: 2, policy: {}, exposures: [] };
    const judge = (changes: object, request: object = {}, flags: object = {}): boolean =>
      isFinished(
        { ...key, ...changes } as unknown as KeyInfo,
        { ...terms, ...request },
        { resume, ...flags },
      );
    const custodians = { custodians: ["anna"] };
    expect([judge({}), judge({ backup: { time: dealtAt } }, {}, custodians)]).to.not.include(false);
    expect([
      judge({}, {}, { resume: undefined }),
      judge({ dealtAt: "2029-12-31" }),
      judge({ parties: ["n1", "n2", "n4"] }),
      judge({}, { threshold: 3 }),
      judge({}, { clients: ["bob"] }),
      judge({ backup: { time: "2029-12-31" } }, {}, custodians),
      judge({}, {}, { dealer: true }),
    ]).to.not.include(true);
  });
});

describe("the capacity planning for THSM_KEY", () => {
  const now = Date.parse("2030-06-01");

  /** `bursts`: how many days ago how many entries of 1 kB were stored, oldest first. */
  async function forecast(capacity: number, ...bursts: [days: number, entries: number][]) {
    const timeOf = (seq: number): string => {
      let rest = seq;
      const [days = 0] = bursts.find(([, entries]) => (rest -= entries) <= 0) ?? [];
      return new Date(now - days * dayMs).toISOString();
    };
    const messages = bursts.reduce((sum, [, entries]) => sum + entries, 0);
    const state = {
      messages,
      first_seq: 1,
      last_seq: messages,
      bytes: 1000 * messages,
      first_ts: timeOf(1),
    };
    let reads = 0;
    const serverWith = (knowsTimes: boolean) => ({
      nextEntry(_: string, __: string, from: number | Date) {
        const before = bursts.filter(([days]) => knowsTimes && now - days * dayMs < Number(from));
        const seq =
          typeof from === "number" ? from : before.reduce((sum, [, entries]) => sum + entries, 1);
        reads += Number(knowsTimes);
        return Promise.resolve({ seq, message: { time: timeOf(seq) } });
      },
    });
    const info = { config: { max_bytes: 1000 * capacity }, state } as StreamInfo;
    const ms = await keysLastMs(serverWith(true) as never, info, now);
    expect(await keysLastMs(serverWith(false) as never, info, now)).to.equal(ms);
    const { warnings } = judgeView(viewOf({ stream: { THSM_KEY: { lastsMs: ms ?? 0 } } }));
    return {
      days: ms && Math.round(ms / dayMs),
      reads,
      warnings,
    };
  }

  it("forecasts the stream's growth from the monthly rollovers, and warns a year before it is full", async () => {
    const history: [number, number][] = [
      [70, 400_000],
      [40, 100_000],
      [10, 100_000],
    ];
    const roomy = await forecast(2_000_000, ...history);
    expect(roomy).to.deep.include({ days: 12 * 31, warnings: [] });
    expect(roomy.reads).to.equal(2);
    expect((await forecast(1_950_000, ...history)).warnings.join()).to.include("about 359 days");
    const { warnings } = await forecast(888_888, ...history);
    expect(warnings.join()).to.match(/in about 62 days: run thsm agent set --key-storage/);
  });

  it("raises no alarm after a bulk load, in a new cluster or in an old one", async () => {
    expect(await forecast(1_000_000, [2, 600_000])).to.deep.equal({
      days: undefined,
      reads: 0,
      warnings: [],
    });
    expect((await forecast(1_000_000, [45, 1000], [2, 600_000])).warnings).to.deep.equal([]);
    const usage = { bytes: 6, maxBytes: 10, since: new Date(now - 2 * dayMs).toISOString() };
    expect(lastsMs({ stream: "THSM_KEY", ...usage }, now)).to.equal(undefined);
  });

  it("makes thsm doctor advise a higher size limit when the stream is full", () => {
    const run = Object.assign(new DoctorRun(), { hasRoster: true });
    reportWarnings(run, { findings: [{ code: "stream-full", text: "", streams: ["THSM_KEY"] }] });
    expect(run.findings[0]?.command).to.match(/^thsm agent set --key-storage SIZE/);
  });

  it("sizes the stream for twelve years of the expected zones, or states what the storage allows", async () => {
    const large = sizeForZones({ zones: 10_000 }, 5);
    expect(large.forecast).to.include("10000 zones with monthly rollovers about 12.0 years");
    expect(large.natsBytes! - large.keyStorage!).to.equal(2 ** 34);
    expect(sizeForZones({}, 5).forecast).to.match(/207 MiB, which lasts 30 zones .* 12.0 years/);
    // The receipts take more than one zone does.
    expect(sizeForZones({ zones: 1, storage: 100 << 20 }, 5).keyStorage).to.equal(43 << 20);
    expect(sizeForZones({ storage: 100 * 2 ** 30 }, 5)).to.not.have.property("keyStorage");
    expect(sizeForZones({ zones: 500, storage: 2 ** 31 }, 5).forecast).to.include("4.2 years");
    expect(sizeForZones({ storage: 64 << 20 }, 5).forecast).to.include("about 1.8 years");
    await failure(
      () => sizeForZones({ zones: 10_000, storage: 2 ** 31 }, 5),
      "ERR_INVALID_ARGUMENT",
    );
  });
});
