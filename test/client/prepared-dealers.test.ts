import { readFileSync } from "node:fs";
import { getPriority } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { Dealer } from "../../src/client/keygen/dealer.js";
import { PreparedDealers } from "../../src/client/keygen/prepared-dealers.js";
import { eventually } from "../support/eventually.js";
import { dealersOf } from "../support/dealing-processes.js";

describe("prepared dealers", () => {
  const quietMs = 400;
  let dealers: PreparedDealers;
  let taken: Dealer | undefined;
  let before: readonly number[];
  const searching = (): number[] => dealersOf(process.pid).filter((pid) => !before.includes(pid));
  const until = (count: number): Promise<unknown> =>
    eventually(`${count} searches`, () => searching().length === count);

  beforeEach(() => {
    before = dealersOf(process.pid);
    dealers = new PreparedDealers(quietMs);
  });

  afterEach(async () => {
    dealers.close();
    taken?.end();
    await until(0);
  });

  it("search for primes only while nobody signs", async () => {
    dealers.prepare(4096);
    await until(1);
    const [first] = searching();
    dealers.signing();
    await until(0);
    // For as long as signing goes on, nobody searches, also for what is asked for meanwhile.
    dealers.prepare(3072);
    for (const end = Date.now() + 2 * quietMs; Date.now() < end; await sleep(20)) {
      dealers.signing();
      expect(searching()).to.deep.equal([]);
    }
    await until(2);
    expect(searching()).not.to.include(first);
  });

  it("are told which arithmetic is wanted, and nothing else of our environment", async function () {
    // Who holds a key shows its environment to root alone.
    if (process.getuid?.() !== 0) this.skip();
    const { env } = process;
    process.env = { ...env, THSM_ARITHMETIC: "openssl" };
    try {
      dealers.prepare(4096);
      await until(1);
    } finally {
      process.env = env;
    }
    const names = readFileSync(`/proc/${searching()[0]}/environ`, "utf8").split("\0");
    expect(names.filter((one) => !/^(NODE_|$)/.test(one))).to.deep.equal([
      "THSM_ARITHMETIC=openssl",
    ]);
  });

  it("search after all when signing does not end", async () => {
    dealers.close();
    dealers = new PreparedDealers(quietMs, 2 * quietMs);
    dealers.prepare(4096);
    const signing = setInterval(() => dealers.signing(), 20);
    try {
      await until(0);
      await until(1);
      await sleep(2 * quietMs);
      expect(searching()).to.have.length(1);
    } finally {
      clearInterval(signing);
    }
  });

  it("keep what they have found", async () => {
    dealers.prepare(1024);
    const [found] = await eventually("the search", () => {
      const pids = searching();
      return pids.length > 0 ? pids : undefined;
    });
    dealers.prepare(1024);
    taken = dealers.take(1024);
    await eventually("the primes", () => taken?.isSearching === false);
    expect(searching()).to.deep.equal([found]);
  });

  it("do not wait for a busy host with a whole key in memory", async () => {
    taken = dealers.take(1024);
    await eventually("the primes", () => taken?.isSearching === false);
    expect(searching().map((pid) => getPriority(pid))).to.deep.equal([getPriority()]);
  });

  it("do not keep the next key in memory for long", async () => {
    dealers.close();
    dealers = new PreparedDealers(0, 0, 2 * quietMs);
    dealers.prepare(1024);
    await until(1);
    await until(0);
    // Whoever was in time has it, for as long as it takes.
    dealers.prepare(1024);
    await until(1);
    taken = dealers.take(1024);
    await eventually("the primes", () => taken?.isSearching === false);
    await sleep(3 * quietMs);
    expect(taken.isAlive).to.equal(true);
  });

  it("are there for who cannot wait for quiet", async () => {
    dealers.signing();
    dealers.prepare(4096);
    taken = dealers.take(4096);
    await until(1);
    dealers.signing();
    expect(taken.isSearching).to.equal(true);
    taken.end();
    await until(0);
    await sleep(2 * quietMs);
    expect(searching(), "taken, and not wanted any more").to.deep.equal([]);
  });
});
