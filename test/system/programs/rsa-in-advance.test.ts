/** @module docs/keys/rsa-in-advance.md, followed on the name server c1 and the ceremony host c2, which is the only dealer. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { connect, type HsmClient, type RsaNumbers } from "../../../src/client/index.js";
import { readKeyState, stateFileOf } from "../../../src/keys/custodians/key-state.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import type { BatchKey } from "../../../src/admin/key/pregenerate.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { createCustodians } from "../../support/custodians.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { need, needs, slow } from "../../support/needs.js";
import { startServing } from "../../support/new-nodes.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { reservePort } from "../../support/ports.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { TestBed } from "../../support/test-bed.js";
import { Guide, type Running } from "./guide.js";
import { Machine } from "./machine.js";

const { stdout: usage } = spawnSync(findProgram("keymgr") ?? "keymgr", ["--help"]);
const forLater = need(String(usage).includes("for-later"), "Knot 3.4.8");
const hasTrashBin = String(usage).includes("trash-discard");
const small = "--bits 1024 --zsks 2";

/** The future values of a timer in the output of `keymgr list`. */
function daysUntil(timer: string, list: string): string {
  return [...list.matchAll(new RegExp(` ${timer}=(\\d+)`, "g"))]
    .map(([, time]) => Math.round((Number(time) - Date.now() / 1000) / 86_400))
    .filter((days) => days > 0)
    .toSorted((a, b) => a - b)
    .join();
}

