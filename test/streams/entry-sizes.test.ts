/** @module The part of a stream that a range takes, if the entries differ in size. */
import { expect } from "chai";
import { fractionOf, takes } from "../../src/streams/topics/entry-sizes.js";

const maxBytes = 1e9;
const [small, large] = [600, 160_000];

/** A stream of runs of entries with one stored size each. */
function streamOf(...runs: [count: number, bytes: number][]) {
  const sizes = runs.flatMap(([count, bytes]) => Array.from({ length: count }, () => bytes));
  const after = (seq: number): number => sizes.slice(seq).reduce((all, one) => all + one, 0);
  const reads: number[] = [];
  const nextEntry = (_stream: string, _subject: string, seq: number) => {
    reads.push(seq);
    const message = { subject: "", payload: { length: sizes[seq - 1]! - 240 } };
    return Promise.resolve({ seq, message });
  };
  const usage = { bytes: after(0), maxBytes, since: "" };
  const state = { created: "", first: 1, last: sizes.length, usage };
  return { range: [{ nextEntry } as never, "THSM_REQ", state] as const, after, reads };
}

describe("the measure of a stream's unarchived entries", () => {
  for (const [what, archived, runs] of [
    [
      "large requests after weeks of small ones",
      300_000,
      [
        [320_000, small],
        [1000, large],
      ],
    ],
    [
      "small requests after large ones",
      3000,
      [
        [3000, large],
        [20_000, small],
      ],
    ],
    [
      "a few entries",
      1000,
      [
        [1003, small],
        [2, large],
        [4, small],
      ],
    ],
  ] as [string, number, [number, number][]][]) {
    it(`counts bytes for ${what}, from a few reads`, async () => {
      const { range, after, reads } = streamOf(...runs);
      const fraction = await fractionOf(...range, archived + 1);
      expect((fraction * maxBytes) / after(archived)).to.be.within(0.7, 1.4);
      expect(reads.length).to.be.below(60);
    });
  }

  it("reads nothing for an empty range, the whole stream, or a stream that is too empty", async () => {
    const { range, reads } = streamOf([1000, large]);
    expect(await fractionOf(...range, 1001)).to.equal(0);
    expect(await fractionOf(...range, 1)).to.equal(0.16);
    expect(await takes(0.2, ...range, 2)).to.equal(false);
    expect(reads).to.deep.equal([]);
  });
});
