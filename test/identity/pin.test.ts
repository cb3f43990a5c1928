import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync } from "node:fs";
import {
  chmod,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { IdentityLock } from "../../src/client/identity-lock.js";
import { HsmError, WrongPinError } from "../../src/base/errors.js";
import { createIdentityFile, readIdentityFile } from "../../src/identity/identity-file.js";
import { PinAttempts } from "../../src/identity/pin-attempts.js";
import { newRecoveryCode, normalizedRecoveryCode } from "../../src/identity/recovery-code.js";
import { withCheapPin } from "../support/cheap-pin.js";
import { failure } from "../support/errors.js";
import { run } from "../support/run.js";
import { leaksIn } from "../support/needles.js";

const child = fileURLToPath(new URL("./pin-child.js", import.meta.url));

const longPin = "5678".repeat(4);

describe("a client's PIN", function () {
  this.timeout(60_000);
  let dir: string;
  let identityFile: string;
  let attempts: string;
  const code = newRecoveryCode();

  /** Tests of attempts that overlap call this again: they need a PIN that is slow to check. */
  const createIdentity = (): Promise<unknown> =>
    createIdentityFile(identityFile, "alice", { pin: "1234", recoveryCode: code });

  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm-pin-"));
    identityFile = join(dir, "identity.json");
    attempts = `${identityFile}.attempts`;
    await withCheapPin(createIdentity);
  });
  afterEach(() => rm(dir, { recursive: true, force: true }));

  const lockOf = (pinAttemptsMax = 3): Promise<IdentityLock> =>
    IdentityLock.of({ identityFile, pinAttemptsMax });

  it("that is wrong reports the remaining attempts, and a correct one resets the count", async () => {
    const lock = await lockOf();
    expect(await lock.pinState()).to.deep.equal({ wrong: 0, left: 3 });
    for (const left of [2, 1]) {
      const error = await failure(lock.open(`000${left}`), "ERR_WRONG_PIN");
      expect(error).to.be.instanceOf(WrongPinError);
      expect((error as WrongPinError).attemptsLeft).to.equal(left);
    }
    expect(await lock.pinState()).to.deep.equal({ wrong: 2, left: 1 });
    expect((await stat(attempts)).mode & 0o777).to.equal(0o600);
    await lock.open("1234");
    expect(await lock.pinState()).to.deep.equal({ wrong: 0, left: 3 });
  });

  it("leaves no second copy of the identity file if the process is killed during a PIN change", async () => {
    const end = ".0123456789ab.tmp";
    const other = join(dir, `other${end}`);
    await writeFile(identityFile + end, await readFile(identityFile));
    await writeFile(other, "not ours");
    await symlink(other, attempts + end);
    await (await lockOf()).open("1234");
    expect((await readdir(dir)).filter((name) => name.endsWith(end))).to.deep.equal([
      `other${end}`,
    ]);
    expect(await readFile(other, "utf8")).to.equal("not ours");
  });

  it("is locked after too many wrong attempts, and then even the correct one fails until it is unlocked", async () => {
    const lock = await lockOf();
    const { ticket } = await (await readIdentityFile(identityFile)).open("1234");
    for (const pin of ["0000", "0001", "0002"]) await failure(lock.open(pin), "ERR_WRONG_PIN");
    const error = await failure(lock.open("1234"), "ERR_PIN_LOCKED");
    expect(error.message).to.include("thsm pin unlock");
    await failure(lock.changePin("1234", longPin), "ERR_PIN_LOCKED");
    expect(lock.isOpen).to.equal(false);
    // Whoever was logged in before goes on.
    await lock.openWithTicket(ticket);
    expect(lock.isOpen).to.equal(true);
    await lock.forgiveWrongPins();
    await lock.open("1234");
  });

  it("that is wrong counts once, however often a program retries the same outdated PIN", async () => {
    const lock = await lockOf();
    for (let i = 0; i < 4; i++) {
      const error = await failure(lock.open("0000"), "ERR_WRONG_PIN");
      expect((error as WrongPinError).attemptsLeft).to.equal(2);
      if (i > 0) expect(error.message).to.include("not counted again; 2 attempts are left");
    }
    await failure(lock.changePin("0000", longPin), "ERR_WRONG_PIN");
    expect(await lock.pinState()).to.deep.equal({ wrong: 1, left: 2 });
    await failure(lock.open("0001"), "ERR_WRONG_PIN");
    expect(await lock.pinState()).to.deep.equal({ wrong: 2, left: 1 });
    await failure(lock.open("0000"), "ERR_WRONG_PIN");
    await lock.open("1234");
    // Nothing on the disk tells what was tried.
    expect(await readFile(attempts, "utf8")).to.equal('{"version":1,"wrong":0}\n');
  });

  describe("that has opened the identity", () => {
    let lock: IdentityLock;
    let ticket: Uint8Array;
    beforeEach(async () => {
      lock = await lockOf();
      ticket = await lock.open("1234");
    });
    /** Only a counted attempt writes the file. */
    async function isCounted(pin: string): Promise<boolean> {
      await rm(attempts, { force: true });
      expect(Buffer.from(await lock.open(pin))).to.deep.equal(Buffer.from(ticket));
      return existsSync(attempts);
    }

    it("passes again without an attempt, until a mismatch or until the identity is closed", async () => {
      expect(await isCounted("1234")).to.equal(false);
      await failure(lock.open("0000"), "ERR_WRONG_PIN");
      expect(await isCounted("1234")).to.equal(true);
      expect(await isCounted("1234")).to.equal(false);
      lock.close();
      await lock.openWithTicket(ticket);
      expect(await isCounted("1234")).to.equal(true);
    });

    it("is compared without an iterator over the ticket, whose results would stay in memory", async () => {
      const iterated: string[] = [];
      const names = ["entries", "values", Symbol.iterator] as const;
      for (const name of names) {
        const original: () => unknown = Uint8Array.prototype[name];
        const value = function (this: Uint8Array) {
          iterated.push(this.toHex());
          return original.call(this);
        };
        Object.defineProperty(Buffer.prototype, name, { value, configurable: true });
      }
      try {
        lock.close();
        for (const _ of [1, 2]) await lock.open("1234");
      } finally {
        for (const name of names) Reflect.deleteProperty(Buffer.prototype, name);
      }
      expect(iterated).to.not.include(ticket.toHex());
    });

    it("does not pass once another process has locked or changed it", async () => {
      const other = await lockOf();
      for (const pin of ["0000", "0001", "0002"]) await failure(other.open(pin), "ERR_WRONG_PIN");
      await failure(lock.open("1234"), "ERR_PIN_LOCKED");
      await other.forgiveWrongPins();
      await other.changePin("1234", longPin);
      await failure(lock.open("1234"), "ERR_WRONG_PIN");
      expect(await lock.pinState()).to.deep.equal({ wrong: 1, left: 2 });
    });

    it("does not pass behind simultaneous guesses that lock it", async () => {
      const logins = ["0000", "0001", "0002", "1234"].map((pin) => lock.open(pin));
      const codes = await Promise.all(logins.map((one) => one.catch((error) => error.code)));
      expect(codes).to.deep.equal([...Array(3).fill("ERR_WRONG_PIN"), "ERR_PIN_LOCKED"]);
    });

    it("has a mismatch counted although its caller stops waiting", async () => {
      const controller = new AbortController();
      const counter = new PinAttempts(attempts, identityFile, 3);
      const wrong = () => Promise.reject(new HsmError("ERR_WRONG_PIN", "wrong"));
      const mismatch = async () => void controller.abort();
      await failure(counter.count(wrong, controller.signal, mismatch), "ERR_WRONG_PIN");
      expect(await counter.state()).to.deep.equal({ wrong: 1, left: 2 });
    });

    it("gives only one guess while attempts cannot be recorded", async () => {
      const directory = join(dir, "counter");
      await mkdir(directory, { mode: 0o700 });
      const pinAttemptsFile = join(directory, "attempts");
      lock = await IdentityLock.of({ identityFile, pinAttemptsFile, pinAttemptsMax: 3 });
      await lock.open("1234");
      await rm(directory, { recursive: true });
      await lock.open("1234");
      for (const pin of ["0000", "1234"]) await failure(lock.open(pin), "ERR_INVALID_CONFIG");
    });
  });

  it("is checked with a growing delay after wrong attempts", async () => {
    const lock = await lockOf(100);
    await writeFile(attempts, '{"version":1,"wrong":3}', { mode: 0o600 });
    const started = performance.now();
    await failure(lock.open("0000"), "ERR_WRONG_PIN");
    expect(performance.now() - started).to.be.at.least(1000);
  });

  it("has each attempt counted exactly once when several processes try it concurrently", async () => {
    await createIdentity();
    const locks = await Promise.all([lockOf(6), lockOf(6)]);
    const own = locks.map((lock) => lock.open("0000").catch((error: WrongPinError) => error));
    const others = ["0001", "0002"].map((pin) =>
      run(process.execPath, [child, identityFile, "6", pin]),
    );
    const left = (await Promise.all(own)).map((error) => (error as WrongPinError).attemptsLeft);
    const said = (await Promise.all(others)).map(({ text }) =>
      /(\w+) attempts are left/.exec(text),
    );
    expect(
      [...left, ...said.map((match) => Number(match?.[1]))].toSorted((a, b) => a - b),
    ).to.deep.equal([2, 3, 4, 5]);
    expect(await (await lockOf(6)).pinState()).to.deep.equal({ wrong: 4, left: 2 });
  });

  it("is neither checked nor counted as an attempt once the caller has stopped waiting", async () => {
    await createIdentity();
    const lock = await lockOf();
    const hungUp = new AbortController();
    const first = failure(lock.open("0000", hungUp.signal), "ERR_WRONG_PIN");
    const others = ["0001", "0002", "0003"].map((pin) => lock.open(pin, hungUp.signal));
    const dropped = others.map((other) => failure(other, "ERR_ABORTED"));
    while ((await lock.pinState()).wrong === 0) await new Promise(setImmediate);
    hungUp.abort();
    await Promise.all([first, ...dropped]);
    expect(await lock.pinState()).to.deep.equal({ wrong: 1, left: 2 });
  });

  it("is checked in turns, so that one process's queue does not starve other processes", async () => {
    await createIdentity();
    const [daemon, operator] = await Promise.all([lockOf(), lockOf()]);
    let tried = 0;
    const queue = Array.from({ length: 20 }, async () => {
      await daemon.open("1234");
      tried++;
    });
    for (let turn = 0; turn < 4; turn++) {
      const before = tried;
      await operator.forgiveWrongPins();
      expect(tried - before).to.be.at.most(3);
    }
    await Promise.all(queue);
  });

  it("that is correct can be used concurrently without counting as wrong", async () => {
    await createIdentity();
    const lock = await lockOf();
    await Promise.all(Array.from({ length: 8 }, () => lock.open("1234")));
    expect(await lock.pinState()).to.deep.equal({ wrong: 0, left: 3 });
  });

  it("counts as an attempt even if the process is killed before it answers", async () => {
    // With three wrong ones on record the answer takes a second.
    await writeFile(attempts, '{"version":1,"wrong":3}', { mode: 0o600 });
    const guess = spawn(process.execPath, [child, identityFile, "10", "0000"]);
    const exited = once(guess, "exit");
    const lock = await lockOf(10);
    while ((await lock.pinState()).wrong === 3) await new Promise(setImmediate);
    guess.kill("SIGKILL");
    await exited;
    expect(await lock.pinState()).to.deep.equal({ wrong: 4, left: 6 });
    // The dead one's lock is in nobody's way.
    await lock.open("1234");
  });

  it("is not checked if the attempt cannot be recorded", async () => {
    const lock = await IdentityLock.of({
      identityFile,
      pinAttemptsFile: join(dir, "none", "attempts"),
      pinAttemptsMax: 3,
    });
    const error = await failure(lock.open("1234"), "ERR_INVALID_CONFIG");
    expect(error.message).to.include("pinAttemptsFile");
    await writeFile(attempts, "{}x", { mode: 0o600 });
    const damaged = await failure((await lockOf()).open("1234"), "ERR_INVALID_CONFIG");
    expect(damaged.message).to.include("thsm pin unlock");
    await chmod(attempts, 0o644);
    await failure((await lockOf()).open("1234"), "ERR_UNTRUSTED_FILE");
    await (await lockOf()).forgiveWrongPins();
    await (await lockOf()).open("1234");
  });

  it("can be changed, which invalidates the old PIN and its tickets, also in other processes", async () => {
    const lock = await lockOf();
    const daemon = await lockOf();
    const old = await daemon.open("1234");
    daemon.close();
    await failure(lock.changePin("0000", longPin), "ERR_WRONG_PIN");
    for (const none of ["", "x".repeat(15), `${longPin}\n345`, "x".repeat(256)]) {
      await failure(lock.changePin("1234", none), "ERR_INVALID_ARGUMENT");
    }
    const ticket = await lock.changePin("1234", "päss 5678 of 16");
    await failure(daemon.openWithTicket(old), "ERR_WRONG_PIN");
    await failure(daemon.open("1234"), "ERR_WRONG_PIN");
    await daemon.openWithTicket(ticket);
    await daemon.open("päss 5678 of 16");
    expect(daemon.require().publicKey.keyId).to.equal(daemon.keyId);
    const files = (await readdir(dir)).filter((name) => !name.includes(".lock"));
    expect(files.toSorted()).to.deep.equal(["identity.json", "identity.json.attempts"]);
  });

  it("stays unchanged, and is not counted as wrong, if the identity file cannot be written", async () => {
    // The new file has a longer name until it is whole.
    const long = join(dir, "i".repeat(250));
    await rename(identityFile, long);
    const options = { identityFile: long, pinAttemptsFile: attempts, pinAttemptsMax: 3 };
    const lock = await IdentityLock.of(options);
    for (const change of [lock.changePin("1234", longPin), lock.resetPin(code, longPin)]) {
      expect((await failure(change, "ERR_INVALID_CONFIG")).message).to.include(
        "the PIN was not changed",
      );
    }
    expect(await lock.pinState()).to.deep.equal({ wrong: 0, left: 3 });
    await lock.open("1234");
  });

  it("is checked without waiting for another caller that tries recovery passphrases", async () => {
    await createIdentity();
    const lock = await lockOf();
    let tried = 0;
    const tries = Array.from({ length: 6 }, async (_, i) => {
      const wrong = newRecoveryCode();
      const trying = i % 2 === 0 ? lock.checkRecoveryCode(wrong) : lock.resetPin(wrong, longPin);
      await failure(trying, "ERR_WRONG_PIN");
      tried++;
    });
    await lock.open("1234");
    expect(tried).to.be.below(6);
    await Promise.all(tries);
  });

  it("that is forgotten is replaced with the recovery passphrase, again and again", async () => {
    const lock = await lockOf();
    for (const pin of ["0000", "0001", "0002"]) await failure(lock.open(pin), "ERR_WRONG_PIN");
    await failure(lock.resetPin(newRecoveryCode(), longPin), "ERR_WRONG_PIN");
    await failure(lock.resetPin("x", longPin), "ERR_WRONG_PIN");
    await failure(lock.resetPin(code, "x".repeat(15)), "ERR_INVALID_ARGUMENT");
    await failure(lock.checkRecoveryCode(newRecoveryCode()), "ERR_WRONG_PIN");
    await lock.checkRecoveryCode(code);
    await failure(lock.open("1234"), "ERR_PIN_LOCKED");
    await lock.resetPin(` ${code.toLowerCase().replaceAll("-", " ")}\n`, longPin);
    await lock.open(longPin);
    await lock.changePin(longPin, `${longPin}a`);
    await lock.resetPin(code, `${longPin}b`);
    await lock.open(`${longPin}b`);
    await createIdentityFile(identityFile, "alice", "1234");
    await failure((await lockOf()).resetPin(code, longPin), "ERR_INVALID_ARGUMENT");
    await failure((await lockOf()).checkRecoveryCode(code), "ERR_INVALID_ARGUMENT");
  });

  it("is in no file, nor is the recovery passphrase", async () => {
    const lock = await lockOf();
    await lock.changePin("1234", "a long secret PIN");
    const secrets = { pin: "a long secret PIN", code, normalized: normalizedRecoveryCode(code) };
    const leaks = async (): Promise<string[]> => {
      const files = (await readdir(dir)).map((name) => readFile(join(dir, name)));
      return leaksIn(Buffer.concat(await Promise.all(files)), secrets);
    };
    expect(await leaks()).to.deep.equal([]);
    await writeFile(join(dir, "planted"), JSON.stringify(secrets));
    expect(await leaks()).to.have.members(Object.keys(secrets));
  });
});
