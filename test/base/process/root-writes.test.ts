/** @module Root changes nothing in a service's directory, whatever links that has, and can still write everywhere else. */
import { execFileSync, fork } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  chownSync,
  existsSync,
  lchownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { lockDirectory } from "../../../src/identity/process-lock.js";
import { ProcessFile } from "../../../src/identity/process-file.js";
import {
  eraseDrafts,
  eraseFile,
  writeFileDurably,
  writeSecretFile,
} from "../../../src/identity/secret-file.js";
import * as files from "../../../src/base/process/files.js";
import { createFiles } from "../../../src/admin/dev/files.js";
import { asCaller, asOwner, userWith } from "../../../src/base/process/users.js";
import { honestHistory } from "../../audit/history.js";
import { AuditCommand } from "../../cli/audit-command.js";
import { programOf } from "../../support/agents.js";
import { thsmProgram } from "../../support/commands.js";
import { failure } from "../../support/errors.js";
import { needs, readableCheckout, root, skipWithout } from "../../support/needs.js";
import { run, type Outcome } from "../../support/run.js";

const nobody = 65_534;
/** In the range of login accounts. */
const administrator = 54_321;
const smallCluster = { parties: 2, threshold: 2, token: "dns", port: 1 };

let dir: string;
const at = (path: string): string => join(dir, path);
const ownerAt = (path: string): number => statSync(at(path)).uid;

function directory(path: string, uid: number): void {
  mkdirSync(at(path), { mode: 0o755 });
  chownSync(at(path), uid, uid);
}

/** A link of the service's user to one of root's files. */
function plant(path: string, target: string): void {
  rmSync(at(path), { force: true, recursive: true });
  symlinkSync(at(target), at(path));
  lchownSync(at(path), nobody, nobody);
}

/** `line` starts with the program. */
function command(line: string): Promise<Outcome> {
  const [program = "", ...words] = line.split(" ");
  return run(process.execPath, [...programOf(program), ...words], { cwd: dir });
}

async function expectExit(code: number, line: string, text: string = ""): Promise<void> {
  const outcome = await command(line);
  expect(outcome.text, line).to.include(text);
  expect(outcome.code, `${line}: ${outcome.text}`).to.equal(code);
}

function listing(path: string): string {
  const format = "%p %u %m %s %T@\n";
  return execFileSync("find", [at(path), "-printf", format], { encoding: "utf8" });
}

function useDirectory(): void {
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "thsm-root-"));
    chmodSync(dir, 0o755);
  });
  afterEach(() => rmSync(dir, { recursive: true }));
}

