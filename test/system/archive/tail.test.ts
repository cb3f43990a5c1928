/** @module `thsm audit tail --cursor-file` feeds a file through kills, failed writes and trimming. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { keptStreams, runArchive, type TailLine } from "../../../src/audit/index.js";
import { shrink } from "../../../src/streams/layout/shrink.js";
import { runThsm } from "../../support/commands.js";
import { thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { waitForSlowNodes } from "../../support/patient-clients.js";
import { replacements } from "../../support/replace.js";
import { procedure } from "../../support/steps.js";
import { startRig, type Rig } from "./rig.js";

describe("thsm audit tail with a cursor file", function () {
  this.timeout(240_000);
  let rig: Rig;
  let child: ChildProcess | undefined;
  before(async () => (rig = await startRig(400)));
  after(async () => {
    child?.kill("SIGKILL");
    await rig.stop();
  });

  const cursor = (): string => join(rig.dir, "tail.cursor");
  const feed = (): string => join(rig.dir, "feed.ndjson");
  const words = (): string[] => [
    "--json",
    "audit",
    "tail",
    "--as",
    rig.auditorFile,
    "--last",
    "1000",
    "--cursor-file",
    cursor(),
  ];

  function start(output: string = feed()): ChildProcess {
    const fd = openSync(output, "a");
    child = spawn(process.execPath, [thsmProgram, ...words()], { stdio: ["ignore", fd, "ignore"] });
    closeSync(fd);
    return child;
  }

  async function end(signal: NodeJS.Signals): Promise<unknown> {
    child?.kill(signal);
    return (await once(child!, "exit"))[0];
  }

  async function lines(): Promise<TailLine[]> {
    const texts = (await readFile(feed(), "utf8")).split("\n").slice(0, -1);
    return texts.map((text) => JSON.parse(text) as TailLine);
  }

  async function awaitEveryEntry(): Promise<void> {
    for (const stream of keptStreams) {
      const { last } = (await rig.reader.state(stream))!;
      await eventually(`every entry of ${stream}`, async () => {
        const own = (await lines()).filter((line) => line.stream === stream && line.seq <= last);
        return new Set(own.map(({ seq }) => seq)).size === last;
      });
    }
    expect((await lines()).filter(({ type }) => type === "junk")).to.deep.equal([]);
  }

  const replace = replacements();
  const step = procedure();

  step("misses nothing after a kill, or after output that could not be written", async () => {
    waitForSlowNodes(replace);
    start();
    await eventually("the cursor file", () => existsSync(cursor()));
    await rig.sign(2);
    await end("SIGKILL");
    await rig.sign(2);
    const saved = await readFile(cursor(), "utf8");
    expect((await once(start("/dev/full"), "exit"))[0]).to.be.above(0);
    expect(await readFile(cursor(), "utf8")).to.equal(saved);
    start();
    await awaitEveryEntry();
    expect(await end("SIGTERM")).to.equal(0);
  });

  step("starts a new line after one that a full disk has cut, and only then", async () => {
    const [before, torn] = [await readFile(feed(), "utf8"), '{"time":"20'];
    expect(before).to.not.include("\n\n");
    await writeFile(feed(), before + torn);
    await rig.sign(1);
    start();
    const read = (): Promise<string> => readFile(feed(), "utf8");
    await eventually("further lines", async () => (await read()).includes("}\n", before.length));
    await end("SIGTERM");
    expect((await read()).slice(before.length).split("\n")[0]).to.equal(torn);
    await writeFile(feed(), (await read()).replace(`${torn}\n`, ""));
  });

  step("reads from the archive what was trimmed while it was stopped", async () => {
    waitForSlowNodes(replace);
    await rig.sign(3);
    await rig.hosts.settled();
    await runArchive({ configFile: rig.auditorFile });
    await rig.hosts.stop("agent-s1");
    await shrink(rig.admin, "THSM_SHARE", 1);
    const { streams } = JSON.parse(await readFile(cursor(), "utf8"));
    expect((await rig.reader.state("THSM_SHARE"))?.first).to.be.above(streams.THSM_SHARE.seq + 1);
    start();
    await awaitEveryEntry();
    await end("SIGTERM");
  });

  step("refuses --quiet, and a damaged cursor file", async () => {
    expect((await runThsm(["--quiet", ...words()])).text).to.contain("--quiet would discard");
    await writeFile(cursor(), "");
    const { code, text } = await runThsm(words());
    expect(text).to.contain("cannot use the cursor file");
    expect(code).to.equal(2);
  });
});