describe("the dealing of a name server's RSA keys in advance, with thsm key pregenerate,", function () {
  this.timeout(300_000);
  let scratch: TestBed, cluster: TestCluster, client: HsmClient;
  let host: Machine, knotGuide: Guide, knot: Running | undefined;

  const at = (...names: string[]): string => join(cluster.dir, ...names);
  const pregenerate = (words: string): string[] =>
    `--config ${at("client2/client.toml")} key pregenerate ${small} ${words}`.split(" ");
  const onHost = async (command: string): Promise<string> =>
    (await host.succeed("sh", ["-ec", command])).stdout.toString();
  const listKeys = (): Promise<string> => onHost("keymgr example.com list");

  before(async () => {
    scratch = new TestBed();
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      custodians: await createCustodians(scratch, ["ann", "bob"]),
      prepare: async (one) => writeSecondConfig(one, await addSecondClient(one, "dns")),
    });
    client = await cluster.client();
    await client.generateKey({ token: "dns", label: "a.test:held:zsk2", modulusBits: 1024 });
    const change = ["cluster", "change", "--dir", cluster.dir, "--wait", "0", "--dealers", "c2"];
    const { code } = await cluster.thsmJson<{ code: string }>(...change);
    for (const node of ["n1", "n2"]) {
      const approve = ["node", "approve", "--config", at("nodes", node, "node.toml")];
      await until("the proposal", async () =>
        (await cluster.thsm(...approve)).text.includes("DEALERS"),
      );
      await cluster.thsmJson(...approve, "--code", code, "--confirm");
    }
    await until("the dealers", async () =>
      /^dealers: c2$/m.test((await cluster.thsm("status")).text),
    );
    await mkdir(cluster.path("bin"));
    const script = `#!/bin/sh\nexec '${process.execPath}' '${thsmProgram}' "$@"\n`;
    await writeFile(cluster.path("bin/thsm"), script, { mode: 0o755 });
  });
  after(async () => {
    await client?.close();
    await Promise.all([cluster?.close(), scratch?.close()]);
  });

  it("resumes a run that was killed, and leaves destroyed keys out of the import script for Knot", async () => {
    const words = pregenerate("a.test --batch killed");
    const ofBatch = async () =>
      (await client.keys("dns")).filter(({ label }) => label.includes("killed"));
    const child = cluster.adopt(
      spawn(process.execPath, [thsmProgram, ...words], { env: cluster.env }),
    );
    const ended = once(child, "exit");
    await until("the first key", async () => (await ofBatch()).length > 0);
    child.kill("SIGKILL");
    await ended;
    const repeat = () => cluster.thsmJson<{ keys: BatchKey[]; script: string }>(...words);
    const { keys } = await repeat();
    expect(keys[0]).to.include({ label: "a.test:killed:ksk1", state: "existing" });
    const backups = (await readdir(at("client2/backup"))).join();
    for (const { keyId } of keys) expect(backups).to.include(keyId);

    await client.destroyKey(keys[0]!.keyId);
    const again = await repeat();
    expect(again.keys.map(({ state }) => state)).to.deep.equal(["deleted", "existing", "existing"]);
    expect(again.script).to.include(keys[1]!.id).and.not.include(keys[0]!.id);
    expect((await ofBatch()).map(({ policy }) => policy.clients)).to.deep.equal([["c1"], ["c1"]]);
    expect((await cluster.thsm(...words, "--bits", "2048")).text).to.include("ERR_CONFLICT");
  });

  it("lets a pregenerated key, and an older key, be refreshed while the ceremony host is off", async () => {
    await cluster.thsmJson(...pregenerate("a.test --batch off --zsks 0"));
    await cluster.thsmJson("key", "refresh", "a.test:off:ksk1", "a.test:held:zsk2");
  });

  it("leaves the state of the ceremony host's keys on the name server too", async () => {
    const { keys } = await cluster.thsmJson<{ keys: BatchKey[] }>(
      ...pregenerate("a.test --batch state --zsks 0"),
    );
    const path = stateFileOf(at("client/backup"), keys[0]!.keyId);
    await until("the state file", () => existsSync(path));
    expect(await readKeyState(path)).to.include({ label: "a.test:state:ksk1", threshold: 2 });
  });

  it("records nothing of a key that it deals again", async () => {
    const dealer = await connect({ configFile: at("client2/client.toml") });
    try {
      const offered: Uint8Array[] = [];
      const acceptsPublicKey = ({ modulus }: RsaNumbers): boolean => offered.push(modulus) > 1;
      const key = await dealer.generateKey({
        token: "dns",
        label: "again",
        modulusBits: 1024,
        acceptsPublicKey,
      });
      expect(offered.map((one) => Buffer.from(one).equals(key.modulus))).to.deep.equal([
        false,
        true,
      ]);
      const all = [...(await dealer.keyCatalog()).summaries()];
      expect(all.filter(({ label }) => label === "again")).to.have.lengthOf(1);
    } finally {
      await dealer.close();
    }
  });

  it("makes no key without a spare share unless asked to, and names the absent node", async () => {
    const hasty = at("client2/hasty.toml");
    await writeFile(
      hasty,
      `enrollmentMs = 10000\n${await readFile(at("client2/client.toml"), "utf8")}`,
    );
    const words = pregenerate("a.test --batch spare --zsks 0").with(1, hasty);
    await cluster.kill("n3");
    try {
      const refused = await cluster.thsm(...words);
      expect(refused.code, refused.text).to.equal(2);
      expect(refused.text).to.include("n3 did not accept").and.include("--allow-no-spare");
      // The second run finds the key of the first.
      for (const flags of [["--allow-no-spare"], []]) {
        const { code, text } = await cluster.thsm(...words, ...flags);
        expect(code, text).to.equal(0);
        expect(text).to.match(
          /^warning: key a.test:spare:ksk1 has no share on n3, so it has no spare/m,
        );
      }
    } finally {
      await startServing(cluster, "n3");
    }
  });

  it("prints no import script for Knot if the name server has held the whole key, or if the flags are invalid", async () => {
    for (const [flags, reason] of Object.entries({
      "--batch held": "client c1 has held it",
      "--batch x --overlap 1d": "need --manual",
      "--batch x --manual --overlap 0": "must not be 0",
      "--batch x --token web": "shares no token web",
    })) {
      const { text, stdout } = await cluster.thsm(...pregenerate(`a.test ${flags}`));
      expect(text).to.include(reason);
      expect(stdout).to.have.length(0);
    }
  });

  needs(slow).it("schedules no ZSK within the period of an imported SKR", async () => {
    await setUpHost("offline", "offline-ksk=on", "zone-max-ttl=1s");
    const oneZsk = { "--manual": "--manual --ksks 0 --zsks 1" };
    await supply("Schedule the rollovers", "signed", oneZsk);
    await onHost(`cd /var/lib/knot; mkdir ksk
      sed '/keystore: hsm/d; s,/var/lib/knot,&/ksk,' /etc/knot/thsm.conf >ksk.conf
      keymgr -c ksk.conf example.com generate ksk=yes
      keymgr example.com generate-ksr +0 +120d >ksr
      keymgr -c ksk.conf example.com sign-ksr ksr >skr
      keymgr example.com import-skr skr`);
    await supply("Schedule the rollovers", "unsigned", oneZsk);
    expect(daysUntil("publish", await listKeys())).to.equal("120");
    // Without that key, the script must not prolong its predecessor, which a signed key set may lack.
    const next = (await listKeys()).split("\n").find((line) => daysUntil("publish", line) !== "");
    await onHost(`keymgr example.com delete ${next!.split(" ")[0]}`);
    const refusal = await supply("Schedule the rollovers", "later", oneZsk).catch(String);
    expect(refusal).to.include("retires without a successor");
    expect(daysUntil("retire", await listKeys())).to.equal("123");
  });

  describe("with a manual key policy in Knot", () => {
    const step = procedure();
    const fast = { "--lifetime 30d --overlap 3d": "--lifetime 1s --overlap 1s --zsks 1" };
    before(() => setUpHost("manual"));
    after(() => knot?.stop());

    step("lets Knot sign and roll an RSA zone, although its client may not deal", async () => {
      await failure(
        () => client.generateKey({ token: "dns", label: "own" }),
        "ERR_REFUSED_BY_POLICY",
      );
      await supply("Schedule the rollovers", "first", fast);
      await startKnot();
      const first = await validatedSigners("SOA");
      await supply("Schedule the rollovers", "second", fast);
      await awaitRollover(first);
    });

    step(
      "causes a warning until Knot has imported the next batch of keys, whose import script can safely run twice",
      async () => {
        expect(await supplyWarning()).to.match(/example\.com on .* stays in use/);
        await supply("Schedule the rollovers", "third", { "--manual": "--manual --ksks 0" });
        const list = await listKeys();
        await page().follow("Import the keys");
        expect(await listKeys()).to.equal(list);
        expect(await supplyWarning()).to.equal(undefined);
        const days = ["publish", "active", "retire", "remove"].map((name) => daysUntil(name, list));
        expect(days).to.deep.equal(["30,63", "33,66", "33,66", "36,69"]);
      },
    );

    step(
      "repairs the rollover schedule after the unused pregenerated keys were deleted",
      async () => {
        for (const line of (await listKeys()).split("\n"))
          if (daysUntil("publish", line) !== "")
            await onHost(`keymgr example.com delete ${line.split(" ")[0]}`);
        await supply("Schedule the rollovers", "fourth", {
          "--lifetime 30d": "--lifetime 90d --ksks 0 --zsks 1",
        });
        const list = await listKeys();
        expect(["active", "retire"].map((name) => daysUntil(name, list))).to.deep.equal([
          "93",
          "93",
        ]);
      },
    );

    step("supports a manual KSK rollover, and the deletion of the old keys", async () => {
      const list = await listKeys();
      const [, OLD = ""] = /^(\w+) .* KSK .* active=/m.exec(list) ?? [];
      const [, NEW = "", tag] = /^(\w+) +(\d+) KSK \S+$/m.exec(list) ?? [];
      expect(await page({ NEW }).follow("Start a KSK rollover")).to.include(` DS ${tag} 8 2 `);
      expect(await validatedSigners("DNSKEY")).to.have.length(2);
      await page({ OLD }).follow("Finish a KSK rollover");
      // keymgr deletes a key only after the second of its removal.
      await delay(1000);
      await page().follow("Delete old keys");
      if (hasTrashBin) {
        expect((await client.keys("dns")).map(({ label }) => label).join()).to.include(":first:");
        await onHost(`for id in $(keymgr example.com trash-list | cut -d ' ' -f 1); do
          keymgr example.com trash-discard $id; done`);
      }
      expect(await validatedSigners("DNSKEY")).to.deep.equal([tag]);
      await until("the first batch is destroyed", async () =>
        (await client.keys("dns")).every(({ label }) => !label.includes(":first:")),
      );
    });
  });

  needs(forLater).describe("with keys that Knot imports as for-later", () => {
    const step = procedure();
    const roll = "knotc zone-key-rollover example.com zsk";
    before(async () => {
      await setUpHost("automatic");
      // Unlike the service, this lets Knot delete a key without a day's delay.
      await onHost("sed -i '/manual: on/d' /etc/knot/thsm.conf");
    });
    after(() => knot?.stop());

    step(
      "lets Knot take a zone's first keys and the next ZSK from the pregenerated keys",
      async () => {
        await supply("Deal the keys", "one");
        await startKnot();
        const first = await validatedSigners("SOA");
        await page().follow("Import the keys");
        expect((await listKeys()).match(/for-later/g)).to.have.length(1);
        await onHost(roll);
        await awaitRollover(first);
      },
    );

    step(
      "warns when the keys run out, after which Knot's rollover fails until the next batch is imported",
      async () => {
        const last = await validatedSigners("SOA");
        expect(await supplyWarning()).to.include("stops signing");
        await onHost(roll);
        await until("the failure", () => /zone event .* failed/.test(knot!.said));
        await supply("Deal the keys", "two");
        await onHost("knotc -b zone-sign");
        expect(await supplyWarning()).to.equal(undefined);
        await onHost(roll);
        await awaitRollover(last);
      },
    );
  });

  async function setUpHost(name: string, ...settings: string[]): Promise<void> {
    const env = { ...cluster.env, PATH: `${cluster.path("bin")}:${process.env["PATH"]}` };
    host = await Machine.start(cluster.path(name), env, (child) => cluster.adopt(child));
    await onHost(`mkdir -p /run/knot /var/lib/knot; mount -t tmpfs tmpfs /var/lib/knot
      mount -t tmpfs tmpfs /etc/knot; printf 'server:\n  rundir: /run/knot\n' >/etc/knot/knot.conf
      cp -aT ${at("client")} /etc/thsm`);
    const policy =
      "algorithm=rsasha256 ksk-size=1024 zsk-size=1024 propagation-delay=1s dnskey-ttl=1s comment= delete-delay=";
    const flags = [...policy.split(" "), ...settings].map((one) => `--policy ${one}`);
    knotGuide = new Guide("knot", cluster, host, {
      "203.0.113.1": `127.0.0.1@${await reservePort()} ${flags.join(" ")}`,
      " 1h": " 1s",
    });
    await knotGuide.follow("Configure");
    await knotGuide.follow("Create a zone");
  }

  function page(changes: Record<string, string> = {}): Guide {
    const asDealer = { "thsm key pregenerate": `thsm ${pregenerate("").join(" ")}` };
    return new Guide("rsa-in-advance", cluster, host, { ...asDealer, ...changes });
  }

  async function supply(section: string, batch: string, changes = {}): Promise<void> {
    await page({ "2027": batch, ...changes }).follow(section);
    await page().follow("Import the keys");
  }

  async function startKnot(): Promise<void> {
    const server = (knot = await knotGuide.start("Start"));
    await until("Knot takes commands", () => server.said.includes("control, binding"));
    // Knot 3.5 takes commands before it loads its zones.
    await until("Knot has loaded the zone", () => server.said.includes("] loaded, serial"));
  }

  /** The key tags that sign this type, after two validators have accepted the zone. */
  async function validatedSigners(type: string): Promise<string[]> {
    expect(await knotGuide.follow("Verify the signed zone")).to.include("Zone fully signed");
    const zone = await onHost("cat /var/lib/knot/out/example.com.zone");
    const rrsig = new RegExp(`RRSIG\\s+${type} 8(?: \\d+){4} (\\d+)`, "g");
    return Array.from(zone.matchAll(rrsig), ([, tag]) => tag!);
  }

  async function awaitRollover([old]: readonly string[]): Promise<void> {
    await until("the old ZSK has left the zone", async () => {
      const apex = await onHost("knotc zone-read example.com @");
      return apex.match(/ DNSKEY 256 /g)?.length === 1 && !apex.includes(` ${old} example.com.`);
    });
    expect(await validatedSigners("SOA"))
      .to.have.length(1)
      .and.not.include(old);
  }

  async function supplyWarning(): Promise<string | undefined> {
    const { stdout } = await host.run("thsm", [
      "--json",
      "status",
      "--as",
      "/etc/thsm/client.toml",
    ]);
    const { deadlines = [], findings } = JSON.parse(stdout.toString()) as ClusterStatus;
    expect(deadlines.map(({ kind }) => kind)).to.include("keys");
    return findings.find(({ code }) => code === "keys-run-out")?.text;
  }
});
