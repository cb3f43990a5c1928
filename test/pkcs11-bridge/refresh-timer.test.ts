/** @module Which keys the daemon refreshes, and when: a client that only writes down what it is asked. */
import { expect } from "chai";
import type {
  HsmClient,
  KeyInfo,
  KeySummary,
  RefreshOptions,
  RefreshResult,
} from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { RefreshTimer } from "../../src/pkcs11-bridge/refresh-timer.js";
import { eventually } from "../support/eventually.js";

const daysAgo = (days: number): string => new Date(Date.now() - days * 86_400_000).toISOString();

describe("the daemon's timer for automatic share refreshes", () => {
  it("refreshes keys with old shares, one at a time, while an application is logged in", async () => {
    const keys = [
      { keyId: "old", algorithm: "rsa", dealtAt: daysAgo(8) },
      { keyId: "young", algorithm: "rsa", dealtAt: daysAgo(6) },
      { keyId: "failing", algorithm: "ed25519", dealtAt: daysAgo(80) },
      { keyId: "joint", algorithm: "p256", dealtAt: daysAgo(80) },
      { keyId: "imported", algorithm: "rsa", dealtAt: daysAgo(80), isImported: true },
      { keyId: "session", algorithm: "rsa", dealtAt: daysAgo(80), owner: "a program" },
      ...Array.from({ length: 40 }, (_, i) => ({
        keyId: `${i}`,
        algorithm: "rsa",
        dealtAt: daysAgo(i < 20 ? 9 : 1),
      })),
    ].map((key) => Object.assign(key, { token: "dns", state: "active" })) as unknown as (KeyInfo &
      KeySummary)[];
    let report: (summary: KeySummary) => void = () => {};
    const asked: (readonly string[])[] = [];
    let looks = 0;
    let running = 0;
    let checks = 0;
    let isUnlocked = false;
    const client = {
      get unlocked(): boolean {
        checks += 1;
        return isUnlocked;
      },
      connected: true,
      tokens: ["dns"],
      keyCatalog: async () => ({
        summaries: () => ((looks += keys.length), keys),
        get: (keyId: string) => (looks++, keys.find((one) => one.keyId === keyId)),
        onChange: (listener: typeof report) => (report = listener),
      }),
      async refreshKeys({ keyIds }: RefreshOptions): Promise<RefreshResult[]> {
        asked.push(keyIds);
        expect(++running).to.equal(1);
        await new Promise((resolve) => setTimeout(resolve, 5));
        running -= 1;
        // Meanwhile, another name server refreshes one key, and an operator destroys one.
        if (keyIds.includes("old")) {
          report({ ...(keys[6] as KeySummary), dealtAt: daysAgo(0) });
          report({ ...(keys[7] as KeySummary), state: "destroyed" });
        }
        return keys
          .filter(({ keyId }) => keyIds.includes(keyId))
          .map((key) => {
            const fails = key.keyId === "failing";
            report(fails ? key : { ...key, dealtAt: daysAgo(0) });
            const result = { keyId: key.keyId, epoch: 1, pending: [], unconfirmed: [] };
            return fails ? Object.assign(result, { failure: "n2 is away" }) : result;
          });
      },
    };
    const timer = new RefreshTimer({
      days: 7,
      client: () => client as unknown as HsmClient,
      log: silentLogger,
      intervalMs: 1,
    });
    try {
      await eventually("it has seen the locked client often", () => checks > 10);
      expect(looks).to.equal(0);
      isUnlocked = true;
      const manyChecks = (until = checks + 50): Promise<unknown> =>
        eventually("it has checked often", () => checks > until && running === 0);
      await eventually("it has refreshed", () => asked.length >= 21);
      await manyChecks();
      const old = ["old", "failing", "joint", ...Array.from({ length: 18 }, (_, i) => `${i + 2}`)];
      expect(asked).to.deep.equal(old.map((keyId) => [keyId]));
      // Each summary once, and each old token key once.
      expect(looks).to.equal(keys.length + old.length + 1);
      report({ ...(keys[1] as KeySummary), dealtAt: daysAgo(8) });
      await manyChecks();
      expect(asked.slice(old.length)).to.deep.equal([["young"]]);
    } finally {
      timer.close();
    }
  });

  it("by default refreshes only keys that have a backup, after 90 days", async () => {
    const keys = [
      { keyId: "unsaved", dealtAt: daysAgo(900) },
      { keyId: "young", dealtAt: daysAgo(89), backup: {} },
      { keyId: "old", dealtAt: daysAgo(91), backup: {} },
    ].map((key) => Object.assign(key, { token: "dns", state: "active", algorithm: "ed25519" }));
    const asked: RefreshOptions[] = [];
    const client = {
      unlocked: true,
      connected: true,
      tokens: ["dns"],
      keyCatalog: async () => ({
        summaries: () => keys,
        get: (keyId: string) => keys.find((one) => one.keyId === keyId),
        onChange: () => {},
      }),
      refreshKeys: async (options: RefreshOptions) => (asked.push(options), []),
    } as unknown as HsmClient;
    const timer = new RefreshTimer({ client: () => client, log: silentLogger, intervalMs: 1 });
    await eventually("it has reached the last key", () => asked.length > 0).finally(() =>
      timer.close(),
    );
    expect(asked[0]).to.deep.include({ keyIds: ["old"], isScheduled: true });
  });
});
