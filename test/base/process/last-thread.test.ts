import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { lockDirectory } from "../../../src/identity/process-lock.js";
import { takeDown } from "../../../src/admin/dev/cluster.js";
import { Processes } from "../../../src/admin/dev/processes.js";
import { compile } from "../../support/compile.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";

describe("a process whose main thread has ended before another thread", () => {
  let dir: string;
  let processes: Processes;
  let pid: number;
  let startTime: string | undefined;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-last-thread-"));
    const command = join(dir, "last-thread");
    await compile("test/base/process/last-thread.c", command);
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

  // The dead threads of a process count until its debugger detaches.
  it("does not keep a lock whose flock is free", async () => {
    const boot = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
    await writeFile(join(dir, "lock.1"), `${pid} ${startTime} ${boot}\n`);
    const release = await lockDirectory(dir);
    expect(await readFile(join(dir, "lock.2"), "utf8")).to.match(new RegExp(`^${process.pid} `));
    await release();
  });

  it("is reported if it never exits after SIGKILL", async () => {
    const stuck = new Processes(dir, 50);
    stuck.find = async () => pid;
    const { message } = await failure(stuck.kill("n1"), "ERR_DEADLINE");
    expect(message).to.include(`n1 (process ${pid}) did not exit`);
  });

  it("does not keep the other processes running when its cluster is taken down", async () => {
    await processes.start({ name: "nats", command: "sleep", args: ["60"] });
    const stuck = new Processes(dir, 50);
    stuck.find = async (name) => (name === "n1" ? pid : await processes.find(name));
    await failure(takeDown(dir, stuck), "ERR_DEADLINE");
    expect(await processes.find("nats")).to.equal(undefined);
    expect(await processes.known()).to.deep.equal(["n1"]);
  });
});
