/** @module The small schedule, with what the machine allows: networks of its own, or processes that are killed and frozen. */
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { natsServers } from "../../support/nats-servers.js";
import { run, succeed } from "../../support/run.js";

const program = fileURLToPath(new URL("../../../tools/faults/main.js", import.meta.url));

describe("a cluster with one faulty NATS server", function () {
  this.timeout(300_000);

  it("signs without interruption, and leaves a clean audit log", async function () {
    const newest = natsServers.at(-1) ?? "";
    const version = await succeed(newest, ["--version"]);
    // A leader of 2.9 that was away forgets what others have stored meanwhile.
    const faults = version.text.includes("v2.9.") ? ["--only", "kill-leader"] : [];
    const how = ["--small", "--bits", "1024", "--nats", newest, ...faults];
    // A run that hangs ends before the test does, so that its output shows where.
    const timeoutMs = this.timeout() - 10_000;
    const { code, text } = await run(process.execPath, [program, ...how], { timeoutMs });
    expect(code, text).to.equal(0);
    expect(text).to.match(/[1-9]\d* signatures; [1-9]/);
  });
});
