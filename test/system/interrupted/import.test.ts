/** @module Kills `thsm knot import` and repeats it, and lets imports of one key race. No daemon completes their files. */
import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { mkdir, readdir, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { findProgram } from "../../../src/base/process/find-program.js";
import { readClientConfig, type HsmClient } from "../../../src/client/index.js";
import { servedBackupsOf } from "../../../src/client/config.js";
import { KeyTable } from "../../../src/keys/key-table.js";
import { Publisher } from "../../../src/streams/access/publish.js";
import { createCustodians } from "../../support/custodians.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { auditAndClose } from "../../support/final-audit.js";
import { chooseInstants, interrupt, type Interrupted } from "../../support/interrupt.js";
import { installed, needs } from "../../support/needs.js";
import { replacements } from "../../support/replace.js";
import { succeed } from "../../support/run.js";
import { TestBed } from "../../support/test-bed.js";
import { until } from "../../support/until.js";
import { verdictsOn } from "./verdicts.js";

describe("an import that is killed, or that has a rival", function () {
  this.timeout(900_000);
  let scratch: TestBed, cluster: TestCluster, backups: string;
  const replace = replacements();

  before(async () => {
    scratch = new TestBed();
    const custodians = await createCustodians(scratch, ["anna", "bert"]);
    cluster = await TestCluster.start({ parties: 3, threshold: 2, custodians, daemon: false });
    backups = servedBackupsOf(await readClientConfig(cluster.env["THSM_CONFIG"]!));
    await mkdir(backups, { recursive: true });
    // The first login creates files of its own.
    await (await cluster.client()).close();
  });
  after("leaves a clean history", () => auditAndClose(cluster).finally(() => scratch.close()));

  async function newKeyFile(name: string): Promise<string> {
    const { privateKey } = generateKeyPairSync("ed25519");
    await writeFile(cluster.path(name), privateKey.export({ type: "pkcs8", format: "pem" }));
    return cluster.path(name);
  }

  const labelled = async (client: HsmClient, label: string): Promise<string[]> => {
    const catalog = await client.keyCatalog();
    await catalog.catchUp();
    return [...catalog.summaries()].flatMap((one) => (one.label === label ? one.state : []));
  };

  needs(installed("knotd")).it("finishes thsm knot import when it is repeated", async () => {
    const path = (name: string): string => cluster.path("knot", name);
    const keymgr = async (...words: string[]): Promise<string> =>
      (await succeed(findProgram("keymgr")!, ["-c", path("conf"), "a.test", ...words])).text.trim();
    await mkdir(path(""));
    await writeFile(path("a.test.zone"), "@ 60 SOA ns.invalid. host.invalid. 1 1h 1h 1w 60\n");
    await writeFile(
      path("conf"),
      `server:\n  rundir: ${path("")}\ndatabase:\n  storage: ${path("")}
zone:\n  - domain: a.test\n    storage: ${path("")}\n`,
    );
    cluster.adopt(spawn(findProgram("knotd")!, ["-c", path("conf")], { stdio: "ignore" }));
    await until("Knot has loaded the zone", async () => {
      const { text } = await cluster.run(findProgram("knotc")!, "-c", path("conf"), "zone-status");
      return text.includes("serial: 1");
    });
    const words = ["knot", "import", "--socket", path("knot.sock")];
    const listing = async (): Promise<string[]> => {
      const all = await readdir(join(cluster.dir, "client"), { recursive: true });
      // A snapshot is due after a number of events, and a released lock stays under a new number.
      return all.filter((name) => !/\.snapshot$|lock\.\d+$/.test(name));
    };

    /** Imports two new keys. With `at`, the command is killed there, and repeated. */
    async function take(at = Infinity): Promise<{ first: Interrupted; result: object }> {
      const ids = [await keymgr("generate", "ksk=yes"), await keymgr("generate")];
      const before = await listing();
      const first = await interrupt(words, at, { env: cluster.env });
      const last = at === Infinity ? first : await cluster.thsm(...words);
      expect(last.code, `killed at ${first.instants.at(-1)}: ${last.text}`).to.equal(0);
      const added = (await listing()).filter((name) => !before.includes(name));
      const client = await cluster.client();
      try {
        const own = (await client.keys("dns")).filter(({ id }) =>
          ids.includes(Buffer.from(id).toString("hex")),
        );
        const general = (name: string): string =>
          own
            .reduce((text, { keyId }) => text.replace(keyId, "KEY"), name)
            .replace(/\d{8}T\d+Z/, "TIME");
        const summaries = [...(await client.keyCatalog()).summaries()];
        const result = {
          keys: own.map(({ lacking, backup }) => [lacking, backup?.custodians]),
          proposed: summaries.filter(({ state }) => state === "proposed"),
          files: added.map(general).toSorted(),
          verdicts: await verdictsOn(cluster, join(cluster.dir, "client")),
        };
        return { first, result };
      } finally {
        await client.close();
        for (const id of ids) await keymgr("delete", id);
      }
    }

    const whole = await take();
    const always = [/^publish .*deal/i, /^rename .*\.backup$/, /^rename .*\.state$/];
    for (const at of chooseInstants("import", whole.first, 1, always)) {
      const { first, result } = await take(at);
      expect(result, `killed at ${at}, ${first.instants.at(-1)}`).to.deep.equal(whole.result);
    }
  });

  it("keeps the backup of an abandoned import while no other backup has its key", async () => {
    const file = await newKeyFile("kept.pem");
    const words = ["key", "import", "--label", "kept", file];
    const before = await readdir(backups);
    const added = async (): Promise<string[]> =>
      (await readdir(backups)).filter((one) => one.endsWith(".backup") && !before.includes(one));
    await interrupt(words, 1, { env: cluster.env, only: /^renamed .*\.backup$/ });
    const left = await added();
    expect(left).to.have.length(1);
    const client = await cluster.client();
    const { key } = await client.importKey({ token: "dns", label: "kept", file });
    const own = join(backups, `${key.keyId}-0.backup`);
    await rename(own, `${own}.away`);
    await client.close();
    expect(await added()).to.deep.equal(left);
    await rename(`${own}.away`, own);
    await (await cluster.client()).close();
    expect(await added()).to.deep.equal([`${key.keyId}-0.backup`]);
  });

  it("opens no other key's record", async () => {
    await cluster.thsmJson("key", "import", "--label", "earlier", await newKeyFile("earlier.pem"));
    const tables = new Set<KeyTable>();
    const get = Reflect.get(KeyTable.prototype, "get");
    replace.value(KeyTable.prototype, "get", function (this: KeyTable, keyId) {
      tables.add(this);
      return get.call(this, keyId);
    });
    const client = await cluster.client();
    try {
      (await client.keyCatalog()).get("");
      const rows = [...tables].flatMap((table) => [...table.keys]);
      // Every way to a record reads this field of its row first.
      let opened = 0;
      for (const row of rows) {
        const unpacked: unknown = Reflect.get(row, "unpacked");
        Object.defineProperty(row, "unpacked", { get: () => (opened++, unpacked), set: () => {} });
      }
      await client.importKey({ token: "dns", label: "later", file: await newKeyFile("later.pem") });
      expect(opened).to.equal(0);
      await client.keys("dns");
      expect(opened, "the control").to.be.above(0);
    } finally {
      await client.close();
    }
  });

  it("activates a key only once if two imports propose it at the same time", async () => {
    const options = { token: "dns", label: "raced", file: await newKeyFile("raced.pem") };
    const clients = [await cluster.client(), await cluster.client()] as const;
    // Neither proposal is stored until both imports have made their first check.
    const both = Promise.withResolvers<void>();
    let proposals = 0;
    const publish = Reflect.get(Publisher.prototype, "publish");
    replace.value(Publisher.prototype, "publish", async function (this: Publisher, ...all) {
      if (all[0].stream === "THSM_KEY" && ++proposals === 2) both.resolve();
      if (all[0].stream === "THSM_KEY") await both.promise;
      return await publish.apply(this, all);
    });
    try {
      const imports = clients.map((one) => one.importKey(options));
      const ended = await Promise.allSettled(imports);
      const lost = ended.findIndex(({ status }) => status === "rejected");
      expect(await labelled(clients[0], "raced")).to.deep.equal(["active", "abandoned"]);
      await failure(imports[lost]!, "ERR_CONFLICT");
    } finally {
      await Promise.all(clients.map((one) => one.close()));
    }
  });
});
