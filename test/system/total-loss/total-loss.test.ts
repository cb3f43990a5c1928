/**
 * @module docs/repair/everything-lost.md. Knot rolls its keys, a custodian is replaced, and then every machine is deleted.
 * Only the auditor's directory, the unsigned zones, their DNSKEY sets and two custodians are left.
 */
import { createPublicKey, verify } from "node:crypto";
import { existsSync } from "node:fs";
import { appendFile, cp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { approveAllAt } from "../../support/new-nodes.js";
import {
  answered,
  approve,
  asking,
  createCustodians,
  keyFlagsOf,
} from "../../support/custodians.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { archivesWithStateFiles } from "../../released/releases.js";
import { archivesWithBackups, unpackBackups } from "../../support/released-backups.js";
import { procedure } from "../../support/steps.js";
import { commandsOf, NameServer, page } from "./name-server.js";

const nodes = ["n1", "n2", "n3"];
const algorithms = { "rsa.example": "rsasha256", "p256.example": "ecdsap256sha256" };
const zones = Object.keys(algorithms) as (keyof typeof algorithms)[];
const unsigned = "$TTL 1\n@ SOA ns root 1 1h 15m 1w 1\n@ NS ns\nns A 192.0.2.1\n";
const rolling = [
  "propagation-delay: 1",
  "dnskey-ttl: 1",
  "zone-max-ttl: 1",
  "ksk-submission: parent",
];

describe("the recovery from backups after every machine is lost:", function () {
  this.timeout(600_000);
  /** What survives. */
  const kept = new TestCluster();
  const [old, fresh] = [new Machines(), new Machines()];
  const survivors = ["bert", "dora"].map((name) => keyFlagsOf(kept, name));
  const ds: Record<string, { former: string; present: string }> = {};
  let custodians: string[];
  let knot: NameServer;
  /** A copy of the old name server. */
  let survivor: NameServer;
  let isOldDeleted = false;

  after(async () => {
    if (!isOldDeleted) await old.root.close();
    await fresh.root.close();
    await kept.close();
  });

  async function install(machines: Machines, files: string[]): Promise<void> {
    await machines.create(["s1", ...nodes], ["--custodians", ...files]);
    const hosts = ["s1", ...nodes, "client", "aud"];
    await machines.joinAll(hosts);
    await Promise.all(hosts.map((name) => machines.start(name)));
  }

  async function knotOn(machines: Machines, policy: readonly string[]): Promise<NameServer> {
    const server = await NameServer.create(machines.root, "knot");
    const { module } = machines.root;
    const lines = [
      `server:\n  rundir: /run/knot\n  listen: 0.0.0.0@53\n  background-workers: 1`,
      "database:\n  storage: /var/lib/knot\nsubmission:\n  - id: parent\n    timeout: 1",
      `keystore:\n  - id: hsm\n    backend: pkcs11\n    config: "pkcs11:token=dns;pin-source=${machines.at("pin")} ${module}"`,
      "policy:",
      ...zones.flatMap((zone) => [
        `  - id: ${zone}\n    keystore: hsm\n    algorithm: ${algorithms[zone]}`,
        ...[...policy, ...(zone === "rsa.example" ? ["ksk-size: 1024", "zsk-size: 1024"] : [])].map(
          (line) => `    ${line}`,
        ),
      ]),
      "zone:",
      ...zones.map(
        (zone) =>
          `  - domain: ${zone}\n    storage: /var/lib/knot\n    dnssec-signing: on\n    dnssec-policy: ${zone}`,
      ),
    ];
    await server.ok(`cat >/etc/knot/knot.conf <<END\n${lines.join("\n")}\nEND`);
    for (const zone of zones) await writeFile(server.at("lib", `${zone}.zone`), unsigned);
    return server;
  }

  async function recoveryDirectory(server: NameServer, wanted: readonly string[]): Promise<void> {
    await cp(kept.path("thsm-backup"), server.at("thsm-backup"), { recursive: true });
    for (const zone of wanted) {
      await appendFile(server.at("dnskeys.txt"), await readFile(kept.path(zone)));
      await writeFile(server.at(`${zone}.zone`), unsigned);
    }
  }

  async function expectValid(server: NameServer, zone: string): Promise<void> {
    expect(await server.validates(ds[zone]!.present), zone).to.equal(true);
    expect(await server.validates(ds[zone]!.former), zone).to.equal(false);
    const keysIn = (text: string): string[] =>
      text
        .trim()
        .split("\n")
        .map((line) => line.split("DNSKEY")[1]!);
    expect(keysIn(await server.dig(`${zone} DNSKEY`))).to.have.members(
      keysIn(await readFile(kept.path(zone), "utf8")),
    );
  }

  async function keysOn(machines: Machines): Promise<readonly KeyInfo[]> {
    const client = await machines.root.client();
    return await client.keys("dns").finally(() => client.close());
  }

  const step = procedure();

  step("before the loss, Knot rolls the keys of an RSA zone and a P-256 zone", async () => {
    const [anna, bert, carla, dora] = await createCustodians(kept, [
      "anna",
      "bert",
      "carla",
      "dora",
    ]);
    custodians = [anna!, bert!, dora!];
    await install(old, [anna!, bert!, carla!]);
    knot = await knotOn(old, rolling);
    await knot.start(...zones);
    const roll = async (zone: string): Promise<void> => {
      const dsOf = async () => /^.* DS \d+ \d+ 2 .*/m.exec(await knot.ok(`keymgr ${zone} ds`))![0];
      const ids = async (): Promise<string[]> =>
        (await knot.ok(`keymgr ${zone} list`)).match(/^\w+/gm) ?? [];
      const settled = async (): Promise<string[]> => {
        const isIdle = async (): Promise<boolean> => {
          await sleep(500);
          return /re-sign: \+\d+D/.test(await knot.ok(`knotc zone-status ${zone} +events`));
        };
        await eventually(`the end of the rollover of ${zone}`, isIdle, 120_000);
        return await ids();
      };
      let before = await settled();
      const former = await dsOf();
      for (const role of ["ksk", "zsk"]) {
        await knot.ok(`knotc -b zone-key-rollover ${zone} ${role}`);
        const after = await settled();
        expect(after).to.have.lengthOf(2).and.not.have.members(before);
        before = after;
      }
      ds[zone] = { former, present: await dsOf() };
      await writeFile(kept.path(zone), await knot.dig(`${zone} DNSKEY`));
    };
    await Promise.all(zones.map(roll));
    for (const zone of zones) await expectValid(knot, zone);
  });

  step(
    "before the loss, further keys are created with restrictions on their use, and a custodian is replaced",
    async () => {
      await appendFile(old.at("client/client.toml"), "\nthreshold = 3\n");
      const generate = ["key", "generate", "--label"];
      await old.ok(...generate, "vault", "--bits", "1024", "--undestroyable");
      await old.ok(...generate, "offline", "--algorithm", "ed25519", "--locked");
      const proposed = await old.change("--wait", "0", "--custodians", ...custodians);
      const [, code] = /^code: (.+)$/m.exec(proposed.text) ?? expect.fail(proposed.text);
      await old.approve(code!, nodes);
      const keyIds = (await keysOn(old)).filter((one) => !one.isLocked).map(({ keyId }) => keyId);
      const approving = new AbortController();
      const configs = nodes.map((node) => old.at(node, "node.toml"));
      const backup = ["--custodians", ...custodians, "--backup", old.at("client-state/backup")];
      await eventually("the new roster", async () =>
        (await old.thsm("status")).text.includes("dora"),
      );
      await Promise.all([
        old.ok("key", "redeal", ...keyIds, ...backup).finally(() => approving.abort()),
        approveAllAt(configs, approving.signal),
      ]);
    },
  );

  step("before the loss, the auditor gets a copy of each current backup", async () => {
    await old.ok("audit", "archive");
    await cp(old.at("aud-state-backup"), kept.path("thsm-backup"), { recursive: true });
    const backupsIn = async (directory: string): Promise<string[]> =>
      (await readdir(directory)).filter((name) => name.endsWith(".backup"));
    expect(await backupsIn(kept.path("thsm-backup"))).to.have.lengthOf(6);
    // An auditor that runs every minute has also kept the earlier ones.
    for (const name of await backupsIn(old.at("client-state/backup")))
      await cp(old.at("client-state/backup", name), kept.path("thsm-backup", name));
    // Five keys have two backups. Four were destroyed, and the locked one has only its first.
    expect(await backupsIn(kept.path("thsm-backup"))).to.have.lengthOf(15);
    await knot.stop();
    survivor = await NameServer.create(kept, "survivor");
    for (const copy of [survivor.at("lib"), kept.path("knot-storage")])
      await cp(knot.at("lib"), copy, { recursive: true, preserveTimestamps: true });
    const conf = (await readFile(knot.at("etc/knot.conf"), "utf8"))
      .replaceAll(knot.dir, survivor.dir)
      .replace(`@${knot.port}`, `@${survivor.port}`);
    await writeFile(survivor.at("etc/knot.conf"), conf);
    await old.root.close();
    isOldDeleted = true;
    expect(existsSync(old.root.root)).to.equal(false);
  });

  step("the recovery through exported key files takes ten commands", () => {
    const sections = ["Install Knot", "Export the keys", "Sign with Knot", "Check the zone"];
    const script = [...sections, "Ask the custodians", "Ask the custodians"]
      .map((title) => commandsOf(title).replace(/<<END\n[^]*\nEND/, ""))
      .join("");
    expect(script.trim().split("\n")).to.have.lengthOf(10);
  });

  for (const zone of zones) {
    step(
      `${zone} validates under its old DS record when it is signed with the exported key files`,
      async () => {
        const server = await NameServer.create(kept, zone.replace(".", "-"));
        await server.useOwnUser();
        await recoveryDirectory(server, [zone]);
        const text = page
          .replaceAll("example.com", zone)
          .replace("ecdsap256sha256", algorithms[zone]);
        const exported = await answered(
          (onScreen) => server.shell(commandsOf("Export the keys", text), onScreen),
          survivors,
        );
        expect(exported.code, exported.text).to.equal(0);
        expect(exported.text.toLowerCase()).to.include(ds[zone]!.present.toLowerCase());
        await server.ok(`cp -a keys ${survivor.dir}`);
        await server.ok(commandsOf("Sign with Knot", text));
        await server.start(zone);
        await expectValid(server, zone);
        await server.stop();
        await server.ok(commandsOf("Sign with BIND", text));
        await server.ok(`dnssec-verify -o ${zone} ${zone}.zone.signed`);
      },
    );
  }

  step("a Knot that has survived signs with the exported key files", async () => {
    await survivor.useOwnUser();
    const importOf = (zone: string): string =>
      commandsOf("Sign with a Knot that has survived").replaceAll("example.com", zone);
    await survivor.ok("sed -i 's/keystore: hsm/manual: on/' /etc/knot/knot.conf");
    for (const zone of zones) {
      const before = await survivor.ok(`keymgr ${zone} list`);
      const failed = await survivor.shell(importOf(zone).replace("*.key", "*.missing"));
      expect(failed.code, failed.text).not.to.equal(0);
      expect(await survivor.ok(`keymgr ${zone} list`)).to.equal(before);
      await survivor.ok(importOf(zone));
    }
    await survivor.ok(`chown -R $(id -u) /run/knot /var/lib/knot`);
    await survivor.start(...zones);
    for (const zone of zones) {
      await survivor.ok(`knotc -b zone-reload ${zone} && knotc -b zone-sign ${zone}`);
      await expectValid(survivor, zone);
    }
    await survivor.stop();
  });

  step(
    "the RSA zone and the P-256 zone validate under their old DS records on a new cluster",
    async () => {
      await install(fresh, custodians);
      knot = await knotOn(fresh, ["manual: on"]);
      await recoveryDirectory(knot, zones);
      const question = await knot.shell(commandsOf("Restore the keys"));
      expect(question.text).to.match(/as of 20[^]*--unguarded.*ERR_CONFLICT/);
      const answer = `${commandsOf("Restore the keys").trim()} --unguarded`;
      const { code, text } = await answered((onScreen) => knot.shell(answer, onScreen), survivors);
      expect(code, text).to.equal(0);
      expect(await keysOn(fresh)).to.have.lengthOf(4);
      const commands = text.match(/^ +keymgr .*/gm)!;
      const repeated = await knot.shell(commandsOf("Restore the keys"));
      expect(repeated.text.match(/^ +keymgr .*/gm), repeated.text).to.deep.equal(commands);
      await knot.ok(commands.join("\n"));
      await knot.start(...zones);
      for (const zone of zones) await expectValid(knot, zone);
    },
  );

  step(
    "restoring the whole backup directory brings back the remaining keys, with their restrictions",
    async () => {
      const restore = "thsm backup restore --as-new --unguarded --exchange exchange thsm-backup";
      let screen = "";
      const asked = await asking((show) =>
        knot.shell(restore, (text) => (show(text), (screen += text))),
      );
      expect(screen.match(/skipped, because its key is destroyed/g)).to.have.lengthOf(4);
      expect(screen.match(/skipped, because its key is active/g)).to.have.lengthOf(4);
      expect(screen.match(/skipped: a newer backup exists/g)).to.have.lengthOf(5);
      for (const custodian of survivors)
        expect(await approve(asked, custodian)).to.match(/^WARNING .*obtains the private keys/m);
      // Only the former custodians can open the backup of the locked key.
      await eventually(
        "the other key",
        () => /still waiting for .*carla.* offline/.test(screen),
        60_000,
      );
      await approve(asked, keyFlagsOf(kept, "anna"));
      const { code, text } = await asked.outcome;
      expect(code, text).to.equal(0);
      const keys = new Map((await keysOn(fresh)).map((one) => [one.label, one]));
      expect(keys.get("vault")).to.include({ threshold: 3, isUndestroyable: true });
      expect(keys.get("offline")).to.include({ threshold: 3, isLocked: true });
    },
  );

  step("a Knot that has survived signs on the new cluster with its old database", async () => {
    await knot.stop();
    await rm(knot.at("lib"), { recursive: true });
    await rename(kept.path("knot-storage"), knot.at("lib"));
    await knot.start(...zones);
    for (const zone of zones) {
      await knot.ok(`knotc -b zone-sign ${zone}`);
      await expectValid(knot, zone);
    }
  });

  for (const archive of [...archivesWithBackups, ...archivesWithStateFiles]) {
    step(`the new cluster restores keys from the backups in ${archive}`, async () => {
      const released = await unpackBackups(archive, kept.root);
      const restore = [
        "--json",
        "backup",
        "restore",
        "--as-new",
        "--unguarded",
        "--exchange",
        knot.at(archive),
      ];
      const { code, text, stdout } = await answered(
        (onScreen) => fresh.root.thsmOnScreen(onScreen, ...restore, released.directory),
        released.custodians,
      );
      expect(code, text).to.equal(0);
      const lacksState = text.includes("has no state file, and its backup does not record");
      expect(lacksState, text).to.equal(!archivesWithStateFiles.includes(archive));
      const ids = (JSON.parse(stdout.toString()) as KeyInfo[]).map(({ keyId }) => keyId);
      const keys = (await keysOn(fresh)).filter(({ keyId }) => ids.includes(keyId));
      const hasRoster = archive.endsWith("roster");
      expect(keys.filter(({ isLocked }) => isLocked)).to.have.lengthOf(hasRoster ? 2 : 0);
      for (const label of hasRoster ? ["p256"] : ["ksk", "ed"]) {
        const [message, signature] = [fresh.at("pin"), knot.at("signature")];
        const { keyId } = keys.find((one) => one.label === label)!;
        await fresh.ok("sign", "--key", keyId, "-o", signature, message);
        const key = createPublicKey(await readFile(released.pemOf(label)));
        const signed = [await readFile(message), key, await readFile(signature)] as const;
        expect(verify(label === "ed" ? null : "sha256", ...signed), label).to.equal(true);
      }
    });
  }
});
