import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect } from "chai";
import { HsmError } from "../../src/base/errors.js";
import { lockDirectory } from "../../src/identity/process-lock.js";
import { rejection } from "../support/errors.js";
import { eventually } from "../support/eventually.js";
import { mountNamespaces, needs } from "../support/needs.js";
import { run, succeed } from "../support/run.js";

const module = new URL("../../src/identity/process-lock.js", import.meta.url);

/** Arguments of a Node.js that takes the lock, says so, and does something more. */
function holding({ href }: URL, directory: string, more: string): string[] {
  const code = `const { lockDirectory } = await import(${JSON.stringify(href)});
    const directory = ${JSON.stringify(directory)};
    await lockDirectory(directory);
    console.log("held");
    ${more}`;
  return ["--input-type=module", "-e", code];
}

describe("the lock of a data directory", () => {
  let directory: string;
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), "thsm-lock-"))));
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  it("is granted to exactly one of many concurrent processes", async () => {
    const results = await Promise.allSettled(
      Array.from({ length: 50 }, () => lockDirectory(directory)),
    );
    expect(results.filter(({ status }) => status === "fulfilled")).to.have.length(1);
    expect(await readdir(directory)).to.deep.equal(["lock.1"]);
    const { code, message } = await rejection(lockDirectory(directory), HsmError);
    expect(code).to.equal("ERR_CONFLICT");
    expect(message).to.contain(String(process.pid));
  });

  it("passes from a dead process to exactly one of many waiting ones", async () => {
    const release = await lockDirectory(directory);
    const holder = await readFile(join(directory, "lock.1"), "utf8");
    await release();
    const [pid = "", started = "", boot = ""] = holder.trim().split(" ");
    for (const dead of [
      "",
      `4194305 ${started} ${boot}\n`,
      // The same number, but an earlier process, or an earlier boot.
      `${pid} ${Number(started) - 1} ${boot}\n`,
      `${pid} ${started} 00000000-0000-0000-0000-000000000000\n`,
    ]) {
      const [name = ""] = await readdir(directory);
      await writeFile(join(directory, name), dead);
      const results = await Promise.allSettled(
        Array.from({ length: 50 }, () => lockDirectory(directory)),
      );
      const releases = results.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
      expect(releases).to.have.length(1);
      await releases[0]?.();
    }
    expect(await readdir(directory)).to.deep.equal(["lock.5"]);
  });

  needs(mountNamespaces()).it(
    "is held in another PID namespace as well, until its holder is killed",
    async () => {
      const namespace = ["--pid", "--fork", "--mount-proc", "--kill-child"];
      const isRoot = process.getuid?.() === 0;
      const child = spawn("unshare", [
        ...(isRoot ? [] : ["--user", "--map-current-user"]),
        ...namespace,
        process.execPath,
        ...holding(module, directory, `await new Promise(() => setInterval(() => {}, 1000));`),
      ]);
      try {
        const [text] = (await once(child.stdout, "data")) as [Buffer];
        expect(text.toString()).to.equal("held\n");
        const { code, message } = await rejection(lockDirectory(directory), HsmError);
        expect(code).to.equal("ERR_CONFLICT");
        expect(message).to.contain(
          "in use by process 1 in another container or on another machine",
        );
      } finally {
        child.kill("SIGKILL");
      }
      await eventually("its end", () => lockDirectory(directory).catch(() => undefined));
    },
  );

  it("is respected if its holder runs version 0.1.0, which uses no kernel lock", async () => {
    const release = await lockDirectory(directory);
    const holder = await readFile(join(directory, "lock.1"), "utf8");
    await release();
    await writeFile(join(directory, "lock.1"), holder);
    const { message } = await rejection(lockDirectory(directory), HsmError);
    expect(message).to.contain(
      `in use by process ${process.pid}: only one process may use it at a time`,
    );
  });

  it("falls back to the flock program without the addon, and to nothing weaker", async () => {
    const copy = join(directory, "copy");
    for (const file of [
      "base/errors.js",
      "base/native/kernel.js",
      "base/process/conceal.js",
      "base/process/files.js",
      "base/process/proc-stat.js",
      "base/process/trust.js",
      "base/process/users.js",
      "base/util/small-file.js",
      "identity/drafts.js",
      "identity/process-lock.js",
      "identity/secret-file.js",
    ]) {
      await cp(new URL(`../../src/${file}`, import.meta.url), join(copy, file));
    }
    await writeFile(join(copy, "package.json"), '{"type":"module"}');
    const script = holding(
      pathToFileURL(join(copy, "identity/process-lock.js")),
      directory,
      `await lockDirectory(directory).catch((error) => console.log(error.code));`,
    );
    expect((await succeed(process.execPath, script)).text).to.equal("held\nERR_CONFLICT\n");
    const without = await run(process.execPath, script, { env: { PATH: directory } });
    expect(without.text).to.match(/cannot lock .*npm run build.*install flock/);
    expect(await readdir(directory)).to.have.members(["copy", "lock.1"]);
    await writeFile(join(copy, "flock"), `#!/bin/sh\necho "$THSM_PIN." >${copy}/seen\n`, {
      mode: 0o755,
    });
    await run(process.execPath, script, { env: { PATH: copy, THSM_PIN: "1234" } });
    expect(await readFile(join(copy, "seen"), "utf8"), "flock's environment").to.equal(".\n");
  });

  it("fails, and leaves no file behind, if nothing can be written to the disk", async () => {
    const code = `const { lockDirectory } = await import(${JSON.stringify(module.href)});
      await lockDirectory(${JSON.stringify(directory)}).then(() => console.log("held"), (error) => console.log(error.code));`;
    // Files may not grow: what a full disk says, but for the word.
    const script = 'ulimit -f 0; exec "$0" --input-type=module -e "$1"';
    const { text } = await succeed("sh", ["-c", script, process.execPath, code]);
    expect(text).to.equal("EFBIG\n");
    expect(await readdir(directory)).to.deep.equal([]);
  });

  it("is not held by a zombie process", async () => {
    const release = await lockDirectory(directory);
    await release();
    const boot = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
    // A shell that becomes a program which never waits for the child that it inherits.
    const parent = spawn("sh", ["-c", "sleep 60 & echo $!; exec sleep 60"]);
    try {
      const [text] = (await once(parent.stdout, "data")) as [Buffer];
      const pid = text.toString().trim();
      // The shell itself would reap a child that ends before the exec.
      const command = (): Promise<string> => readFile(`/proc/${parent.pid}/comm`, "utf8");
      await eventually("the exec", async () => (await command()) === "sleep\n");
      process.kill(Number(pid), "SIGKILL");
      const stat = await eventually("the zombie", async () => {
        const line = await readFile(`/proc/${pid}/stat`, "utf8");
        const fields = line.slice(line.lastIndexOf(")") + 2).split(" ");
        return fields[0] === "Z" ? fields : undefined;
      });
      await writeFile(join(directory, "lock.1"), `${pid} ${stat[19]} ${boot}\n`);
      await lockDirectory(directory);
      expect(await readdir(directory)).to.deep.equal(["lock.2"]);
    } finally {
      parent.kill("SIGKILL");
    }
  });
});
