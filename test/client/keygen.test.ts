import { randomBytes } from "node:crypto";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import type { BackupWish, GenerateKeyOptions, KeygenProgress } from "../../src/client/api.js";
import { openBus, type Bus } from "../../src/client/bus.js";
import { connect, readClientConfig, type HsmClient } from "../../src/client/index.js";
import { succeed } from "../support/run.js";
import { Dealer } from "../../src/client/dealer/dealer.js";
import { destroyKey } from "../../src/client/keys/destroy.js";
import { sharesFromDealer } from "../../src/client/changes/share-delivery.js";
import { IdentityLock } from "../../src/client/identity-lock.js";
import { defaultMinimum } from "../../src/client/keygen/minimum.js";
import { dealAndActivate, type KeygenContext } from "../../src/client/keygen/deal-new-key.js";
import { Session } from "../../src/client/session.js";
import { custodianOf } from "../../src/keys/custodians/custodian-key.js";
import { HsmError } from "../../src/base/errors.js";
import type { DealingRecord } from "../../src/keys/dealing.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { silentLogger } from "../../src/base/log.js";
import {
  privateKeyBytes,
  serializeKeyShare,
  shoupIntegers,
  ShoupKey,
} from "../../src/scheme/index.js";
import { encryptShare } from "../../src/streams/wire/sealing.js";
import { ReadyEvent } from "../../src/streams/wire/key-event.js";
import { retire, startCluster, type TestCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { dealersOf } from "../support/dealing-processes.js";
import { failure } from "../support/errors.js";
import { ordinaryPrimes } from "../support/keys.js";
import { noBackup } from "../support/no-backup.js";
import { dealt, ScriptedNode } from "./scripted-node.js";
import { replacements } from "../support/replace.js";

const { signal: never } = new AbortController();

/** A dealer with prepared primes, in this process. */
const preparedDealer: KeygenContext["dealer"] = {
  ...noBackup,
  deal: () => Promise.resolve(new ShoupKey(dealt.group).record),
  seal(dealing) {
    if (dealing.sealingKey === "A".repeat(43)) return childDealer.seal(dealing, never);
    const share = dealt.shares[dealing.party - 1];
    if (share === undefined) throw new RangeError("no such party");
    return encryptShare(dealing, serializeKeyShare(share, dealt.group));
  },
};
let childDealer: Dealer;

describe("a client that generates or destroys a key", () => {
  const replace = replacements();
  const enrollmentMs = 50_000;
  let cluster: TestCluster;
  let nodes: ScriptedNode[];
  let bus: Bus;

  before(async () => {
    cluster = await startCluster();
    nodes = await Promise.all([1, 2, 3, 4, 5].map((i) => new ScriptedNode(cluster, i).start()));
    const config = await readClientConfig(await cluster.clientConfig("alice"));
    const lock = await IdentityLock.of(config);
    bus = await openBus(config, cluster.cluster, lock, silentLogger, never);
    childDealer = new Dealer(1024);
    await childDealer.deal(5, 3, never, () => undefined);
  });
  after(async () => {
    childDealer.end();
    await bus.close();
    for (const node of nodes) node.stop();
    await cluster.stop();
  });
  beforeEach(() => {
    for (const node of nodes) node.dealing = "accept";
  });

  const context = (more: Partial<KeygenContext> = {}): KeygenContext => ({
    bus,
    cluster: cluster.cluster,
    client: "alice",
    threshold: 3,
    minimum: 5,
    dealer: preparedDealer,
    enrollmentMs,
    maxInputs: 64,
    openSession: () =>
      new Session({ bus, window: 8, batch: 16, timeoutMs: 30_000 }, "zones", "test"),
    ...more,
  });
  const run = (
    more: Partial<KeygenContext> = {},
    keyId = randomBytes(16).toString("hex"),
    options: Partial<GenerateKeyOptions> = {},
  ) =>
    dealAndActivate(
      context(more),
      keyId,
      { token: "zones", label: "test", onProgress, ...options },
      never,
    );
  let progress: KeygenProgress[] = [];
  const onProgress = (one: KeygenProgress): void => void progress.push(one);
  const dealWith = (party: number, dealing: ScriptedNode["dealing"]): void => {
    const node = nodes[party - 1];
    if (node !== undefined) node.dealing = dealing;
  };
  /** Like `run`, but the time for enrolment ends as soon as four nodes have accepted and `isDue` agrees. */
  async function runUntilLate(
    more: Partial<KeygenContext> = {},
    keyId = randomBytes(16).toString("hex"),
    options: Partial<GenerateKeyOptions> = {},
    isDue: (dealing: DealingRecord) => boolean = () => true,
  ): Promise<KeyRecord> {
    const late = new AbortController();
    const timeout = AbortSignal.timeout.bind(AbortSignal);
    replace.value(AbortSignal, "timeout", (ms) =>
      ms === enrollmentMs ? late.signal : timeout(ms),
    );
    progress = [];
    const ending = eventually("four acceptances", () => {
      const dealing = bus.keys.record(keyId)?.dealing;
      return dealing?.accepted.size === 4 && isDue(dealing);
    }).then(() => late.abort());
    const [record] = await Promise.all([run(more, keyId, options), ending]).finally(() =>
      replace.restore(),
    );
    return record;
  }

  it("creates an active key of which every node has a share", async () => {
    progress = [];
    const record = await run();
    expect(record.state).to.equal("active");
    expect(record.dealing.holders).to.deep.equal([1, 2, 3, 4, 5]);
    expect(progress.at(-1)).to.deep.equal({ step: "active" });
  });

  it("creates no key if the requested backup cannot be made, and leaves no backup file of a failed key", async () => {
    const custodians = await Promise.all(
      ["anna", "bert"].map((name, i) => custodianOf(name, Buffer.alloc(32, i + 1))),
    );
    const directory = join(cluster.dir, "backups");
    const dealer = { ...preparedDealer, backUp: () => Promise.resolve(Buffer.from("a backup")) };
    const attempt = async (start: typeof run, backup: BackupWish): Promise<string> => {
      const keyId = randomBytes(16).toString("hex");
      await failure(start({ dealer }, keyId, { backup }), "ERR_KEY_ABANDONED");
      // It was on record before there was a file.
      const record = bus.keys.record(keyId);
      expect(record?.state).to.equal("abandoned");
      expect(record?.backups).to.have.length(1);
      return keyId;
    };
    await attempt(run, { custodians, directory });
    mkdirSync(directory);
    dealWith(4, "silent");
    await attempt(runUntilLate, { custodians, directory });
    expect(readdirSync(directory)).to.deep.equal([]);
    dealWith(4, "accept");
    const record = await run({ dealer }, undefined, {
      backup: { custodians, directory },
    });
    expect(readdirSync(directory)).to.deep.equal([`${record.keyId}-0.backup`]);
  });

  it("keeps the key and its backup if the activation is stored but not acknowledged", async () => {
    const custodians = await Promise.all(
      ["anna", "bert"].map((name, i) => custodianOf(name, Buffer.alloc(32, i + 1))),
    );
    const directory = join(cluster.dir, "unacknowledged");
    mkdirSync(directory);
    const dealer = { ...preparedDealer, backUp: () => Promise.resolve(Buffer.from("a backup")) };
    const publish = bus.publisher.publish.bind(bus.publisher);
    const published: string[] = [];
    replace.value(bus.publisher, "publish", async (message, limits) => {
      const stored = await publish(message, limits);
      const [, type] =
        /"type":"(activated|abandoned)"/.exec(Buffer.from(message.payload).toString()) ?? [];
      if (type !== undefined) published.push(type);
      if (type === "activated") throw new HsmError("ERR_BROKER_UNREACHABLE", "no acknowledgement");
      return stored;
    });
    const record = await run({ dealer }, undefined, { backup: { custodians, directory } });
    expect(record.state).to.equal("active");
    expect(published).to.deep.equal(["activated"]);
    expect(readdirSync(directory)).to.deep.equal([`${record.keyId}-0.backup`]);
  });

  it("does not wait for a retired node's erasure receipt, and reports the receipt as missing", async () => {
    const record = await run();
    dealWith(5, "silent");
    const later = { ...bus, cluster: await retire(cluster, "n5") };
    const { pending } = await destroyKey(later, record, { waitMs: 3_600_000 });
    expect(pending).to.deep.equal(["n5"]);
  });

  it("abandons the new key if a required node is silent, and names that node", async () => {
    dealWith(4, "silent");
    const keyId = randomBytes(16).toString("hex");
    const error = await failure(runUntilLate({}, keyId), "ERR_KEY_ABANDONED");
    expect(error.message).to.include("n4 did not accept a share within 50 s");
    expect(bus.keys.record(keyId)?.state).to.equal("abandoned");
    await eventually(
      "the receipts",
      () => bus.keys.record(keyId)?.dealing.erased.size === 4 || undefined,
    );
  });

  it("continues without a silent node if the other nodes reach the required minimum", async () => {
    dealWith(4, "silent");
    expect((await runUntilLate({ minimum: 3 })).dealing.holders).to.deep.equal([1, 2, 3, 5]);
  });

  it("waits even for a node that is down, rather than accept fewer holders than the minimum", async () => {
    dealWith(4, "silent");
    replace.value(bus.health, "isGone", (node) => node === "n4");
    // A client that did not wait would reach the test signature without another event.
    const isDue = (): boolean => progress.some((one) => one.step === "accepted" && one.done === 4);
    let steps: string[] = [];
    const record = await runUntilLate({ fewest: 3 }, undefined, {}, () => {
      steps = progress.map(({ step }) => step);
      return isDue();
    });
    expect(record.dealing.holders).to.deep.equal([1, 2, 3, 5]);
    expect(steps).to.not.include("test");
  });

  it("abandons an imported RSA key that one node ignores and names that node, unless the other nodes reach the minimum", async () => {
    dealWith(4, "silent");
    const whole = privateKeyBytes({ ...ordinaryPrimes(1024), publicExponent: 65537n });
    const foreign = shoupIntegers.deal(whole, 5, 3);
    const dealer: KeygenContext["dealer"] = {
      ...noBackup,
      deal: () => Promise.resolve(foreign.record),
      seal: (to) => encryptShare(to, foreign.secretOf(to.party)),
    };
    const error = await failure(runUntilLate({ dealer }), "ERR_KEY_ABANDONED");
    expect(error.message).to.match(/n4 did not accept .*; start them, or set minimumAccepted/);
    const record = await runUntilLate({ minimum: 4, dealer });
    expect(record.dealing.holders).to.deep.equal([1, 2, 3, 5]);
  });

  it("does not wait for a node that is gone", async () => {
    dealWith(4, "silent");
    bus.health.isGone = (node) => node === "n4";
    try {
      const record = await run({ minimum: 4, enrollmentMs: 3_600_000 });
      expect(record.dealing.holders).to.deep.equal([1, 2, 3, 5]);
      expect(bus.keys.info(record).lacking).to.deep.equal(["n4"]);
    } finally {
      // Behind it is the class's own.
      Reflect.deleteProperty(bus.health, "isGone");
    }
  });

  it("tolerates one absent node if the new key could still sign after losing another node", () => {
    const least = [
      [5, 3, 4],
      [7, 4, 6],
      [3, 2, 3],
      [5, 5, 5],
      [5, 4, 5],
    ] as const;
    for (const [parties, threshold, minimum] of least) {
      expect(defaultMinimum(parties, threshold)).to.equal(minimum, `${threshold} of ${parties}`);
    }
  });

  it("abandons the new key if a node rejects it, and reports the node's reason", async () => {
    dealWith(2, "reject");
    const error = await failure(run(), "ERR_KEY_ABANDONED");
    expect(error.message).to.include("nodes rejected their shares (n2: no room)");
  });

  it("does not crash if a node announces an unusable recipient key", async () => {
    dealWith(1, "useless-key");
    const sealsToAll = (): boolean =>
      progress.some((one) => one.step === "ready" && one.done === 5);
    const record = await runUntilLate({ minimum: 4 }, undefined, {}, sealsToAll);
    expect(record.dealing.holders).to.deep.equal([2, 3, 4, 5]);
  });

  it("encrypts a share to every node, even if one node announces another node's recipient key", async () => {
    const made = await run();
    const [one, other] = [made.dealing.ready.get(1), made.dealing.ready.get(2)];
    if (one === undefined || other === undefined) throw new Error("who accepted was ready");
    const copy = Object.assign(new ReadyEvent(), one, { sealingKey: other.sealingKey });
    const ready = new Map([copy, other].map((event) => [event.party, event]));
    const dealing = { ...made.dealing, accepted: new Set<number>(), ready };
    const record = { ...made, state: "proposed", dealing } as const;
    const sealedTo: number[] = [];
    const dealer: Pick<Dealer, "seal" | "backUp"> = {
      ...noBackup,
      seal(to, signal) {
        sealedTo.push(to.party);
        return preparedDealer.seal(to, signal);
      },
    };
    await sharesFromDealer(bus, dealer, { enrollmentMs }, never).distribute(record);
    expect(sealedTo).to.deep.equal([1, 2]);
  });

  it("does not loop if a node that has accepted announces readiness again", async () => {
    dealWith(1, "repeat-ready");
    dealWith(5, "silent");
    let firstKey: string | undefined;
    const seal: Dealer["seal"] = (to, signal) => {
      if (to.party === 1) firstKey ??= to.sealingKey;
      return preparedDealer.seal(to, signal);
    };
    const isReadyAgain = ({ ready }: DealingRecord): boolean =>
      ready.get(1)?.sealingKey !== firstKey;
    const more = { minimum: 4, dealer: { ...preparedDealer, seal } };
    const record = await runUntilLate(more, undefined, {}, isReadyAgain);
    expect(record.dealing.holders).to.deep.equal([1, 2, 3, 4]);
  });

  it("abandons the key when the dealing process is killed", async () => {
    const dealer = new Dealer(1024);
    dealWith(3, "silent");
    const seal: Dealer["seal"] = (dealing, signal) => {
      const sealed = dealer.seal(dealing, signal);
      dealer.end();
      return sealed;
    };
    const deal: Dealer["deal"] = (...args) => dealer.deal(...args);
    const keyId = randomBytes(16).toString("hex");
    const error = await failure(
      run({ dealer: { ...noBackup, deal, seal } }, keyId),
      "ERR_KEY_ABANDONED",
    );
    expect(error.message).to.include("the dealer process exited unexpectedly");
    expect(bus.keys.record(keyId)?.state).to.equal("abandoned");
  }).timeout(120_000);

  describe("through the public API", () => {
    let client: HsmClient;
    beforeEach(async () => {
      client = await connect({ configFile: await cluster.clientConfig("alice") });
    });
    afterEach(() => client.close());

    it("refuses key parameters that no node would accept, before it searches for primes", async () => {
      const good = { token: "zones", label: "test" };
      const wrong = [
        { ...good, id: new Uint8Array() },
        { ...good, id: new Uint8Array(256) },
        { ...good, label: "x".repeat(256) },
        { ...good, policy: { maxInputs: 65 } },
        { ...good, policy: { encodings: [] } },
        { ...good, policy: { hashes: ["md5" as "sha1"] } },
        { ...good, algorithm: "ed25519" as const, policy: { encodings: ["pkcs1v15" as const] } },
        { ...good, algorithm: "p256" as const, policy: { encodings: ["eddsa" as const] } },
      ];
      for (const options of wrong) {
        await failure(client.generateKey(options), "ERR_INVALID_ARGUMENT");
      }
      for (const odd of [
        { modulusBits: 1000 },
        { algorithm: "p256", modulusBits: 2048 },
      ] as const) {
        const made = client.generateKey({ ...good, ...odd });
        await failure(made, "ERR_UNSUPPORTED_MECHANISM");
      }
      await failure(client.generateKey({ ...good, token: "other" }), "ERR_UNKNOWN_KEY");
      const strict = await connect({
        configFile: await cluster.clientConfig("bob", "threshold = 2"),
      });
      const error = await failure(strict.generateKey(good), "ERR_INVALID_CONFIG");
      expect(error.message).to.include("client.toml gives threshold 2 and minimumAccepted 4");
      await strict.close();
    });

    it("returns the same key for a repeated operation id, and destroys that key with the nodes' erasure receipts", async () => {
      const operationId = randomBytes(16);
      const wish = { token: "zones", label: "again", modulusBits: 1024, operationId };
      const [one, two] = await Promise.all([
        client.generateKey(wish),
        client.generateKey({ ...wish, timeoutMs: 60_000.5 }),
      ]);
      expect(two.keyId).to.equal(one.keyId);
      expect((await client.generateKey(wish)).keyId).to.equal(one.keyId);
      const result = await client.destroyKey(one.keyId);
      expect(result).to.deep.equal({
        keyId: one.keyId,
        threshold: 3,
        mayBeStolen: 2,
        erased: ["n1", "n2", "n3", "n4", "n5"],
        pending: [],
        scheduled: [],
        lost: [],
        isRevivable: false,
        beyondRecovery: true,
      });
      expect((await client.keys("zones")).map(({ keyId }) => keyId)).to.not.include(one.keyId);
      await failure(client.destroyKey("0".repeat(32)), "ERR_UNKNOWN_KEY");
    }).timeout(60_000);

    it("leaves no dealing process behind", async () => {
      // Those of other tests may still be about to end.
      const before = dealersOf(process.pid);
      const own = (): number[] => dealersOf(process.pid).filter((pid) => !before.includes(pid));
      replace.value(process, "env", { ...process.env, THSM_TEST_PRIMES: "never" });
      client.prepareKey(4096);
      const making = client.generateKey({ token: "zones", label: "never", modulusBits: 3072 });
      // If the generation fails first, its error explains the missing child.
      await Promise.race([
        making,
        eventually("the children", () => own().length >= 2 || undefined),
      ]);
      await client.close();
      await failure(making, "ERR_ABORTED");
      await eventually("their end", () => own().length === 0 || undefined);
    });
  });

  it("fails only the call if no descriptor is left for a dealing process", async () => {
    const file = new URL("../../src/client/dealer/dealing-process.js", import.meta.url);
    const program = `import { openSync } from "node:fs";
      import { DealingProcess } from "${file.href}";
      const out = process.stdout;
      try { for (;;) openSync("/dev/null"); } catch {}
      for (const keyFile of [undefined, new Uint8Array(1)])
        await new DealingProcess(keyFile).deal(3, 2, new AbortController().signal).catch(({ code }) => out.write(code + " "));`;
    const script = 'ulimit -n 64; exec "$0" --input-type=module -e "$1"';
    const { text } = await succeed("sh", ["-c", script, process.execPath, program]);
    expect(text).to.equal("ERR_KEY_ABANDONED ERR_KEY_ABANDONED ");
  });

  it("ends the dealing process when its parent is killed", async () => {
    const dealer = fileURLToPath(new URL("../../src/client/dealer/dealer.js", import.meta.url));
    // The child handles messages in order: it searches by the time that it refuses to seal.
    const program = `import { Dealer } from ${JSON.stringify(dealer)};
      await new Dealer(4096).seal({}, new AbortController().signal).catch(() => console.log("searching"));`;
    const parent = spawn(process.execPath, ["--input-type=module", "-e", program], {
      env: { ...process.env, THSM_TEST_PRIMES: "search" },
      stdio: ["ignore", "pipe", "ignore"],
    });
    await once(parent.stdout, "data");
    const children = dealersOf(parent.pid ?? 0);
    parent.kill("SIGKILL");
    expect(children).to.have.lengthOf(1);
    // An orphan stays a zombie until init reaps it, and a zombie has no command line.
    const commandLine = (): Promise<string> =>
      readFile(`/proc/${children[0]}/cmdline`, "utf8").catch(() => "");
    await eventually("the child's end", async () => (await commandLine()) === "");
  });
});
