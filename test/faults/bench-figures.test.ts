/** @module The figures that the benchmarks derive, instead of measuring them. */
import { expect } from "chai";
import { limitsOf, type ProcessTime } from "../../tools/bench/bottleneck.js";
import { extrapolate } from "../../tools/bench/extrapolation.js";
import { syncsIn } from "../../tools/bench/syncs.js";
import { busiestPer } from "../../tools/bench/usage.js";

const every10s = (...counts: number[]): { atMs: number; signatures: number }[] =>
  counts.map((signatures, i) => ({ atMs: 5000 + 10_000 * i, signatures }));

describe("a benchmark", () => {
  it("extrapolates from the rate after the warm-up", () => {
    expect(extrapolate(every10s(7, 17, 57, 157, 257), 1250)).to.equal(140_000);
  });

  it("gives no estimate for a run that has stalled", () => {
    expect(extrapolate(every10s(0, 50, 50), 1000)).to.equal(Infinity);
  });

  it("finds the process that worked most during a turn, not since its start", () => {
    const node = (allMs: number, mainMs: number) => ({ kind: "nodes", allMs, mainMs });
    const before = new Map([
      [1, node(9000, 8000)],
      [2, node(100, 50)],
    ]);
    const after = new Map([
      [1, node(9020, 8010)],
      [2, node(160, 90)],
    ]);
    expect(busiestPer(10, before, after)).to.deep.equal({ nodes: { allMs: 6, mainMs: 4 } });
  });

  it("limits an event loop by its main thread, and every process by its cores", () => {
    const times: Record<string, ProcessTime> = {
      nodes: { allMs: 4, mainMs: 0.5 },
      daemon: { allMs: 2.5, mainMs: 2 },
      NATS: { allMs: 2, mainMs: 1 },
    };
    expect(limitsOf((kind) => times[kind] ?? { allMs: 0.1, mainMs: 0 }, 4)).to.deep.equal([
      { name: "daemon, main thread", rate: 500 },
      { name: "busiest node, all cores", rate: 1000 },
      { name: "busiest NATS server, all cores", rate: 2000 },
      { name: "application, all cores", rate: 40_000 },
    ]);
  });

  it("counts each disk sync once, from the first signature on", () => {
    const trace = `11    99.500000 fsync(7</s/msgs/1.blk>) = 0
11    100.100000 fsync(7</s/S-R3F-a/msgs/1.blk> <unfinished ...>
12    100.200000 fdatasync(8</s/C-R3F-b/msgs/1.blk>) = 0
11    100.300000 <... fsync resumed>) = 0
12    100.400000 fsync(9</s/THSM_REQ/obs/node-n1/o.dat>) = 0
12    100.500000 --- SIGURG {si_signo=SIGURG} ---
`;
    expect(syncsIn(trace, 100_000)).to.deep.equal({ all: 3, consumers: 2 });
  });
});
