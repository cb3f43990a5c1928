/** @module What a restore concludes from a directory of backups and state files, when THSM_KEY is lost. */
import { createPublicKey } from "node:crypto";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { protectionsOf } from "../../../src/client/restore/protections.js";
import {
  chooseByStates,
  listFormerIds,
  findHistory,
  isDestroyed,
} from "../../../src/keys/custodians/current-backup.js";
import { readSavedKeys } from "../../../src/keys/custodians/saved-keys.js";
import { backupHash, encryptBackup, describeSubject } from "../../../src/keys/custodians/backup.js";
import { readBackupFile, type JointBackup } from "../../../src/keys/custodians/joint-backup.js";
import {
  readKeyState,
  saveKeyState,
  stateFileOf,
  extractKeyState,
} from "../../../src/keys/custodians/key-state.js";
import { newDealing } from "../../../src/keys/dealing.js";
import { newRecord } from "../../../src/keys/key-life.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { backupsToRestore } from "../../../src/admin/backup/backups.js";
import { frost } from "../../../src/scheme/frost/frost.js";
import { generation, jointOf, run } from "../../scheme/joint-parties.js";
import { custodiansOf, jointFileOf } from "./joint-files.js";

describe("the choice of what to restore from a directory of backups and key state files", function () {
  this.timeout(120_000);
  let dir: string;
  let joint: Uint8Array;
  let file: JointBackup;
  let remarks: string[];

  before(async () => {
    joint = await jointFileOf(await run(jointOf(frost), generation(3, 4)));
    file = readBackupFile(joint) as JointBackup;
  });
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-directory-"));
    remarks = [];
  });
  afterEach(() => rm(dir, { recursive: true }));

  function recordWith(hashes: readonly string[], changes: Partial<KeyRecord> = {}): KeyRecord {
    const dealing = { ...newDealing(file.record as never, "d"), state: "active" } as const;
    const backups = hashes.map((hash) => ({ hash, dealing: "d" }));
    const record = newRecord(file.record as never, "d", true);
    return { ...record, state: "active", dealing, backups, ...changes } as KeyRecord;
  }

  async function writeBackup(name: string, changes: object = {}): Promise<string> {
    const subject = { ...describeSubject(recordWith([])), publicKey: file.publicKey, ...changes };
    const set = { custodians: await custodiansOf(), opening: 2 };
    const bytes = await encryptBackup(Buffer.alloc(32, 1), subject, set);
    await writeFile(join(dir, `${name}.backup`), bytes);
    return backupHash(bytes);
  }

  it("get a limit of inputs that release 0.6.0 accepts on a custodian's machine", () => {
    const record = recordWith([]);
    const large = { ...record, proposal: Object.assign({}, record.proposal, { maxInputs: 256 }) };
    expect(describeSubject(large).maxInputs).to.equal(64);
  });

  async function choose(options: object = {}, ...named: string[]) {
    const names = (await readdir(dir, { recursive: true })).filter((name) =>
      name.endsWith(".backup"),
    );
    const onRemark = (text: string): number => remarks.push(text.replaceAll(`${dir}/`, ""));
    const paths = names.map((name) => join(dir, name));
    const [saved, ...others] = await readSavedKeys(paths, onRemark);
    expect(others).to.deep.equal([]);
    const choice = chooseByStates(saved!, new Set(named.map((name) => join(dir, name))), onRemark);
    const states = findHistory(saved!, choice.backup);
    const formerIds = listFormerIds(saved!, choice.backup);
    const protections = protectionsOf({ ...choice, states, formerIds, record: undefined }, options);
    return { name: choice.backup.path.slice(dir.length + 1), states, protections };
  }

  const laterId = "f".repeat(32);
  const withTerms = (terms: object) => ({ proposal: Object.assign({}, file.record, terms) });

  it("selects the backup of the latest epoch, even with an older timestamp, and reports which key settings the backup lacks", async () => {
    await writeBackup("new", { epoch: 3 });
    await writeBackup("old", { epoch: 1 });
    const { name, protections } = await choose();
    expect(name).to.equal("new.backup");
    expect(remarks).to.deep.equal(["old.backup: skipped: a newer backup exists, new.backup"]);
    expect(protections.threshold).to.equal(undefined);
    expect(protections.remarks.join()).to.match(
      /does not record its threshold, .*undestroyable.* as of \d{4}-/,
    );
  });

  it("prefers a backup that the state file lists to a later unlisted file, and names a newer listed backup that is missing", async () => {
    await saveKeyState(dir, recordWith([await writeBackup("real"), "ab".repeat(32)]));
    await writeBackup("planted", { epoch: 9 });
    expect((await choose()).name).to.equal("real.backup");
    expect(remarks.join("\n")).to.match(/^planted.backup: skipped/m);
    expect(remarks.join("\n")).to.match(/^warning: .* not the newest .* abababab/m);
  });

  it("skips damaged files, and backups that encode the public key differently", async () => {
    await writeBackup("real");
    const der = Buffer.from(file.publicKey, "base64url");
    const padded = Buffer.concat([der, Buffer.of(0)]);
    expect(createPublicKey({ key: padded, format: "der", type: "spki" }).type).to.equal("public");
    await writeBackup("padded", { publicKey: padded.toString("base64url") });
    await writeBackup("junk", { publicKey: "AAAA" });
    await writeFile(join(dir, "empty.backup"), "");
    await writeFile(stateFileOf(dir, file.key), "{");
    expect((await choose()).name).to.equal("real.backup");
    expect(remarks.filter((one) => one.includes(": skipped: "))).to.have.lengthOf(4);
  });

  it("takes the label, id, clients, threshold and protections from the state file if they changed after the backup", async () => {
    const hash = await writeBackup("only");
    const { dealing, proposal } = recordWith([]);
    const later = {
      label: "renamed",
      id: "77",
      isUndestroyable: true,
      wasGuarded: true,
      dealing: { ...dealing, threshold: 4, requires: ["round-tags"] },
      proposal: Object.assign({}, proposal, { clients: ["bob"] }),
    };
    await saveKeyState(dir, recordWith([hash], later));
    const { protections } = await choose();
    expect(protections).to.deep.include({ label: "renamed", id: "77", clients: ["bob"] });
    expect(protections).to.include({ undestroyable: true, locked: true });
    expect(protections.threshold).to.equal(4);
    expect(protections.remarks.join()).to.include("its clients are bob instead of");
  });

  it("keeps the key settings that the backup records, whatever an edited state file says", async () => {
    await writeFile(join(dir, "joint.backup"), joint);
    const { dealing } = recordWith([]);
    await saveKeyState(
      dir,
      recordWith([backupHash(joint)], { dealing: { ...dealing, threshold: 2 } }),
    );
    expect((await choose()).protections.threshold).to.equal(3);
    await rm(join(dir, "joint.backup"));
    await saveKeyState(dir, recordWith([await writeBackup("guarded", { requires: ["guard"] })]));
    expect((await choose()).protections.locked).to.equal(true);
  });

  it("counts a destroyed key as active if it was restored under another id", async () => {
    const hash = await writeBackup("only");
    await saveKeyState(dir, recordWith([hash], { state: "destroyed", isUndestroyable: true }));
    expect(isDestroyed((await choose()).states)).to.equal(true);
    await saveKeyState(dir, recordWith([hash], { keyId: "f".repeat(32) }));
    const { states, protections } = await choose();
    expect(isDestroyed(states)).to.equal(false);
    expect(protections.undestroyable).to.equal(true);
  });

  it("keeps the settings that a key got after an earlier restore, even when using the key's oldest backup", async () => {
    const [first, second] = [await writeBackup("a0"), await writeBackup("a1", { epoch: 1 })];
    const third = await writeBackup("b1", { key: laterId, epoch: 1 });
    const dealing = { ...recordWith([]).dealing, threshold: 4 };
    await saveKeyState(
      dir,
      recordWith([second, third], { keyId: laterId, wasGuarded: true, dealing }),
    );
    await saveKeyState(dir, recordWith([first, second]));
    expect((await choose()).name).to.equal("b1.backup");
    const { name, protections } = await choose({}, "a0.backup");
    expect(name).to.equal("a0.backup");
    expect(protections).to.include({ locked: true, threshold: 4, conflict: undefined });
  });

  it("reports a conflict if the key later reappeared in another token or for other clients, until the user chooses with --token or --client", async () => {
    const hash = await writeBackup("only");
    await saveKeyState(dir, recordWith([hash]));
    const later = { keyId: laterId, wasGuarded: true };
    await saveKeyState(dir, recordWith([hash], { ...later, ...withTerms({ token: "ceremony" }) }));
    expect((await choose()).protections.conflict).to.match(/in token ceremony: .*--token/);
    for (const [token, locked] of [
      ["ceremony", true],
      [file.token, false],
    ] as const)
      expect((await choose({ token })).protections).to.include({ locked, conflict: undefined });
    const { remarks: dropped } = (await choose({ token: file.token })).protections;
    expect(dropped.join()).to.match(/more protection in token ceremony.* file and --locked$/);
    const { remarks: rest } = (await choose({ token: file.token, locked: true })).protections;
    expect(rest.join()).not.to.include("warning");
    await saveKeyState(dir, recordWith([hash], { ...later, ...withTerms({ clients: ["eve"] }) }));
    expect((await choose()).protections.conflict).to.match(/for only eve: .*--client/);
    expect((await choose({ clients: ["bob"] })).protections.conflict).to.equal(undefined);
  });

  it("does not choose between two keys that claim one public key", async () => {
    await saveKeyState(dir, recordWith([await writeBackup("real")]));
    const decoy = await writeBackup("decoy", { key: laterId });
    await saveKeyState(dir, recordWith([decoy], { keyId: laterId, wasGuarded: true }));
    expect((await choose()).protections.conflict)
      .to.include("real.backup")
      .and.include("decoy.backup");
    const { name, protections } = await choose({}, "real.backup");
    expect(name).to.equal("real.backup");
    expect(protections).to.include({ locked: false, conflict: undefined });
  });

  it("uses the newer client list, and reports no conflict, if the key was restored under a new id for other clients", async () => {
    const first = await writeBackup("a0", { clients: ["alice"] });
    const second = await writeBackup("b1", { key: laterId, epoch: 1, clients: ["bob"] });
    await saveKeyState(dir, recordWith([first], withTerms({ clients: ["alice"] })));
    const terms = { keyId: laterId, ...withTerms({ clients: ["bob"] }) };
    await saveKeyState(dir, recordWith([first, second], terms));
    expect((await choose()).protections).to.deep.include({ clients: ["bob"], conflict: undefined });
  });

  it("reports a conflict with the newest backup if an older backup was restored for fewer clients", async () => {
    const [first, second] = [await writeBackup("a0"), await writeBackup("a1", { epoch: 1 })];
    await saveKeyState(dir, recordWith([first, second]));
    const terms = { keyId: laterId, ...withTerms({ clients: ["bob"] }) };
    await saveKeyState(dir, recordWith([first], terms));
    const { name, protections } = await choose();
    expect(name).to.equal("a1.backup");
    expect(protections.conflict).to.include("for only bob");
  });

  it("ignores another token's key that claims to be the genuine key's successor", async () => {
    const real = await writeBackup("real");
    const decoy = await writeBackup("decoy", { epoch: 9 });
    await saveKeyState(dir, recordWith([real], { state: "destroyed" }));
    for (const hashes of [[decoy], [real, decoy]]) {
      for (const name of await readdir(dir))
        if (name.startsWith(laterId)) await rm(join(dir, name));
      await saveKeyState(
        dir,
        recordWith(hashes, { keyId: laterId, ...withTerms({ token: "other" }) }),
      );
      expect((await choose()).protections.conflict).to.match(/several keys.*real\.backup for key/);
    }
  });

  it("restores a key as locked if only one of two directories records that the key was guarded", async () => {
    const hash = await writeBackup("only");
    await saveKeyState(dir, recordWith([hash], { wasGuarded: true }));
    await mkdir(join(dir, "other"));
    await writeFile(join(dir, "other/only.backup"), await readFile(join(dir, "only.backup")));
    await saveKeyState(join(dir, "other"), recordWith([hash]));
    expect((await choose()).protections.locked).to.equal(true);
  });

  /** A host that was switched off in 2020, and whose release wrote no dated copy. */
  async function writeOldState(directory: string, hashes: readonly string[]): Promise<void> {
    await mkdir(directory, { recursive: true });
    const state = Object.assign(extractKeyState(recordWith(hashes))!, {
      time: "2020-01-01T00:00:00.000Z",
    });
    await writeFile(stateFileOf(directory, file.key), JSON.stringify(state));
  }
  const raised = () => ({ dealing: { ...recordWith([]).dealing, threshold: 4 } });

  for (const order of [
    ["old", "new"],
    ["new", "old"],
  ]) {
    it(`keeps the newer backup and threshold if directories are copied together in the order ${order.join(", ")}`, async () => {
      const [first, second] = [await writeBackup("a0"), await writeBackup("a1", { epoch: 1 })];
      await writeOldState(join(dir, "old"), [first]);
      await mkdir(join(dir, "new"));
      await saveKeyState(join(dir, "new"), recordWith([first, second], raised()));
      const { time } = await readKeyState(stateFileOf(join(dir, "new"), file.key));
      for (const name of order) await cp(join(dir, name), dir, { recursive: true });
      const { name, protections } = await choose();
      expect(name).to.equal("a1.backup");
      expect(protections.remarks.join()).to.include(`(threshold 4) as of ${time}`);
    });
  }

  it("reads the state files of a directory that has no backup, and names the keys that lack one", async () => {
    const [host, other] = [dir, join(dir, "other")];
    await writeOldState(host, [await writeBackup("a0")]);
    await mkdir(other);
    const { backups: hashes } = await readKeyState(stateFileOf(host, file.key));
    await saveKeyState(other, recordWith(hashes, raised()));
    const stray = { key: laterId, publicKey: "AAAA", label: "stray" };
    await writeFile(
      stateFileOf(other, laterId),
      JSON.stringify(Object.assign(extractKeyState(recordWith(hashes))!, stray)),
    );
    const { backups } = await backupsToRestore([host, other], {});
    const [saved] = await readSavedKeys(backups, (text) => remarks.push(text));
    expect(saved!.states.map(({ threshold }) => threshold)).to.deep.equal([4]);
    expect(remarks.join()).to.match(/^warning: .* no backup among these files: stray \(ffffffff\)/);
  });

  it("warns if a backup is newer than the only state file", async () => {
    await writeOldState(dir, [await writeBackup("a0")]);
    await writeBackup("a1", { epoch: 1 });
    expect((await choose()).protections.remarks.join()).to.include("as of 2020-01-01");
    expect(remarks.join("\n")).to.match(/^warning: .* may be outdated.* a1.backup is from/m);
  });

  it("finds two state files for each key, however often it changes, and after one is damaged", async () => {
    const hashes = ["aa".repeat(32)];
    const texts = async () =>
      Promise.all((await readdir(dir)).map((name) => readFile(join(dir, name), "utf8")));
    await writeOldState(dir, hashes);
    expect(await saveKeyState(dir, recordWith(hashes))).to.equal(true);
    const copy = `${file.key}.20200101T000000000Z.state`;
    expect(await readdir(dir)).to.have.members([copy, `${file.key}.state`]);
    await writeFile(join(dir, copy), "{");
    expect(await saveKeyState(dir, recordWith(hashes))).to.equal(true);
    for (const label of ["a", "b", "c"]) await saveKeyState(dir, recordWith(hashes, { label }));
    const last = await readFile(stateFileOf(dir, file.key), "utf8");
    expect(await texts()).to.deep.equal([last, last]);
  });

  it("relies on a state file that still records the key as locked, with all its backups, when it is saved again from a rolled-back THSM_KEY", async () => {
    const [first, second] = ["aa".repeat(32), "bb".repeat(32)];
    await saveKeyState(dir, recordWith([first, second], { wasGuarded: true }));
    const path = stateFileOf(dir, file.key);
    const before = await readFile(path, "utf8");
    expect(await saveKeyState(dir, recordWith([first]))).to.equal(false);
    expect(await readFile(path, "utf8")).to.equal(before);
    expect(await saveKeyState(dir, recordWith([first], { label: "other" }))).to.equal(true);
    expect(await readKeyState(path)).to.deep.include({ locked: true, backups: [first, second] });
  });
});
