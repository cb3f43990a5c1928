/** @module A client's false record on THSM_KEY must neither block nor weaken another client's import or restore. */
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { importKey } from "../../src/client/import/import-key.js";
import { restoreKeys } from "../../src/client/restore/restore.js";
import { backupHash, encryptBackup } from "../../src/keys/custodians/backup.js";
import { custodianOf } from "../../src/keys/custodians/custodian-key.js";
import { stateFileOf } from "../../src/keys/custodians/key-state.js";
import { HsmError } from "../../src/base/errors.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { cluster, say } from "../keys/members.js";
import { examples } from "../streams/examples.js";
import { failure } from "../support/errors.js";
import { rosterCluster } from "../support/rosters.js";

const proposal = { ...examples["proposed"]?.body };
const { signal } = new AbortController();
/** Stands for the step after the checks. */
const proceed = (): never => {
  throw new HsmError("ERR_ABORTED", "the checks have passed");
};

function keysWith(records: readonly { keyId: unknown }[], publicKey: string): object {
  return {
    catchUp: () => Promise.resolve(),
    summaries: () => records,
    onChange: () => () => undefined,
    record: (id: string) => records.find(({ keyId }) => keyId === id),
    publicKey: () => publicKey,
  };
}

describe("a false key record that another client has published", () => {
  let dir: string;
  before(() => (dir = mkdtempSync(join(tmpdir(), "thsm-records-"))));
  after(() => rm(dir, { recursive: true }));

  async function writeBackup(more: object = {}): Promise<{ path: string; own: string }> {
    const custodians = await Promise.all(
      ["anna", "bert"].map((name, i) => custodianOf(name, Buffer.alloc(32, 50 + i))),
    );
    const policy = {
      encodings: ["pkcs1v15"],
      hashes: ["sha256"],
      maxInputs: 64,
      proofs: "on-failure",
    };
    const names = {
      key: String(proposal["key"]),
      epoch: 0,
      token: "zones",
      label: "ksk",
      id: "01",
      client: "alice",
    };
    const own = generateKeyPairSync("rsa", { modulusLength: 1024 })
      .publicKey.export({ format: "der", type: "spki" })
      .toString("base64url");
    const about = {
      ...names,
      ...policy,
      algorithm: "rsa",
      scheme: "shoup",
      publicKey: own,
      ...more,
    };
    const path = join(dir, "ksk.backup");
    await writeFile(
      path,
      await encryptBackup(Buffer.alloc(32, 1), about as never, { custodians, opening: 2 }),
    );
    return { path, own };
  }

  it("does not block the import of that key, whereas a proposal by the token's own client does", async () => {
    const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 1024 });
    const file = join(dir, "key.pem");
    await writeFile(file, privateKey.export({ format: "pem", type: "pkcs8" }), { mode: 0o600 });
    const { n: modulus } = publicKey.export({ format: "jwk" });
    const importAfter = (client: string): Promise<unknown> => {
      const keys = new KeyTracker(cluster);
      keys.apply(
        say(client, { ...proposal, client, modulus, expires: "9999-01-01T00:00:00.000Z" }),
      );
      const context = { bus: { keys, client: "alice" }, parties: 3, make: proceed };
      const options = { token: "zones", label: "k", file, allowShort: true };
      return importKey(context as never, options, signal);
    };
    await failure(importAfter("eve"), "ERR_ABORTED");
    await failure(importAfter("bob"), "ERR_CONFLICT");
  });

  it("does not replace the operator's answer on whether an unrecorded key had a guard", async () => {
    const { path } = await writeBackup();
    let requires: unknown;
    const check = (options: { requires: unknown }): never => {
      ({ requires } = options);
      return proceed();
    };
    const context = {
      bus: { keys: keysWith([], "") },
      cluster: rosterCluster(),
      client: "alice",
      check,
    };
    const restore = (answer: object): Promise<unknown> => {
      const options = { backups: [path], exchange: dir, reason: "lost", asNew: true, ...answer };
      return restoreKeys(context as never, options, signal);
    };
    expect((await failure(restore({}), "ERR_CONFLICT")).message).to.include("--unguarded");
    await failure(restore({ locked: true }), "ERR_ABORTED");
    expect(requires).to.include("guard");
    await failure(restore({ locked: false }), "ERR_ABORTED");
    expect(requires).to.equal(undefined);
    // Without a record, nothing shows that no zone uses the key.
    const rehearsal = { isRehearsal: true, named: [path], findUse: () => Promise.resolve() };
    await failure(restore(rehearsal), "ERR_REFUSED_BY_POLICY");
  });

  it("does not block a restore by using the key's id, whereas the genuine key does", async () => {
    const { path, own } = await writeBackup();
    let requires: unknown;
    const check = (options: { requires: unknown }): never => {
      ({ requires } = options);
      return proceed();
    };
    const restoreBeside = (publicKey: string, changes: object = {}): Promise<unknown> => {
      const dealing = { state: "active", requires: [] };
      const active = {
        state: "active",
        proposal,
        keyId: proposal["key"],
        dealing,
        backups: [],
        ...changes,
      };
      const context = {
        bus: { keys: keysWith([active], publicKey) },
        cluster,
        client: "alice",
        check,
      };
      const options = {
        backups: [path],
        exchange: dir,
        reason: "lost",
        asNew: true,
        locked: false,
        revived: [path],
      };
      return restoreKeys(context as never, options, signal);
    };
    await failure(restoreBeside("AQAB"), "ERR_ABORTED");
    await failure(restoreBeside(own), "ERR_CONFLICT");

    const guarded = { state: "destroyed", keyId: "f".repeat(32), wasGuarded: true };
    await failure(restoreBeside(own, guarded), "ERR_ABORTED");
    expect(requires).to.include("guard");
    await failure(restoreBeside(own, { ...guarded, proposal: { token: "other" } }), "ERR_ABORTED");
    expect(requires).to.equal(undefined);
  });

  /** Restores a backup in place, which a key with another id has recorded. `first` changes the record under the backup's id. */
  async function restoreUnderOtherId(
    file: object,
    first?: object,
    state?: object,
  ): Promise<unknown> {
    const { path, own } = await writeBackup(file);
    const dealing = { hash: "d", state: "active", requires: [] };
    const backups = [{ hash: backupHash(await readFile(path)), dealing: "d" }];
    const other = {
      state: "active",
      proposal,
      keyId: "f".repeat(32),
      dealing,
      others: [],
      backups,
    };
    const stateFile = stateFileOf(dir, other.keyId);
    const names = { key: other.keyId, publicKey: own, token: "zones", label: "ksk", id: "01" };
    const saved = { ...names, state: "active", threshold: 2, backups: [backups[0]!.hash] };
    const flags = { undestroyable: false, roundTags: false, time: new Date().toISOString() };
    if (state === undefined) await rm(stateFile, { force: true });
    else await writeFile(stateFile, JSON.stringify({ ...saved, ...flags, ...state }));
    const guarded = { ...other, keyId: proposal["key"], wasGuarded: true, backups: [], ...first };
    const keys = keysWith(first === undefined ? [other] : [other, guarded], own);
    // The check of the token follows that of the lock.
    const options = { backups: [path], exchange: dir, reason: "lost", token: "next" };
    const restore = restoreKeys(
      { bus: { keys }, cluster, client: "alice" } as never,
      options,
      signal,
    );
    return (await failure(restore, "ERR_INVALID_ARGUMENT")).message;
  }

  it("does not let a guarded key be restored without its lock, although the record lists that key's backup", async () => {
    expect(await restoreUnderOtherId({ requires: ["guard"] })).to.include("would not lock it");
    expect(await restoreUnderOtherId({}, {})).to.include("would not lock it");
  });

  it("does not let a key be restored without its lock if the backup's state file shows the key as locked", async () => {
    expect(await restoreUnderOtherId({}, undefined, { locked: true })).to.include(
      "would not lock it",
    );
    expect(await restoreUnderOtherId({}, undefined, { locked: false })).to.include(
      "keeps its token",
    );
  });

  it("does not block a restore by claiming that the backup's key has a guard", async () => {
    for (const claim of [{ dealing: { state: "proposed" } }, { proposal: { token: "other" } }])
      expect(await restoreUnderOtherId({}, claim)).to.include("keeps its token");
  });
});
