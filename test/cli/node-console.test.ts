/** @module A node's administrator approves exactly the requests that the requester's fingerprint identifies. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Command } from "commander";
import { addConsoleCommands } from "../../src/cli/node-console.js";
import { fingerprintsOf } from "../../src/identity/approvals.js";
import { NodeConsole, type ShownRedeal } from "../../src/identity/console.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";

const request = (name: string, key: string, reason = "yearly renewal"): ShownRedeal => ({
  hash: name.repeat(64),
  key: key.repeat(32),
  label: key,
  token: "dns",
  client: "ns1",
  reason,
  expires: "2030-01-01T00:00:00.000Z",
  threshold: 2,
  nextThreshold: 2,
  holders: ["n1", "n2"],
  next: ["n1", "n2"],
  fingerprints: ["", ""],
  lost: [],
  needed: 2,
  approved: [],
});
const honest = [request("a", "1"), request("b", "2")];
const requests = honest.map(({ hash }) => ({ hash, awaited: ["n1", "n2"] }));
const fingerprint = fingerprintsOf(requests)[0]?.fingerprint ?? "";

describe("thsm node approve", () => {
  let dataDir: string;
  let console: NodeConsole;
  beforeEach(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-console-"));
    writeFileSync(join(dataDir, "node.toml"), `dataDir = "${dataDir}"\n`, { mode: 0o600 });
    console = await NodeConsole.open(dataDir);
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  const show = (redeals: ShownRedeal[]): Promise<void> =>
    console.show({ node: "n1", fingerprint: "", redeals });
  async function approve(...flags: string[]): Promise<void> {
    const program = new Command().option("--config <file>").option("--quiet");
    addConsoleCommands(program.command("node"), program);
    const config = ["--quiet", "--config", join(dataDir, "node.toml")];
    await program.parseAsync([...config, "node", "approve", ...flags], { from: "user" });
  }

  it("approves the requests of the fingerprint, and not those of another run", async () => {
    await show([...honest, request("c", "3", "another run")]);
    const approving = approve("--fingerprint", fingerprint.toUpperCase());
    await eventually("both are approved", async () => (await console.verdicts()).size >= 2);
    await show([]);
    await approving;
    expect([...(await console.verdicts()).keys()]).to.have.members(honest.map(({ hash }) => hash));
  });

  const forgeries: [string, ShownRedeal[]][] = [
    ["repeats a request with another one-time key", [...honest, request("c", "1")]],
    ["adds a key", [...honest, request("c", "3")]],
    ["replaces a request", [request("c", "1"), request("b", "2")]],
  ];
  for (const [what, shown] of forgeries) {
    it(`approves nothing if a copy of the client ${what}`, async () => {
      await show(shown);
      await failure(() => approve("--fingerprint", fingerprint), "ERR_INVALID_ARGUMENT");
      expect((await console.verdicts()).size).to.equal(0);
    });
  }

  for (const flags of [
    ["--fingerprint", fingerprint],
    ["--yes", ...honest.map(({ hash }) => hash)],
  ]) {
    it(`approves an avoidable dealer by ${flags[0]} only with --allow-dealer`, async () => {
      await show([request("a", "1"), Object.assign(request("b", "2"), { avoidsResharing: true })]);
      await failure(() => approve(...flags), "ERR_INVALID_ARGUMENT");
      expect((await console.verdicts()).size).to.equal(0);
      const approving = approve("--allow-dealer", ...flags);
      await eventually("both are approved", async () => (await console.verdicts()).size === 2);
      await show([]);
      await approving;
    });
  }

  it("refuses two hashes for one key", async () => {
    const shown = [...honest, request("c", "1")];
    await show(shown);
    await failure(() => approve("--yes", ...shown.map(({ hash }) => hash)), "ERR_INVALID_ARGUMENT");
    expect((await console.verdicts()).size).to.equal(0);
  });
});
