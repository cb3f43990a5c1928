/** @module A node's sealed secret. The simulator interrupts the conversion, and `system/secrets/sealing.test.ts` uses a TPM. */
import { randomBytes } from "node:crypto";
import {
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { lockDirectory } from "../../src/identity/process-lock.js";
import { newRecoveryCode } from "../../src/identity/recovery-code.js";
import { Conversion, fetchSealingKey } from "../../src/node/index.js";
import { silentLogger } from "../../src/base/log.js";
import { SealWatch } from "../../src/node/monitoring/seal-watch.js";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { failure } from "../support/errors.js";
import { HsmError } from "../../src/base/errors.js";
import { leaksIn } from "../support/needles.js";

const first = { key: "a".repeat(32), epoch: 0, party: 1, proposal: "1".repeat(64) };
const later = { ...first, epoch: 1, proposal: "2".repeat(64) };
const shares = [first, later].map((binding) => [binding, randomBytes(70)] as const);

describe("a sealed node secret", () => {
  let root: string, dataDir: string, keyFile: string, recoveryCode: string;
  const at = (...names: string[]): string => join(dataDir, ...names);

  beforeEach(async () => {
    root = mkdtempSync(join(tmpdir(), "thsm-sealed-"));
    [dataDir, keyFile] = [join(root, "data"), join(root, "key")];
    writeFileSync(keyFile, randomBytes(32));
    const store = await KeyStore.open(dataDir);
    for (const [binding, share] of shares) await store.save(binding, share);
  });
  afterEach(() => rmSync(root, { recursive: true }));

  async function seal(by?: { recoveryCode: string }, isOff = false): Promise<void> {
    const conversion = await Conversion.open(dataDir);
    await conversion.unlock(by ?? { fetch: fetchSealingKey });
    recoveryCode = newRecoveryCode();
    const protection = {
      command: `cat ${keyFile}`,
      sealingKey: readFileSync(keyFile),
      recoveryCode,
    };
    await conversion.run(isOff ? undefined : protection);
  }

  async function expectShares(): Promise<void> {
    const store = await KeyStore.open(dataDir);
    for (const [binding, share] of shares)
      expect(share.equals(await store.load(binding))).to.equal(true);
    expect(await store.secretFault()).to.equal(undefined);
  }

  function contents(): Record<string, string> {
    const files = readdirSync(dataDir, { recursive: true, encoding: "utf8" }).filter(
      (name) => name !== "keys",
    );
    return Object.fromEntries(files.map((name) => [name, readFileSync(at(name), "hex")]));
  }

  it("keeps all shares readable through sealing, resealing and unsealing, and the share files stay bounded in size", async () => {
    const sizes = new Set<number>();
    for (const isOff of [false, false, true, false]) {
      await seal(undefined, isOff);
      await expectShares();
      expect(readFileSync(at("secret")).length === 32).to.equal(isOff);
      sizes.add(readFileSync(at("keys", `${first.key}.share`)).length);
    }
    expect(sizes.size).to.equal(1);
  });

  it("leaves no file that the node's previous secret can decrypt", async () => {
    const before = contents();
    await seal();
    const ends = Object.fromEntries(
      Object.entries(before).map(([name, old]) => [name, Buffer.from(old.slice(-64), "hex")]),
    );
    const leaks = () => leaksIn(Buffer.from(Object.values(contents()).join(""), "hex"), ends);
    expect(leaks()).to.deep.equal([]);
    writeFileSync(at("secret"), Buffer.from(before["secret"]!, "hex"));
    expect(leaks()).to.deep.equal(["secret"]);
    await failure((await KeyStore.open(dataDir)).load(first), "ERR_INVALID_KEY_SHARE");
  });

  it("still binds each share to its dealing and its file name", async () => {
    await seal();
    const store = await KeyStore.open(dataDir);
    await failure(store.load({ ...first, party: 2 }), "ERR_INVALID_KEY_SHARE");
    cpSync(at("keys", `${first.key}.share`), at("keys", `${later.key}-${later.proposal}.share`));
    await failure(store.load(later), "ERR_INVALID_KEY_SHARE");
  });

  const faults: Record<string, () => void> = {
    "the command fails": () => rmSync(keyFile),
    "the command prints another key": () => writeFileSync(keyFile, randomBytes(32)),
    "the command prints nothing": () => writeFileSync(keyFile, ""),
    "the command prints too much": () => writeFileSync(keyFile, randomBytes(1 << 20)),
  };
  for (const [name, cause] of Object.entries(faults)) {
    it(`changes no file if ${name}, and opens with the recovery passphrase`, async () => {
      await seal();
      writeFileSync(at("keys", `${first.key}.share.0.tmp`), "a draft");
      const before = contents();
      cause();
      const { message } = await failure(KeyStore.open(dataDir), "ERR_INVALID_CONFIG");
      expect(message).to.include("--recover").and.not.include("rm ");
      await failure(seal({ recoveryCode: newRecoveryCode() }), "ERR_WRONG_PIN");
      expect(contents()).to.deep.equal(before);
      writeFileSync(keyFile, randomBytes(32));
      await seal({ recoveryCode: recoveryCode.toLowerCase().replaceAll("-", " ") });
      await expectShares();
    });
  }

  it("is test-unsealed hourly by the running node, whose fault report does not quote the underlying error", async () => {
    await seal();
    const watch = new SealWatch(await KeyStore.open(dataDir), silentLogger, 0);
    const codesAt = async (minutes: number): Promise<string[]> => {
      await watch.check(minutes * 60_000);
      return watch.faults.map(({ code }) => code);
    };
    const key = readFileSync(keyFile);
    rmSync(keyFile);
    expect(await codesAt(59)).to.deep.equal([]);
    expect(await codesAt(60)).to.deep.equal(["cannot-unseal"]);
    expect(watch.faults[0]?.text).to.not.include(keyFile);
    writeFileSync(keyFile, randomBytes(32));
    expect(await codesAt(65), "another key").to.deep.equal(["cannot-unseal"]);
    writeFileSync(keyFile, key);
    expect(await codesAt(70), "a longer pause").to.deep.equal(["cannot-unseal"]);
    expect(await codesAt(75)).to.deep.equal([]);
  });

  it("is not replaced by a new secret if the node cannot unseal it, even if the node has no shares", async () => {
    rmSync(dataDir, { recursive: true });
    await seal();
    const before = contents();
    rmSync(keyFile);
    await failure(KeyStore.open(dataDir), "ERR_INVALID_CONFIG");
    expect(contents()).to.deep.equal(before);
  });

  it("replaces the previous secret after an interrupted sealing only once the new secret can be unsealed", async () => {
    const old = readFileSync(at("secret"));
    await seal();
    renameSync(at("secret"), at("secret.next"));
    writeFileSync(at("secret"), old, { mode: 0o600 });
    renameSync(keyFile, `${keyFile}.away`);
    await failure(KeyStore.open(dataDir), "ERR_INVALID_CONFIG");
    expect(readFileSync(at("secret")).equals(old)).to.equal(true);
    expect((await KeyStore.inspect(dataDir)).isLocked).to.equal(true);
    renameSync(`${keyFile}.away`, keyFile);
    await expectShares();
  });

  it("leaves no new files behind if the sealing fails", async () => {
    const before = contents();
    const conversion = await Conversion.open(dataDir);
    await conversion.unlock({ fetch: fetchSealingKey });
    const failing = conversion.run(undefined, () => {
      throw new HsmError("ERR_JOURNAL", "the disk is full");
    });
    await failure(failing, "ERR_JOURNAL");
    expect(contents()).to.deep.equal({ ...before, "lock.1": "" });
  });

  it("is not created while the node is running, or if the existing shares' secret is missing", async () => {
    const release = await lockDirectory(dataDir);
    await failure(seal(), "ERR_CONFLICT");
    await release();
    renameSync(at("secret"), join(root, "secret"));
    await failure(seal(), "ERR_INVALID_CONFIG");
    renameSync(join(root, "secret"), at("secret"));
    await expectShares();
  });
});
