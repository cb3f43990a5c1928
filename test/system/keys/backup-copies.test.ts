/** @module The auditors' and the clients' copies of the backups, from a cluster's opt-in onwards. */
import { existsSync } from "node:fs";
import {
  appendFile,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { ArchiveRun } from "../../../src/audit/index.js";
import { servedBackupsOf } from "../../../src/client/config.js";
import {
  connect,
  readClientConfig,
  type HsmClient,
  type KeyInfo,
} from "../../../src/client/index.js";
import { readKeyState, stateFileOf } from "../../../src/keys/custodians/key-state.js";
import type { ClusterStatus, StatusFinding } from "../../../src/health/index.js";
import { silentLogger } from "../../../src/base/log.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { backupHash } from "../../../src/keys/custodians/backup.js";
import { copySubject, publishWant } from "../../../src/streams/channels/backup-relay.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { readLoginKey } from "../../../src/streams/connection/login.js";
import { createCustodians } from "../../support/custodians.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { procedure } from "../../support/steps.js";
import { TestBed } from "../../support/test-bed.js";

const backupsIn = async (directory: string): Promise<string[]> =>
  (await readdir(directory)).filter((name) => name.endsWith(".backup")).toSorted();

describe("the copies of the clients' key backups", function () {
  this.timeout(180_000);
  const step = procedure();
  let scratch: TestBed, cluster: TestCluster, custodians: string[], old: KeyInfo;
  let own: string, kept: string;

  const at = (...names: string[]): string => join(cluster.dir, ...names);
  const nameOf = ({ keyId, epoch }: KeyInfo): string => `${keyId}-${epoch}.backup`;
  const generate = (label: string): Promise<KeyInfo> =>
    cluster.thsmJson("key", "generate", "--label", label, "--algorithm", "ed25519");

  async function archive(code: number = 0, ...flags: string[]): Promise<ArchiveRun> {
    const words = ["--json", "audit", "archive", "--as", at("auditor", "auditor.toml")];
    const outcome = await cluster.thsm(...words, ...flags);
    expect(outcome.code, outcome.text).to.equal(code);
    return JSON.parse(outcome.stdout.toString()) as ArchiveRun;
  }

  async function change(...flags: string[]): Promise<void> {
    const words = ["cluster", "change", "--dir", cluster.dir, "--wait", "0", ...flags];
    const { code } = await cluster.thsmJson<{ code: string }>(...words);
    for (const node of ["n1", "n2"]) {
      const approve = ["node", "approve", "--config", at("nodes", node, "node.toml")];
      const isApproved = async () =>
        (await cluster.thsm(...approve, "--code", code, "--confirm")).code === 0;
      await eventually("the proposal", isApproved);
    }
  }

  async function status(...reporting: string[]): Promise<ClusterStatus> {
    for (const role of reporting) {
      const { code, text } = await cluster.thsm(
        "doctor",
        "--report",
        at(role, `${role.replace("2", "")}.toml`),
      );
      expect(code, text).to.equal(0);
    }
    const { stdout } = await cluster.thsm(
      "--json",
      "status",
      "--as",
      at("operator", "operator.toml"),
    );
    return JSON.parse(stdout.toString()) as ClusterStatus;
  }

  async function withSecondDaemon<T>(
    use: (directory: string, client: HsmClient) => Promise<T>,
  ): Promise<T> {
    await writeSecondConfig(cluster, at("client2"));
    const configFile = at("client2", "client.toml");
    const directory = servedBackupsOf(await readClientConfig(configFile));
    const client = await connect({ configFile, followsReplacements: true });
    return await use(directory, client).finally(() => client.close());
  }

  before(async () => {
    scratch = new TestBed();
    custodians = await createCustodians(scratch, ["anna", "bert"]);
    cluster = await TestCluster.start({
      parties: 2,
      threshold: 2,
      custodians,
      prepare: (one) => addSecondClient(one, "dns"),
    });
    await cluster.processes.stop("archive");
    [own, kept] = [at("client", "backup"), at("auditor", "backup")];
  });
  after(async () => {
    await cluster.close();
    await scratch.close();
  });

  step("are not made until the cluster opts in", async () => {
    await change("--no-backup-copies");
    await eventually(
      "the agent",
      async () => !(await readFile(at("nats", "server.conf"), "utf8")).includes("thsm-backup"),
      90_000,
    );
    old = await generate("old");
    expect((await archive()).backups).to.equal(undefined);
  });

  step(
    "include backups from before the opt-in, even if the daemon has no PIN login and was not restarted",
    async () => {
      await change("--backup-copies");
      // The agent and the daemon each follow the roster in their own time.
      const run = ["audit", "archive", "--as", at("auditor", "auditor.toml")];
      const isCopied = async () => (await cluster.thsm(...run)).text.includes("backups copied to");
      await eventually("the copy", isCopied, 90_000);
      expect(await readFile(join(kept, nameOf(old)))).to.deep.equal(
        await readFile(join(own, nameOf(old))),
      );
      expect((await stat(kept)).mode & 0o777).to.equal(0o700);
      expect(await readKeyState(stateFileOf(kept, old.keyId))).to.include({ state: "active" });
      expect((await archive()).backups).to.deep.equal({ directory: kept, copied: 0, lacking: 0 });
    },
  );

  step("are included in the number of copies that thsm status shows for a backup", async () => {
    const { margins, warnings, notes } = await status("client", "auditor");
    expect(margins[0]?.backupCopies).to.have.lengthOf(2);
    expect([...warnings, ...notes].filter((text) => text.includes("backup"))).to.deep.equal([]);
    expect((await cluster.thsm("status")).text).to.match(/^backup of key old .*: 2 copies, on /m);
  });

  step("replace a file that the client has lost", async () => {
    await rm(join(own, nameOf(old)));
    await eventually("the client's copy", async () => {
      await archive();
      return (await backupsIn(own)).includes(nameOf(old));
    });
    expect(await readFile(join(own, nameOf(old)))).to.deep.equal(
      await readFile(join(kept, nameOf(old))),
    );
  });

  step(
    "pass from client to client, but only for the keys with which the other may sign",
    async () => {
      const { name } = await readClientConfig(at("client", "client.toml"));
      const words = [
        "key",
        "generate",
        "--label",
        "own",
        "--algorithm",
        "ed25519",
        "--client",
        name,
      ];
      const restricted = await cluster.thsmJson<KeyInfo>(...words);
      const directory = await withSecondDaemon(async (second) => {
        await eventually("the copy", async () => existsSync(join(second, nameOf(old))));
        return second;
      });
      expect(await backupsIn(directory)).to.deep.equal([nameOf(old)]);
      await rm(directory, { recursive: true });

      // The first client answers in the order of the list.
      const config = await readClientConfig(at("client2", "client.toml"));
      const { servers } = await readCluster(config.cluster);
      const connection = await connectNats({
        servers,
        name: "c2",
        loginFile: config.loginFile,
        log: silentLogger,
      });
      try {
        const files = await Promise.all(
          [restricted, old].map((key) => readFile(join(own, nameOf(key)))),
        );
        const answers = connection.subscribe(copySubject("c2", { name, role: "client" }), {
          max: 1,
        });
        const { key } = await readLoginKey(config.loginFile);
        publishWant(connection, { name: "c2", role: "client" }, key, files.map(backupHash));
        for await (const { data } of answers) expect(Buffer.from(data)).to.deep.equal(files[1]);
      } finally {
        await connection.close();
      }
      await cluster.thsmJson("key", "destroy", restricted.keyId);
    },
  );

  step(
    "include a backup that a command wrote to another directory, even if a different backup file is missing",
    async () => {
      await rm(join(own, nameOf(await generate("lost"))));
      const flags = ["--custodians", ...custodians, "--backup", cluster.path("stick")];
      const words = ["--json", "key", "generate", "--label", "elsewhere", "--algorithm", "ed25519"];
      const { stdout, text } = await cluster.thsm(...words, ...flags);
      expect(text).to.include("leave this host");
      const key = JSON.parse(stdout.toString()) as KeyInfo;
      expect((await archive()).backups).to.include({ copied: 1, lacking: 1 });
      expect(await readFile(join(kept, nameOf(key)))).to.deep.equal(
        await readFile(cluster.path("stick", nameOf(key))),
      );
    },
  );

  step("are fetched again if a copy is damaged, without overwriting the damaged file", async () => {
    await appendFile(join(kept, nameOf(old)), "damage");
    expect((await archive()).backups).to.include({ copied: 1 });
    expect(await readFile(join(kept, nameOf(old)), "utf8")).to.match(/damage$/);
    expect(await readFile(join(kept, `${old.keyId}-${old.epoch}.2.backup`))).to.deep.equal(
      await readFile(join(own, nameOf(old))),
    );
  });

  step("are made only from regular files, and are recognised under any file name", async () => {
    const name = nameOf(await generate("linked"));
    await rename(join(own, name), cluster.path(name));
    await symlink(cluster.path(name), join(own, name));
    const before = await backupsIn(kept);
    expect((await archive()).backups).to.include({ copied: 0, lacking: 2 });
    expect(await backupsIn(kept)).to.deep.equal(before);
    await rename(cluster.path(name), join(kept, "by hand.backup"));
    expect((await archive()).backups).to.include({ copied: 0, lacking: 1 });
    // The client gets it back, and leaves the link alone.
    const copy = name.replace(".backup", ".2.backup");
    await eventually("the client's copy", async () => {
      await archive();
      return (await backupsIn(own)).includes(copy);
    });
    await Promise.all([rm(join(own, copy)), rm(join(kept, "by hand.backup"))]);
  });

  step(
    "are kept after their key is destroyed, and the key's state file records the destruction",
    async () => {
      const before = await backupsIn(kept);
      await cluster.thsmJson("key", "destroy", old.keyId);
      await archive();
      expect(await readKeyState(stateFileOf(kept, old.keyId))).to.include({ state: "destroyed" });
      expect(await backupsIn(kept)).to.deep.equal(before);
    },
  );

  step("are not made of a destroyed key's backup", async () => {
    const key = await generate("brief");
    await cluster.thsmJson("key", "destroy", key.keyId);
    expect((await archive()).backups).to.include({ copied: 0 });
    expect(await backupsIn(own)).to.include(nameOf(key));
  });

  step("are made even if the archiving of the audit log fails", async () => {
    const key = await generate("unarchived");
    await writeFile(cluster.path("no-directory"), "");
    const flags = [
      "--as",
      at("auditor", "auditor.toml"),
      "--archive",
      cluster.path("no-directory"),
    ];
    expect((await cluster.thsm("audit", "archive", ...flags)).text).to.include("cannot write");
    expect(await backupsIn(kept)).to.include(nameOf(key));
  });

  step(
    "are still made when the auditor resumes from its cached snapshot of the keys' state",
    async () => {
      const client = await cluster.client();
      const { keyId } = await generate("renamed");
      try {
        for (let i = 0; i < 256; i++) await client.relabelKey(keyId, { label: `renamed ${i}` });
        await archive();
        expect(await readdir(kept)).to.include(".keys.snapshot");
        await client.relabelKey(keyId, { label: "renamed" });
      } finally {
        await client.close();
      }
      await generate("later");
      expect((await archive()).backups).to.include({ copied: 1, lacking: 2 });
      expect(await readKeyState(stateFileOf(kept, keyId))).to.include({ label: "renamed" });
    },
  );

  step(
    "are the only copies that thsm status counts after the client that made the backups is lost and replaced",
    async () => {
      await status("client");
      const { name: client } = await readClientConfig(at("client", "client.toml"));
      await change("--token", "dns=c2", "--retire", client);
      await writeSecondConfig(cluster, at("client2"));
      // A report tells nothing of a backup that is younger than half a minute.
      const isMissed = ({ code, keys }: StatusFinding) =>
        code === "backup-missing" && keys?.length === 2;
      const { findings, backups, margins } = await eventually(
        "the warning",
        async () => {
          const seen = await status("client2", "auditor");
          return seen.findings.some(isMissed) ? seen : undefined;
        },
        90_000,
      );
      const labels = (code: string): string[] =>
        margins.flatMap(({ keyId, label }) =>
          findings.some((one) => one.code === code && one.keys?.includes(keyId)) ? label : [],
        );
      expect(labels("backup-missing")).to.have.members(["lost", "linked"]);
      expect(labels("key-at-risk")).to.have.members(["lost", "linked"]);
      expect(backups[0]?.keys).to.have.members(["elsewhere", "unarchived", "renamed", "later"]);
      expect(margins.find(({ label }) => label === "later")?.backupCopies).to.deep.equal([
        { machine: "auditor" },
      ]);
    },
  );

  step("give the daemon of a new client the current backups of its token", async () => {
    await withSecondDaemon(async (directory, client) => {
      const keys = await client.keys("dns");
      const due = keys.filter(({ label }) => !["lost", "linked"].includes(label)).map(nameOf);
      await eventually("the copies", async () => {
        await archive();
        return existsSync(directory) && (await backupsIn(directory)).length >= due.length;
      });
      expect(await backupsIn(directory))
        .to.have.members(due)
        .and.have.length(4);
    });
  });

  step(
    "are stored outside the archive, and a failure to copy does not stop archiving",
    async () => {
      await appendFile(at("auditor", "auditor.toml"), 'backupDirectory = "archive/copies"\n');
      const { outcome, receipt, backups } = await archive(2, "--now");
      expect([outcome, receipt === "unanswered"]).to.deep.equal(["archived", false]);
      expect(backups?.error).to.include("inside the archive");
      expect(await readdir(at("auditor", "archive"))).to.not.include("copies");
    },
  );
});
