/** @module What an attacker gains from a copy of a node's configuration directory or sealed disk, and what accidents do to its identity. */
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { rename, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { fromSeed } from "@nats-io/nkeys";
import { openHistory } from "../../../src/audit/index.js";
import { unlessRefused } from "../../../src/base/errors.js";
import { readCluster, type Cluster } from "../../../src/identity/cluster.js";
import { isMissing } from "../../../src/identity/secret-file.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import { IdentityKey } from "../../../src/identity/identity-key.js";
import { approvalOf } from "../../../src/identity/roster.js";
import { KeyTracker } from "../../../src/keys/key-tracker.js";
import { openShareFile } from "../../../src/node/vault/share-file.js";
import { signMessage, type StoredMessage } from "../../../src/streams/wire/envelope.js";
import { answered, createCustodians, keyFlagsOf } from "../../support/custodians.js";
import { nodeProgram } from "../../support/dev-cluster.js";
import { Machines } from "../../support/joined-cluster.js";
import { leaksIn } from "../../support/needles.js";
import { approveAllAt } from "../../support/new-nodes.js";
import { procedure } from "../../support/steps.js";

const nodes = ["n1", "n2", "n3"];

function filesIn(...folders: string[]): Buffer[] {
  return folders
    .flatMap((dir) => readdirSync(dir, { recursive: true }).map((name) => join(dir, String(name))))
    .filter(
      (path) => !/journal|ndjson/.test(path) && statSync(path, { throwIfNoEntry: false })?.isFile(),
    )
    .flatMap((path) => {
      try {
        return readFileSync(path);
      } catch (error) {
        // A running node may have renamed its temporary file since the listing.
        if (isMissing(error)) return [];
        throw error;
      }
    });
}

/** Every key that these files yield: as a seed in any of our encodings, or after a decryption with such a value. */
function keysIn(files: readonly Buffer[]): IdentityKey[] {
  const valuesIn = (file: Buffer): Buffer[] => {
    const text = file.toString("latin1");
    return [
      ...(file.length === 32 ? [file] : []),
      ...(text.match(/(?<![\w-])[\w-]{43}(?![\w-])/g) ?? []).map((one) =>
        Buffer.from(one, "base64url"),
      ),
      ...(text.match(/\bSU[A-Z2-7]{56}\b/g) ?? []).map((one) =>
        Buffer.from(
          (fromSeed(Buffer.from(one)) as unknown as { getRawSeed(): Uint8Array }).getRawSeed(),
        ),
      ),
    ];
  };
  const unique = (all: Buffer[]): Buffer[] => [
    ...new Map(all.map((one) => [one.toString("hex"), one])).values(),
  ];
  const values = unique(files.flatMap(valuesIn));
  const binding = { key: "identity", epoch: 0, party: 0, proposal: "" };
  const opened = files
    .filter((file) => file.toString("latin1").startsWith("THSMKS"))
    .flatMap((file) =>
      values.flatMap((secret) => {
        try {
          return [Buffer.from(openShareFile(secret, binding, file))];
        } catch {
          return [];
        }
      }),
    );
  return unique([...values, ...opened.flatMap(valuesIn)]).map((seed) => new IdentityKey(seed));
}

/** Replays the real history, and lets each key repeat what the nodes have said, as an attacker who controls NATS can. */
function powersOf(
  keys: readonly IdentityKey[],
  cluster: Cluster,
  history: StoredMessage[],
): string[] {
  const powers = new Set<string>();
  const tracker = new KeyTracker(cluster);
  for (const message of history) {
    const body = JSON.parse(Buffer.from(message.payload).toString());
    if (nodes.includes(body.node) && /(ready|erased|confirmed)$/.test(body.type)) {
      for (const key of keys) {
        const forged = signMessage(key, "THSM_KEY", message.subject, body);
        if (unlessRefused(() => tracker.open({ ...message, ...forged }))) powers.add(body.type);
      }
    }
    unlessRefused(() => tracker.apply(message));
  }
  const proposal = "0".repeat(64);
  for (const key of keys)
    for (const node of nodes)
      if (
        unlessRefused(() => cluster.roster!.approverOf(proposal, approvalOf(node, key, proposal)))
      )
        powers.add("roster");
  return [...powers];
}

describe("new nodes, which keep their identity keys in their vaults,", function () {
  this.timeout(300_000);
  const step = procedure();
  let machines: Machines, paper: string, history: StoredMessage[], clientKey: IdentityKey;
  let enrolled: Buffer[], secrets: Record<string, Buffer | string>;
  const configOf = (node: string): string => machines.at(node, "node.toml");
  const state = (node: string, ...names: string[]): string =>
    machines.at(`${node}-state`, ...names);
  const configDirs = (): string[] => nodes.map((node) => machines.at(node));
  const sign = (): Promise<string> =>
    machines.ok("sign", "--key", "imported", "-o", machines.at("signature"), machines.bundle);
  const powersWith = async (...folders: string[]): Promise<string[]> =>
    powersOf(
      [...keysIn(filesIn(...folders)), clientKey],
      await readCluster(machines.at("aud", "cluster.toml")),
      history,
    );

  before(async () => {
    machines = new Machines();
    paper = mkdtempSync("/dev/shm/thsm-paper-");
    const custodians = await createCustodians(machines.root, ["anna", "bert"]);
    await machines.create(["s1", ...nodes], ["--custodians", ...custodians], ["stolen"]);
    enrolled = filesIn(...configDirs());
    const read = (name: string): string => readFileSync(state("n1", name), "utf8");
    secrets = {
      identity: Buffer.from(JSON.parse(read("identity.json")).secret, "base64url"),
      login: read("login.nk").trim(),
      tls: read("key.pem").split("\n")[2]!,
    };
    await machines.joinAll(["s1", ...nodes, "client", "aud"]);
    await machines.start("s1");
    await Promise.all([...nodes, "client"].map((name) => machines.start(name)));
  });
  after(async () => {
    rmSync(paper, { recursive: true });
    await machines.root.close();
  });

  async function restore(...flags: string[]): Promise<void> {
    const approving = new AbortController();
    const words = ["backup", "restore", ...flags, "--exchange", machines.at(`x${Date.now()}`)];
    const consoles = approveAllAt(nodes.map(configOf), approving.signal);
    const { code, text } = await answered(
      (onScreen) =>
        machines.root.thsmOnScreen(onScreen, ...words, machines.at("client-state", "backup")),
      ["anna", "bert"].map((name) => keyFlagsOf(machines.root, name)),
    ).finally(() => (approving.abort(), consoles));
    expect(code, text).to.equal(0);
  }

  step("have no secret in their configuration directories, before or after they join", () => {
    const leaks = (files: Buffer[]): string[] => leaksIn(Buffer.concat(files), secrets);
    expect(leaks(enrolled)).to.deep.equal([]);
    expect(leaks(filesIn(...configDirs()))).to.deep.equal([]);
    expect(leaks(filesIn(state("n1"))), "the control").to.deep.equal(["login", "tls"]);
  });

  step(
    "give an attacker with those directories and a client's identity no share of another client's import or restore, no roster and no erasure",
    async () => {
      const { privateKey } = generateKeyPairSync("ed25519");
      const file = machines.at("key.pem");
      await writeFile(file, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
      await machines.ok("key", "import", "--label", "imported", file);
      await restore("--all");
      await machines.ok("key", "generate", "--label", "joint", "--algorithm", "p256");
      await machines.ok("key", "refresh", "joint");
      await machines.settled();
      const auditor = await openHistory({ configFile: machines.at("aud", "auditor.toml") });
      history = [];
      for await (const entry of auditor.source.entries("THSM_KEY"))
        if ("message" in entry) history.push(entry.message);
      await auditor.close();
      const client = await readIdentityFile(machines.at("stolen", "identity.json"));
      clientKey = (await client.open("48291673-59302784")).key;
      expect(await powersWith(...configDirs())).to.deep.equal([]);
      expect(
        await powersWith(state("n1")),
        "the control: a disk that is not sealed",
      ).to.include.members([
        "ready",
        "redealt-ready",
        "joint-ready",
        "joint-confirmed",
        "joint-erased",
        "roster",
      ]);
    },
  );

  step("give that attacker nothing with their whole disks once they are sealed", async () => {
    for (const node of nodes) {
      await writeFile(join(paper, node), randomBytes(32));
      await machines.stop(node);
      const flags = [
        "--command",
        `cat ${paper}/${node}`,
        "--recovery-out",
        `${paper}/${node}.code`,
      ];
      // Only the copy in the configuration directory is left.
      if (node === "n2") await truncate(state(node, "keys", "identity"), 50);
      await machines.ok("node", "seal", "--config", configOf(node), ...flags);
      if (node === "n3") rmSync(state(node, "keys", "identity"));
      await machines.start(node);
    }
    await sign();
    expect(await powersWith(...configDirs(), ...nodes.map((node) => state(node)))).to.deep.equal(
      [],
    );
  });

  step("report through NATS that they cannot unseal", async () => {
    await machines.stop("n1");
    await rename(join(paper, "n1"), join(paper, "away"));
    const { text } = await machines.root.run(
      process.execPath,
      nodeProgram,
      "--config",
      configOf("n1"),
    );
    expect(text).to.include("cannot unseal").and.include("The shares are intact");
    await rename(state("n1", "secret"), state("n1", "secret.next"));
    const doctor = await machines.thsm("doctor", configOf("n1"));
    expect(doctor.text, "after an interrupted sealing").to.not.include("--replace");
    await machines.thsm("doctor", "--report", configOf("n1"));
    await machines.status(/^WARNING.* n1.*(thsm-node|unseal|not running)/m);
    await rename(join(paper, "away"), join(paper, "n1"));
    await machines.start("n1");
  });

  step(
    "start again after all of them lose their logins, TLS keys and one copy of the identity",
    async () => {
      await Promise.all(nodes.map((node) => machines.stop(node)));
      for (const node of nodes) {
        rmSync(state(node, "login.nk"));
        await truncate(state(node, "key.pem"), 40);
        rmSync(
          node === "n1" ? machines.at("n1", "n1.identity.enc") : state(node, "keys", "identity"),
        );
      }
      await Promise.all(nodes.map((node) => machines.start(node)));
      await sign();
      expect(readFileSync(machines.at("n1", "n1.identity.enc"))).to.deep.equal(
        readFileSync(state("n1", "keys", "identity")),
      );
    },
  );

  step("keep their identities if thsm join writes a lost node.toml again", async () => {
    await machines.stop("n1");
    rmSync(configOf("n1"));
    await machines.ok(
      "join",
      machines.bundle,
      "--dir",
      machines.at("n1"),
      "--state",
      state("n1"),
      "--no-services",
    );
    await machines.start("n1");
    expect(
      await machines.ok("cluster", "upgrade", "--dry-run", "--dir", machines.at("n1")),
    ).to.not.match(/^ +identityInVault/m);
  });

  step("change nothing while a data directory is not mounted, and name the way out", async () => {
    await machines.stop("n1");
    await rename(state("n1"), machines.at("unmounted"));
    const { text } = await machines.root.run(
      process.execPath,
      nodeProgram,
      "--config",
      configOf("n1"),
    );
    expect(text).to.include("not mounted").and.include("Replace a node").and.not.include("rm -rf");
    expect(readdirSync(state("n1"))).to.not.include("secret");
    expect((await machines.thsm("doctor", configOf("n1"))).text).to.match(
      /NODE_DATA[^]*--replace n1/,
    );
    for (const command of [["move-identity"], ["seal", "--off"]])
      expect((await machines.thsm("node", ...command, "--config", configOf("n1"))).code).to.equal(
        2,
      );
    rmSync(state("n1"), { recursive: true });
    cpSync(machines.at("unmounted"), state("n1"), { recursive: true });
    await machines.start("n1");
  });

  step("lose no key with a backup if every data directory is emptied", async () => {
    const publicKey = await machines.ok("key", "show", "imported", "--pem");
    const former = nodes.splice(0, 3, "n4", "n5", "n6");
    for (const node of former) await machines.stop(node);
    for (const node of former) rmSync(state(node), { recursive: true });
    const lines: string[] = [];
    for (const node of nodes) lines.push(await machines.identity("node", node));
    const retirements = former.flatMap((node) => ["--retire", node]);
    const { code, text } = await machines.change("--by-hand", ...retirements, ...lines);
    expect(code, text).to.equal(0);
    for (const name of ["s1", ...nodes, "client", "aud"]) {
      await machines.join(name, (await machines.codeOn(name))!);
      await machines.start(name);
    }
    await machines.status(/nodes: 3 of 3 work/);
    await restore("--all", ...former.flatMap((node) => ["--lost", node]), "--nodes", nodes.join());
    await sign();
    expect(await machines.ok("key", "show", "imported", "--pem")).to.equal(publicKey);
  });
});
