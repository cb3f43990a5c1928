/** @module What the key commands say about backups and keys that the nodes made. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { RecordedBackup } from "../../src/client/index.js";
import { backupHash } from "../../src/keys/custodians/backup.js";
import { readBackupFile } from "../../src/keys/custodians/joint-backup.js";
import { frost } from "../../src/scheme/frost/frost.js";
import { groupKeys } from "../../src/base/util/key-groups.js";
import { custodiansOf, envelopeHashesOf, jointFileOf } from "../keys/custodians/joint-files.js";
import { generation, jointOf, run } from "../scheme/joint-parties.js";
import { exposureLines } from "../../src/admin/key/views/attributes.js";
import { backupFiles, classify as classifyByHash } from "../../src/admin/backup/backups.js";

function classify(path: string, recorded: readonly RecordedBackup[]) {
  return classifyByHash(path, new Map(groupKeys(recorded, ({ hash }) => hash)));
}

describe("thsm backup verify, for a backup that the nodes have made,", function () {
  this.timeout(120_000);
  const otherKey = "cd".repeat(16);
  let directory: string;
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-verify-"));
  });
  after(() => rm(directory, { recursive: true }));

  async function backupOf(threshold: number, parties: number) {
    const bytes = await jointFileOf(await run(jointOf(frost), generation(threshold, parties)));
    const { key: keyId, label, publicKey, opening, time } = readBackupFile(bytes);
    const hash = backupHash(bytes);
    const path = join(directory, `${hash}.backup`);
    await writeFile(path, bytes);
    const dealt: RecordedBackup = {
      keyId,
      label,
      publicKey,
      opening,
      time,
      hash,
      custodians: await custodiansOf(),
      keyState: "active",
      state: "present",
    };
    return { path, dealt, own: { ...dealt, envelopes: envelopeHashesOf(bytes) } };
  }

  for (const [k, n, toleratedFaults, warns] of [
    [2, 3, 1, false],
    [3, 4, 1, true],
    [3, 3, 0, true],
  ] as const) {
    it(`states how many faulty envelopes a ${k}-of-${n} backup tolerates`, async () => {
      const { path, own } = await backupOf(k, n);
      const verdict = await classify(path, [own]);
      expect(verdict).to.include({ state: "good", toleratedFaults });
      expect(verdict.text).to.contain(`faulty envelopes tolerated: ${toleratedFaults} of ${n}`);
      if (warns) expect(verdict.warning).to.contain("on 5 running nodes");
      else expect(verdict.warning).to.equal(undefined);
    });
  }

  it("does not mistake a key's state file for a backup", async () => {
    const { path } = await backupOf(2, 3);
    const state = join(directory, `${otherKey}.state`);
    await writeFile(state, "{}");
    expect(await backupFiles([path, state])).to.deep.equal([path]);
  });

  it("accepts the file even if an unrelated joint dealing has also recorded the file's hash", async () => {
    const { path, own } = await backupOf(2, 3);
    const activated = { ...own, keyId: otherKey, envelopes: [] };
    const abandoned = { ...activated, keyState: "abandoned", state: "unfinished" } as const;
    const ofSameKey = { ...own, envelopes: [], state: "unfinished" } as const;
    for (const recorded of [
      [own, abandoned],
      [own, activated],
      [activated, own],
      [own, ofSameKey],
    ]) {
      expect(await classify(path, recorded)).to.include({ state: "good", key: own.keyId });
    }
    // A forger cannot escape the comparison by naming another key in the file.
    expect(await classify(path, [activated])).to.include({ state: "unknown" });
  });

  it("checks the file against the dealing that produced it, even after the key was restored as a new key", async () => {
    const { path, own, dealt } = await backupOf(2, 3);
    const destroyed = { ...own, keyState: "destroyed" } as const;
    const restored = { ...dealt, keyId: otherKey };
    expect(await classify(path, [destroyed, restored])).to.include({
      state: "good",
      key: otherKey,
    });
    const differing = { ...destroyed, envelopes: own.envelopes.slice(1) };
    expect(await classify(path, [differing, restored])).to.include({ state: "forged" });
  });
});

describe("the description of a key that no machine is recorded to have held whole", () => {
  it("does not claim that the nodes generated the key, and refers to thsm audit key", () => {
    expect(exposureLines({ exposures: [] })).to.deep.equal([
      "none recorded; verify this with thsm audit key",
    ]);
  });
});
