/** @module Which zones the service has Knot sign again, and when. */
import { expect } from "chai";
import { statesIn } from "../../src/knot/control.js";
import { Retries } from "../../src/knot/retries.js";

describe("the automatic retries after Knot has failed to sign a zone", () => {
  /** Each sample has a time, a serial and the plan of `zone-status`. Returns the times of the retries. */
  async function retriesIn(samples: string, isSigned = true): Promise<number[]> {
    const [retries, times] = [new Retries(), [] as number[]];
    for (const [time, serial, plan] of samples.split(", ").map((one) => one.split(" "))) {
      const states = statesIn(
        `[a.] role: master | serial: ${serial}${plan ? ` | re-sign: ${plan}` : ""}`,
      );
      const due = await retries.due(states, Number(time), async () => isSigned);
      if (due.length > 0) times.push(Number(time));
    }
    return times;
  }

  const cases: [string, string, number[]][] = [
    [
      "leave a healthy zone alone",
      "0 1 +1m, 30 1 +30s, 60 2 +7D, 90 2 +6D23h59m30s, 120 3 +6D23h59m",
      [],
    ],
    ["back off", "0 1 +5s, 10 1 +1h, 20 1 +59m50s, 30 1 +1h, 40 1 +59m50s, 50 1 +59m40s", [20, 50]],
    ["end after a success", "0 1 +5s, 10 1 +1h, 20 1 +59m50s, 30 2 +7D, 630 2 +6D23h50m", [20]],
    [
      "cover a failed commit, which Knot postpones by days",
      "0 1 +5s, 10 1 +7D, 70 1 +6D23h59m",
      [70],
    ],
    ["still happen if a zone update comes first", "0 1 +5s, 10 1, 15 2 +14D, 20 2 +14D", [20]],
    [
      "cover a zone that has no re-signing scheduled at the start",
      "0 1, 10 1, 20 1, 40 1",
      [10, 40],
    ],
    [
      "pause for at most a minute",
      "0 1, 10 1, 10 1, 30 1, 30 1, 70 1, 70 1, 130 1",
      [10, 30, 70, 130],
    ],
    ["rest after a long attempt", "0 1 running, 100 1 +1h, 400 1 +55m, 520 1 +53m", [520]],
  ];
  for (const [name, samples, times] of cases)
    it(name, async () => expect(await retriesIn(samples)).to.deep.equal(times));

  it("ignore a zone that Knot does not sign", async () => {
    expect(await retriesIn("0 1, 10 1, 20 1", false)).to.deep.equal([]);
  });
});
