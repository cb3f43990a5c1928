/** @module Which keys the daemon refreshes, and when: a client that only writes down what it is asked. */
import { expect } from "chai";
import type { HsmClient, KeyInfo, RefreshOptions, RefreshResult } from "../../src/client/index.js";
import { silentLogger } from "../../src/log.js";
import { RefreshTimer } from "../../src/pkcs11-bridge/refresh-timer.js";
import { eventually } from "../support/eventually.js";

const daysAgo = (days: number): string => new Date(Date.now() - days * 86_400_000).toISOString();

describe("the timer of refreshes", () => {
  it("takes keys whose shares are old, one after the other, while somebody is logged in", async () => {
    const keys = [
      { keyId: "old", algorithm: "rsa", dealtAt: daysAgo(8) },
      { keyId: "young", algorithm: "rsa", dealtAt: daysAgo(6) },
      { keyId: "failing", algorithm: "ed25519", dealtAt: daysAgo(80) },
      { keyId: "ecdsa", algorithm: "p256", dealtAt: daysAgo(80) },
      { keyId: "joint", algorithm: "p256", dealtAt: daysAgo(80), usesResharing: true },
      { keyId: "imported", algorithm: "rsa", dealtAt: daysAgo(80), isImported: true },
      { keyId: "session", algorithm: "rsa", dealtAt: daysAgo(80), owner: "a program" },
    ] as unknown as KeyInfo[];
    const asked: string[] = [];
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
      async keys() {
        looks += 1;
        return keys;
      },
      async refreshKeys({ keyIds }: RefreshOptions): Promise<RefreshResult[]> {
        const [keyId = ""] = keyIds;
        asked.push(keyId);
        expect(++running).to.equal(1);
        await new Promise((resolve) => setTimeout(resolve, 5));
        running -= 1;
        const failure = keyId === "failing" ? { failure: "n2 is away" } : {};
        const at = keys.findIndex((one) => one.keyId === keyId);
        if (keyId !== "failing") keys[at] = { ...(keys[at] as KeyInfo), dealtAt: daysAgo(0) };
        return [{ keyId, epoch: 1, pending: [], unconfirmed: [], ...failure }];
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
      await eventually("it has looked often", () => looks > 50);
      expect(asked).to.deep.equal(["old", "failing", "joint"]);
    } finally {
      timer.close();
    }
  });
});
