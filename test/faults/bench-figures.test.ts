/** @module The figures that the benchmarks derive, instead of measuring them. */
import { expect } from "chai";
import { extrapolate } from "../../tools/bench/extrapolation.js";
import { syncsIn } from "../../tools/bench/syncs.js";

const every10s = (...counts: number[]): { atMs: number; signatures: number }[] =>
  counts.map((signatures, i) => ({ atMs: 5000 + 10_000 * i, signatures }));

describe("a benchmark", () => {
  it("extrapolates from the rate after the warm-up", () => {
    expect(extrapolate(every10s(7, 17, 57, 157, 257), 1250)).to.equal(140_000);
  });

  it("gives no estimate for a run that has stalled", () => {
    expect(extrapolate(every10s(0, 50, 50), 1000)).to.equal(Infinity);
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
