import { expect } from "chai";
import * as fc from "fast-check";
import {
  judgeCounters,
  type CounterAssessment,
  type CounterObservation,
} from "../../src/agent/replica/counter-verdict.js";
import { countersIn, countersOf, lineOf, type Counters } from "../../src/agent/replica/counters.js";
import { isolationIn, markerOf } from "../../src/agent/replica/isolation-marker.js";

/** `first last`, and optionally how many entries are missing. */
function of(text: string): Counters {
  const [first = 0, last = 0, missing = 0] = text.split(" ").map(Number);
  return { first, last, missing };
}

describe("the agent's damage assessment of a large stream", () => {
  const seen = (own: string, peers: string[], more?: Partial<CounterObservation>) => ({
    own: of(own),
    peers: peers.map(of),
    isCurrent: true,
    ...more,
  });
  let nowMs = 0;
  const after = (steps: CounterObservation[], stepMs: number, before: CounterAssessment = {}) =>
    steps.reduce((verdict, one) => judgeCounters(verdict, one, (nowMs += stepMs)), before);
  const lasting = (one: CounterObservation, before?: CounterAssessment) =>
    after([one, one, one], 60_000, before);
  const outcome = ({ damage, isUnfit }: CounterAssessment) =>
    damage ? "damaged" : isUnfit ? "unfit to lead" : "sound";
  const whole = ["1 90", "1 90"];

  for (const [what, one, expected] of [
    ["equal copies", seen("1 90", whole), "sound"],
    ["empty copies", seen("1 0", ["1 0", "1 0"]), "sound"],
    ["a gap", seen("1 90 10", whole), "damaged"],
    ["a gap that one peer shares", seen("1 90 10", ["1 90 10", "1 90"]), "damaged"],
    ["a gap while a peer is down", seen("1 90 10", ["1 90"]), "damaged"],
    ["a gap that all share", seen("1 90 10", ["1 90 10", "1 90 10"]), "sound"],
    ["a gap beside a shared one", seen("1 90 3", ["1 90 2", "1 90 2"]), "damaged"],
    ["a gap that delays its eviction", seen("20 90 10", ["30 90", "30 90"]), "damaged"],
    [
      "a shared gap that a peer has yet to reach",
      seen("1 90 2", ["1 90 2", "1 9"]),
      "unfit to lead",
    ],
    ["a gap beside agents that report no counters", seen("1 90 2", []), "sound"],
    ["a gap in a peer", seen("1 90", ["1 90 10", "1 90"]), "sound"],
    ["a lost start", seen("30 90", whole), "damaged"],
    ["the loss of all entries", seen("91 90", whole), "damaged"],
    ["a lost start while a peer is down", seen("30 90", ["1 90"]), "unfit to lead"],
    ["a lost start in a peer", seen("1 90", ["30 90", "1 90"]), "sound"],
    ["a lost start before any eviction", seen("30 90", whole), "damaged"],
    ["a lost start during eviction", seen("5000 9000", ["9 9000", "9 9000"]), "damaged"],
    ["a limit that took effect later", seen("35 90", ["30 90", "31 90"]), "sound"],
    ["a trim that one peer has missed", seen("30 90", ["30 90", "1 90"]), "sound"],
    ["a trim that this server has missed", seen("1 90", ["30 90", "30 90"]), "sound"],
    ["a lost end", seen("1 70", whole), "damaged"],
    ["a copy that lags", seen("1 70", whole, { isCurrent: false }), "sound"],
    ["a copy that is ahead", seen("1 99", whole), "sound"],
  ] as const) {
    it(`is "${expected}" for ${what}`, () => expect(outcome(lasting(one))).to.equal(expected));
  }

  it("ends the leadership before it confirms the damage", () => {
    for (const own of ["1 90 10", "30 90", "1 70"])
      expect(outcome(after([seen(own, whole)], 1)), own).to.equal("unfit to lead");
  });

  it("causes no election for a trim that resting or lagging peers have yet to report", () => {
    const before = lasting(seen("1 90", whole));
    const resting = Array.from({ length: 20 }, () => seen("30 90", whole));
    expect(outcome(after(resting, 1000, before))).to.equal("sound");
    expect(outcome(lasting(seen("30 90", ["1 80", "1 80"]), before))).to.equal("sound");
  });

  it("finds no damage while the peers have trimmed a shared gap, and this server has yet to", () => {
    const late = Array.from({ length: 20 }, () => seen("1 90 2", ["20 90", "20 90"]));
    expect(after(late, 1000).damage).to.equal(undefined);
  });

  it("keeps the damage while the peers are silent, and clears it when they have trimmed the gap", () => {
    const damaged = lasting(seen("1 90 2", whole));
    expect(outcome(lasting(seen("1 90 2", []), damaged))).to.equal("damaged");
    expect(outcome(lasting(seen("20 90", ["20 90", "20 90"]), damaged))).to.equal("sound");
  });

  it("gives no reason for a warning if the only peer with counters has missed a trim", () => {
    expect(lasting(seen("5000 9000", ["1 9000"])).isLikely).to.equal(false);
    expect(after([seen("5000 9000", ["1 9000", "1 9000"])], 1).isLikely).to.equal(true);
  });

  it("finds no damage in any history of growth, trimming and eviction that the servers apply late", async () => {
    const change = fc.record({ added: fc.nat(5000), removed: fc.nat(5000) });
    const delays = fc.tuple(fc.nat(15), fc.nat(15), fc.nat(15));
    const history = fc.array(fc.oneof(change, fc.constant({ added: 0, removed: 0 })), {
      minLength: 60,
      maxLength: 90,
    });
    await fc.assert(
      fc.property(history, delays, (changes, lags) => {
        const states: Counters[] = Array.from({ length: 16 }, () => of("1 0"));
        let verdict: CounterAssessment = {};
        for (const { added, removed } of changes) {
          const { first, last } = states.at(-1)!;
          const end = last + added;
          states.push({ first: Math.min(first + removed, end + 1), last: end, missing: 0 });
          const [own, ...peers] = lags.map((lag) => states.at(-1 - lag)!);
          verdict = after([{ own: own!, peers, isCurrent: true }], 1000, verdict);
          expect(verdict.damage).to.equal(undefined);
        }
      }),
    );
  });
});

describe("a server's counters of a large stream", () => {
  it("give the number of missing entries, also for an empty stream", () => {
    for (const [first_seq, last_seq, messages, line] of [
      [2, 9, 4, "THSM_REQ 2 9 4"],
      [0, 0, 0, "THSM_REQ 1 0 0"],
      [10, 9, 0, "THSM_REQ 10 9 0"],
    ] as const) {
      const counters = countersOf({ first_seq, last_seq, messages });
      expect(lineOf("THSM_REQ", counters)).to.equal(line);
      expect(countersIn([line], "THSM_REQ")).to.deep.equal(counters);
    }
  });

  it("outlast the agent during an isolation", () => {
    const copy = { counters: of("1 90 10"), damage: "a gap", isUnfit: true };
    for (const damage of [undefined, "a wrong checksum"]) {
      const isolation = { isolated: "9 a", damage, counted: [["THSM_REQ", copy] as const] };
      expect(isolationIn(markerOf(isolation))).to.deep.equal(isolation);
    }
    const ofRelease = { isolated: "9 a", damage: "a gap", counted: [] };
    expect(isolationIn("9 a\na gap\n")).to.deep.equal(ofRelease);
    expect(isolationIn("").damage).to.equal("the cause is unknown");
  });
});
