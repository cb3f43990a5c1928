/** @module Which keys a rehearsal takes. test/system/keys/custodians.test.ts has real ones. */
import { expect } from "chai";
import type { RestoreOptions } from "../../src/client/api.js";
import type { ChosenBackup } from "../../src/client/restore/choose.js";
import { chooseRehearsed } from "../../src/client/restore/rehearsed-keys.js";
import { rehearsedReason } from "../../src/keys/exposure.js";
import { keyOf } from "../health/view-fixture.js";

/** Client ns has dealt the key. Its file has the digit as its name and hash. */
function backupOf(digit: string, more: object = {}): ChosenBackup {
  const key = keyOf(digit);
  const backups = [{ hash: digit, dealing: key.dealing.hash, time: "2026", opening: 2 }];
  const record = { ...key, backups, ...more };
  return { backup: { path: digit, hash: digit, file: {} }, record } as unknown as ChosenBackup;
}

async function chosen(candidates: ChosenBackup[], ...named: string[]): Promise<string> {
  const result = await chooseRehearsed("ns", candidates, { named } as unknown as RestoreOptions);
  return result.chosen.map(({ backup }) => backup.path).join();
}

describe("a rehearsal of the keys that a client has held", () => {
  it("takes one that has since got a guard only by its file's name", async () => {
    const candidates = [backupOf("a"), backupOf("b", { wasGuarded: true })];
    expect(await chosen(candidates)).to.equal("a");
    expect(await chosen(candidates, "b")).to.equal("a,b");
  });

  it("leaves one out that gets a guard while the custodians answer", async () => {
    const { backup, record } = backupOf("a");
    const { recheck } = await chooseRehearsed(
      "ns",
      [{ ...backupOf("a"), backup }],
      {} as RestoreOptions,
    );
    expect(await recheck(backup, record)).to.equal(undefined);
    expect(await recheck(backup, { ...record!, wasGuarded: true })).to.include("guarded");
  });

  it("skips one only if its current backup has passed, whatever the clocks showed", async () => {
    const passed = (hash: string, time: string): object => ({
      changes: [
        {
          kind: "redeal",
          request: { client: "ns", time },
          backup: { hash },
          end: rehearsedReason,
          custodianApprovals: new Set(["anna", "bert"]),
        },
      ],
    });
    const candidates = [backupOf("a", passed("a", "2000")), backupOf("b", passed("older", "2099"))];
    expect(await chosen(candidates)).to.equal("b");
  });
});