needs(root).describe("a thsm command that runs as root", function () {
  this.timeout(120_000);
  let untouched: string;
  useDirectory();
  beforeEach(() => {
    directory("service", nobody);
    directory("roots", 0);
    for (const name of ["file", "file.00.tmp", "history.json"])
      writeFileSync(at(`roots/${name}`), "precious", { mode: 0o600 });
    plant("service/file", "roots/file");
    plant("service/folder", "roots");
    untouched = listing("roots");
  });
  const expectUntouched = (): unknown => expect(listing("roots")).to.equal(untouched);

  it("cannot change a path as root inside a service user's directory, or through symlinks there, with any file function", async () => {
    const before = listing("service");
    for (const folder of ["service", "service/folder"]) {
      const [path, fresh] = [at(`${folder}/file`), at(`${folder}/new`)];
      const changes: (() => Promise<unknown>)[] = [
        () => files.appendFile(path, "x"),
        () => files.open(path, "r+"),
        () => files.open(fresh, 0o101),
        async () => files.createWriteStream(path, { flush: true }),
        () => files.mkdir(fresh, { recursive: true }),
        () => files.rename(path, at("moved")),
        () => files.rename(at("roots/file"), fresh),
        () => files.link(at("roots/file"), fresh),
        () => files.unlink(path),
        () => files.rm(path),
        () => files.rm(at(folder), { recursive: true }),
        () => files.truncate(path, 0),
        () => files.chmod(path, 0o666),
        () => files.chown(path, nobody, nobody),
        () => writeSecretFile(fresh, "secret"),
        () => eraseFile(path),
        () => lockDirectory(at(folder)),
        () => ProcessFile.create(at(folder), "outbox", ""),
      ];
      for (const change of changes) await failure(change(), "ERR_UNTRUSTED_FILE");
    }
    await failure(eraseDrafts(at("service/folder")), "ERR_UNTRUSTED_FILE");
    await failure(writeFileDurably(at("service/folder/file"), "x", 0o644), "ERR_UNTRUSTED_FILE");
    await failure(files.writeFile(at("service/folder/file"), "x"), "ERR_UNTRUSTED_FILE");
    expect(listing("service")).to.equal(before);
    expectUntouched();
  });

  it("writes a public file as the service's user, even below a directory that is closed to that user", async () => {
    chmodSync(dir, 0o700);
    const denied = await files.writeFile(at("service/file"), "x").catch(String);
    expect(denied).to.include("EACCES").and.to.include(at("service/file"));
    await files.writeFile(at("service/plain"), "x");
    await writeFileDurably(at("service/file"), "x", 0o644);
    expect(["service/plain", "service/file"].map(ownerAt)).to.deep.equal([nobody, nobody]);
    expect(process.geteuid?.()).to.equal(0);
    expectUntouched();
  });

  it("gives no concurrent task root's privileges while it writes as the service's user", async () => {
    const [paths, users]: [string[], number[]] = [[], []];
    const write = async (path: string): Promise<void> => {
      await setImmediate();
      paths.push(path);
      users.push(process.geteuid!());
    };
    let second: Promise<void> | undefined;
    await files.byDirectoryOwner(at("service/first"), async (path) => {
      second = files.byDirectoryOwner(at("service/second"), write);
      await failure(files.unlink(at("service/third")), "ERR_UNTRUSTED_FILE");
      await write(path);
    });
    await second;
    expect(paths.join()).not.to.include("service");
    expect(users).to.have.length(2).and.not.include(0);
  });

  it("replaces a metrics file in a root-owned directory inside a service user's directory", async () => {
    directory("service/node-exporter", 0);
    await writeFileDurably(at("service/node-exporter/thsm.prom"), "x", 0o644);
    expect(ownerAt("service/node-exporter/thsm.prom")).to.equal(0);
  });

  it("writes in a sticky directory and in an administrator's directory, but not in a world-writable directory without the sticky bit", async () => {
    directory("home", administrator);
    directory("tmp", 0);
    chmodSync(at("tmp"), 0o1777);
    for (const path of ["home/new", "tmp/new"]) {
      await files.mkdir(at(path));
      await writeSecretFile(at(`${path}/secret`), "x");
      expect(ownerAt(`${path}/secret`)).to.equal(0);
    }
    plant("tmp/planted", "roots/file");
    await failure(files.writeFile(at("tmp/planted"), "x"), "ERR_UNTRUSTED_FILE");
    chmodSync(at("tmp"), 0o777);
    await failure(files.mkdir(at("tmp/other")), "ERR_UNTRUSTED_FILE");
    expectUntouched();
  });

  it("can regain root's privileges for one step after switching to a service's user", async () => {
    const uids = await asOwner(userWith(nobody, nobody), async () => [
      await asCaller(() => Promise.resolve(process.geteuid?.())),
      process.geteuid?.(),
    ]);
    expect([...uids, process.geteuid?.()]).to.deep.equal([0, nobody, 0]);
  });

  it("creates an identity as the service user that owns the directory, and hides the recovery passphrase from that user", async function () {
    skipWithout(this, readableCheckout());
    directory("empty", nobody);
    writeFileSync(at("pin"), "48291673-59302784", { mode: 0o600 });
    const create = "thsm enroll client c --pin-source pin";
    await expectExit(2, `${create} --out empty --recovery-out service/file`, "ERR_UNTRUSTED_FILE");
    await expectExit(2, `${create} --out service/folder/new`, "EACCES");
    await expectExit(0, `${create} --out empty --recovery-out code`);
    expect(["empty/identity.json", "code"].map(ownerAt)).to.deep.equal([nobody, 0]);
    expectUntouched();
  });

  it("writes no files of a new member or custodian through a service user's symlink", async () => {
    const out = "--out service/folder/new";
    await expectExit(2, `thsm enroll node n ${out}`, "EACCES");
    await expectExit(2, `thsm custodian create --name anna ${out}`, "root does not write");
    expectUntouched();
  });

  describe("on a cluster whose files belong to a service's user", () => {
    beforeEach(async () => {
      await createFiles(at("c"), smallCluster);
      execFileSync("chown", ["-R", `${nobody}:${nobody}`, at("c")]);
    });
    const rootsFiles = (): string =>
      execFileSync("find", [at("c/nodes/n1"), "-user", "root"], { encoding: "utf8" });
    function setDataDir(path: string): void {
      const text = readFileSync(at("c/nodes/n1/node.toml"), "utf8");
      writeFileSync(
        at("c/nodes/n1/node.toml"),
        text.replace(/^dataDir.*/m, `dataDir = "${at(path)}"`),
      );
      chmodSync(at("c"), 0o755);
    }

    it("runs thsm-node as the service's user", async () => {
      setDataDir("c/nodes/n1/data");
      await expectExit(0, "thsm-node --config c/nodes/n1/node.toml --accept-history");
      expect(readdirSync(at("c/nodes/n1/data"))).to.include("lock.1");
      expect(rootsFiles()).to.equal("");
      setDataDir("roots");
      for (const flag of [" --accept-history", ""])
        await expectExit(
          2,
          `thsm-node --config c/nodes/n1/node.toml${flag}`,
          "cannot write to dataDir",
        );
      expectUntouched();
    });

    it("does not follow a configuration file that is a symlink to one of root's files", async function () {
      skipWithout(this, readableCheckout());
      writeFileSync(at("log"), "");
      const lines = {
        "agent.toml": ["thsm-agent --config", "thsm agent show --config"],
        "pkcs11d.toml": ["thsm-pkcs11d --check --config", "thsm-pkcs11d --config"],
        "auditor.toml": [
          "thsm audit verify --offline roots --as",
          "thsm audit export out --server nats://127.0.0.1:1 --as",
        ],
        "operator.toml": ["thsm cluster recover log --as service/operator.toml --as"],
      };
      for (const [name, some] of Object.entries(lines)) {
        plant(`service/${name}`, "roots/file");
        for (const line of some) await expectExit(2, `${line} service/${name}`, "EACCES");
      }
      expectUntouched();
    });

    it("writes the output file named on the command line, even in a directory that is closed to the service's user", async function () {
      skipWithout(this, readableCheckout());
      const audit = await AuditCommand.over(honestHistory());
      try {
        execFileSync("chown", ["-R", `${nobody}:${nobody}`, audit.path("")]);
        const source = `--as ${audit.path("auditor.toml")} --offline ${audit.path("export")}`;
        await expectExit(0, `thsm audit verify ${source} --metrics roots/thsm.prom`);
        expect(readFileSync(at("roots/thsm.prom"), "utf8")).to.include("thsm_audit_findings 0");
        expect(ownerAt("roots/thsm.prom")).to.equal(0);
        untouched = listing("roots");
        await expectExit(2, `thsm audit verify ${source} --metrics service/folder/file`);
        expectUntouched();
      } finally {
        await audit.close();
      }
    });

    it("uses root's privileges only to write or delete files named on the command line, and restore requests for the custodians", async () => {
      const words = ["--root-writer", at("roots"), at("named")];
      const child = fork(thsmProgram, words, { execArgv: [] });
      const answerTo = async (name: string, content?: string): Promise<unknown> => {
        child.send({ path: at(name), content });
        return (await once(child, "message"))[0];
      };
      try {
        for (const name of ["roots/file", "other", "service/restore-1a2b.request"])
          for (const content of ["x", undefined])
            expect(await answerTo(name, content)).to.include("has not named");
        expectUntouched();
        for (const name of ["named", "roots/restore-1a2b.request"])
          for (const content of ["x", undefined]) {
            expect(await answerTo(name, content)).to.equal("");
            expect(existsSync(at(name))).to.equal(content !== undefined);
          }
      } finally {
        child.disconnect();
        await once(child, "exit");
      }
    });

    it("refuses thsm cluster recover with configuration files that belong to two different users", async () => {
      const line = "thsm cluster recover log --as c/operator/operator.toml --as roots/file";
      await expectExit(2, line, "specify the configurations of one user");
    });
  });
});

describe("the error for an output file in a missing directory", function () {
  this.timeout(60_000);
  useDirectory();

  it("names the file, and has an error code and advice", async () => {
    await createFiles(at("c"), smallCluster);
    for (const line of [
      "thsm --config c/operator/operator.toml dashboard --out missing/out",
      "thsm custodian create --name anna --out anna --passphrase-out missing/out",
    ]) {
      const advice = "Correct the path, or create its directory (ERR_INVALID_ARGUMENT)";
      await expectExit(
        2,
        line,
        `cannot use missing/out: no such file or directory (ENOENT). ${advice}`,
      );
    }
    await expectExit(2, "thsm enroll node n --out c/plan.toml/n", "(ENOTDIR). Correct the path");
    expect(existsSync(at("missing"))).to.equal(false);
  });
});
