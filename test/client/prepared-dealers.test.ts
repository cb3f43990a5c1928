import { readFileSync } from "node:fs";
import { getPriority } from "node:os";
import { expect } from "chai";
import type { Dealer } from "../../src/client/dealer/dealer.js";
import { PreparedDealers } from "../../src/client/dealer/prepared-dealers.js";
import { dealersOf } from "../support/dealing-processes.js";
import { replacements } from "../support/replace.js";
import { VirtualClock } from "../support/virtual-clock.js";
import { root, skipWithout } from "../support/needs.js";

describe("dealer processes that prepare the next RSA key in advance", () => {
  const replace = replacements();
  const clock = new VirtualClock();
  const quietMs = 400;
  let dealers: PreparedDealers;
  let taken: Dealer | undefined;
  let before: readonly number[];
  const searching = (): number[] => dealersOf(process.pid).filter((pid) => !before.includes(pid));
  const until = (count: number): Promise<void> =>
    clock.until(`${count} searches`, () => searching().length === count);
  const untilFound = (): Promise<void> =>
    clock.until("the primes", () => taken?.isSearching === false);
  const neverFind = (more = {}): void =>
    replace.value(process, "env", { ...process.env, THSM_TEST_PRIMES: "never", ...more });
  /** Signs every 20 ms. */
  async function signFor(ms: number): Promise<void> {
    const signing = setInterval(() => dealers.signing(), 20);
    dealers.signing();
    await clock.advance(ms);
    clearInterval(signing);
  }

  beforeEach(() => {
    before = dealersOf(process.pid);
    clock.install();
    dealers = new PreparedDealers(quietMs);
  });

  afterEach(async () => {
    dealers.close();
    taken?.end();
    await until(0);
  });

  it("search for primes only while nobody signs", async () => {
    neverFind();
    dealers.prepare(4096);
    await until(1);
    const [first] = searching();
    dealers.signing();
    await until(0);
    // For as long as signing goes on, nobody searches, also for what is asked for meanwhile.
    dealers.prepare(3072);
    for (let i = 0; i < 4; i++) {
      dealers.signing();
      await clock.advance(quietMs / 2);
      expect(searching()).to.deep.equal([]);
    }
    await clock.advance(quietMs);
    await until(2);
    expect(searching()).not.to.include(first);
  });

  it("inherit no environment variable except the choice of the arithmetic implementation", async function () {
    // Who holds a key shows its environment to root alone.
    skipWithout(this, root);
    neverFind({ THSM_ARITHMETIC: "openssl" });
    dealers.prepare(4096);
    await until(1);
    const names = readFileSync(`/proc/${searching()[0]}/environ`, "utf8").split("\0");
    expect(names.filter((one) => !/^(NODE_|$)/.test(one))).to.deep.equal([
      "THSM_ARITHMETIC=openssl",
    ]);
  });

  it("search for primes anyway if signing never pauses", async () => {
    neverFind();
    dealers = new PreparedDealers(quietMs, 2 * quietMs);
    dealers.prepare(4096);
    await signFor(quietMs);
    await until(0);
    await signFor(quietMs);
    await until(1);
    const [overdue] = searching();
    await signFor(2 * quietMs);
    expect(searching()).to.deep.equal([overdue]);
  });

  it("are reused, not started again, when a key of the same size is prepared again and then requested", async () => {
    dealers.prepare(1024);
    await until(1);
    const [found] = searching();
    dealers.prepare(1024);
    taken = dealers.take(1024);
    await untilFound();
    expect(searching()).to.deep.equal([found]);
  });

  it("run at normal priority once they hold a whole key, so that a busy host does not delay them", async () => {
    taken = dealers.take(1024);
    await untilFound();
    expect(searching().map((pid) => getPriority(pid))).to.deep.equal([getPriority()]);
  });

  it("do not keep the next key in memory for long", async () => {
    dealers.close();
    dealers = new PreparedDealers(0, 0, 2 * quietMs);
    dealers.prepare(1024);
    await clock.until("the primes", () => clock.nextTimeoutMs === 2 * quietMs);
    expect(searching()).to.have.length(1);
    await clock.advance(2 * quietMs);
    await until(0);
    // Whoever was in time has it, for as long as it takes.
    dealers.prepare(1024);
    await until(1);
    taken = dealers.take(1024);
    await untilFound();
    await clock.advance(3 * quietMs);
    // A process that was killed would not answer.
    await taken.deal(3, 2, new AbortController().signal, () => undefined);
    expect(taken.isAlive).to.equal(true);
  });

  it("keep searching for primes during signing once a caller waits for the key", async () => {
    neverFind();
    dealers.signing();
    dealers.prepare(4096);
    taken = dealers.take(4096);
    await until(1);
    dealers.signing();
    expect(taken.isSearching).to.equal(true);
    taken.end();
    await until(0);
    await clock.advance(2 * quietMs);
    expect(searching(), "taken, and not wanted any more").to.deep.equal([]);
  });
});
