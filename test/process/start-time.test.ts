import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { lockDirectory } from "../../src/identity/process-lock.js";
import { Processes } from "../../src/procedures/dev/processes.js";
import { compile } from "../support/compile.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";

describe("a process whose main thread has ended before another thread", () => {
  let dir: string;
  let processes: Processes;
  let pid: number;
  let startTime: string | undefined;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-last-thread-"));
    const command = join(dir, "last-thread");
    await compile("test/process/last-thread.c", command);
    processes = new Processes(dir);
    pid = await processes.start({ name: "n1", command, args: [] });
    startTime = await eventually("the end of the main thread", async () => {
      const line = await readFile(`/proc/${pid}/stat`, "utf8");
      const fields = line.slice(line.lastIndexOf(")") + 2).split(" ");
      return fields[0] === "Z" ? fields[19] : undefined;
    });
  });
  afterEach(async () => {
    await processes.kill("n1");
    await rm(dir, { recursive: true });
  });

  it("counts as running in a development cluster until its last thread ends", async () => {
    expect(await processes.find("n1")).to.equal(pid);
    expect(await processes.kill("n1")).to.equal(true);
    expect(await processes.find("n1")).to.equal(undefined);
  });

  it("keeps its lock, and is named as a process of this machine", async () => {
    const boot = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
    await writeFile(join(dir, "lock.1"), `${pid} ${startTime} ${boot}\n`);
    const { message } = await failure(lockDirectory(dir), "ERR_CONFLICT");
    expect(message).to.include(`is in use by process ${pid}:`);
    await processes.kill("n1");
    const release = await lockDirectory(dir);
    await release();
  });
});
