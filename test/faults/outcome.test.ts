import { expect } from "chai";
import type { Call } from "../../tools/faults/calls.js";
import { judge, judgeAll, type Course } from "../../tools/faults/outcome.js";
import type { Fault, Promised } from "../../tools/faults/schedule.js";

const fault = (promised: Promised): Fault => ({
  name: "some",
  what: "something",
  promised,
  inject: () => Promise.reject(new Error("never")),
});

/** A fault that lasts so many seconds, from 0 on. */
const course = (promised: Promised, seconds: number, more: Partial<Course> = {}): Course => ({
  fault: fault(promised),
  begin: 0,
  healed: seconds * 1000,
  outages: promised.isOutage === true ? [{ from: 0, to: seconds * 1000 }] : [],
  exits: 0,
  unnamed: [],
  note: "",
  ...more,
});

const call = (begin: number, end: number, error?: string): Call => ({
  caller: "module 0",
  begin: begin * 1000,
  end: end * 1000,
  error,
  digest: undefined,
  signature: undefined,
});

describe("the effect of an injected fault on signing", () => {
  const short = { waitS: 5 };
  const outage: Promised = { waitS: 10, isOutage: true };

  it("fails the run if it exceeds the documented limit", () => {
    expect(judge(course(short, 20), [call(0, 1), call(1, 5.9)]).isKept).to.equal(true);
    expect(judge(course(short, 20), [call(0, 1), call(1, 6.1)]).isKept).to.equal(false);
    expect(judge(course(short, 20), [call(0, 1, "0x6")]).isKept).to.equal(false);
    expect(judge(course(short, 20, { exits: 1 }), [call(0, 1)]).isKept).to.equal(false);
    const unseen = course(short, 20, { unnamed: ["n1"] });
    expect(judge(unseen, [call(0, 1)]).isKept).to.equal(false);
  });

  it("is measured from the end of an outage, and fails the run if a call fails although it had time to outlast the outage", () => {
    expect(judge(course(outage, 20), [call(0, 29)])).to.include({ isKept: true, longestS: 9 });
    expect(judge(course(outage, 20), [call(0, 31)]).isKept).to.equal(false);
    expect(judge(course(outage, 20), [call(0, 19, "0x6")]).isKept).to.equal(false);
    const long = judge(course(outage, 45), [call(0, 25, "0x6"), call(26, 29, "0x6")]);
    expect(long).to.include({ isKept: true, givenUp: 2 });
    expect(judge(course(outage, 20), [call(0, 25, "0x6")]).isKept).to.equal(true);
    expect(judge(course(outage, 20), [call(-1, 24, "0x6")]).isKept).to.equal(true);
    expect(judge(course(outage, 14), [call(0, 25, "0x6")]).isKept).to.equal(false);
    expect(judge(course(outage, 45), [call(0, 3, "0x6")]).isKept).to.equal(false);
    expect(judge(course(outage, 45), [call(46, 49, "0x6")]).isKept).to.equal(false);
  });

  it("excludes the periods in which the link was down", () => {
    const outages = [
      { from: 1000, to: 5000 },
      { from: 6000, to: 9000 },
    ];
    expect(judge(course(short, 10, { outages }), [call(0, 13)])).to.include({ longestS: 6 });
    expect(judge(course(short, 10, { outages }), [call(2, 12)])).to.include({ isKept: true });
  });

  it("includes the median signing latency during the fault", () => {
    const calls = [call(0, 1), call(0, 2), call(1, 2), call(0, 4, "0x6"), call(4, 9)];
    expect(judge(course(short, 5), calls).medianMs).to.equal(1000);
  });

  it("is attributed to the fault during which a call ended", () => {
    const two = [course(short, 5), course(short, 15, { begin: 10_000 })];
    const [one, other] = judgeAll(two, [call(1, 2), call(9.9, 11, "0x6"), call(12, 13)]);
    expect(one).to.include({ calls: 1, isKept: true });
    expect(other).to.include({ calls: 2, isKept: false, pauseS: 3 });
  });
});
