/** @module A node's administrator approves exactly the requests that the requester's fingerprint identifies. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Command } from "commander";
import { nodeGroup } from "../../src/cli/node.js";
import { register } from "../../src/cli/register.js";
import { groupByFingerprint } from "../../src/identity/approvals.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";
import type { ShownRedeal } from "../../src/identity/approvals/requests.js";
import { Mailbox } from "../../src/identity/approvals/mailbox.js";
import { statementId, formatStatement } from "../../src/keys/ceremony/statement-text.js";
import { exampleGuard } from "../keys/ceremony/examples.js";
import { sshSignerOf } from "../support/ssh-signer.js";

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
const byCode = (code: string): string[] => ["--kind", "redeal", "--code", code, "--confirm"];
const codeOf = (...shown: ShownRedeal[]): string =>
  groupByFingerprint(shown.map(({ hash }) => ({ hash, awaited: ["n1", "n2"] })))[0]!.fingerprint;
const fingerprint = codeOf(...honest);

describe("thsm node approve", function () {
  // The command waits five seconds for each request that it does not find.
  this.timeout(120_000);
  let dataDir: string;
  let console: Mailbox<"redeal">;
  beforeEach(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-console-"));
    writeFileSync(join(dataDir, "node.toml"), `dataDir = "${dataDir}"\n`, { mode: 0o600 });
    console = await new Mailbox(dataDir, "redeal").open();
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  const show = (redeals: ShownRedeal[]): Promise<void> =>
    console.show({ version: 1, node: "n1", fingerprint: "", redeals });
  const approved = async (): Promise<string[]> =>
    [...(await console.verdicts()).values()].flatMap(({ covers }) => covers);
  async function approve(...flags: string[]): Promise<void> {
    const program = new Command().option("--config <file>").option("--quiet");
    register(program, "node", nodeGroup);
    const config = ["--quiet", "--config", join(dataDir, "node.toml")];
    await program.parseAsync([...config, "node", "approve", ...flags], { from: "user" });
  }

  it("approves the requests that the given fingerprint covers, and no requests from another run of the client's command", async () => {
    await show([...honest, request("c", "3", "another run")]);
    const approving = approve(...byCode(fingerprint.toUpperCase()));
    await eventually("both are approved", async () => (await approved()).length >= 2);
    await show([]);
    await approving;
    expect(await approved()).to.have.members(honest.map(({ hash }) => hash));
  });

  it("waits for requests that the node has not listed yet", async () => {
    await show([]);
    const requireListing = Reflect.get(Mailbox.prototype, "requireListing");
    let looks = 0;
    // The requests arrive only after the command has looked for them several times.
    Mailbox.prototype.requireListing = async function (this: Mailbox<"redeal">) {
      if (++looks === 6) await show(honest);
      if ((await approved()).length === 2) await show([]);
      return await requireListing.call(this);
    };
    try {
      await approve(...byCode(fingerprint));
    } finally {
      Mailbox.prototype.requireListing = requireListing;
    }
    expect(await approved()).to.have.members(honest.map(({ hash }) => hash));
  });

  const forgeries: [string, ShownRedeal[]][] = [
    ["repeats a request with another one-time key", [...honest, request("c", "1")]],
    ["adds a key", [...honest, request("c", "3")]],
    ["replaces a request", [request("c", "1"), request("b", "2")]],
  ];
  for (const [what, shown] of forgeries) {
    it(`approves nothing if a clone of the requesting client ${what}`, async () => {
      await show(shown);
      await failure(() => approve(...byCode(fingerprint)), "ERR_INVALID_ARGUMENT");
      expect((await approved()).length).to.equal(0);
    });
  }

  it("approves a redeal that needlessly uses a dealer only if --allow-dealer is given", async () => {
    await show([request("a", "1"), Object.assign(request("b", "2"), { avoidsResharing: true })]);
    await failure(() => approve(...byCode(fingerprint)), "ERR_INVALID_ARGUMENT");
    expect((await approved()).length).to.equal(0);
    const approving = approve("--allow-dealer", ...byCode(fingerprint));
    await eventually("both are approved", async () => (await approved()).length === 2);
    await show([]);
    await approving;
  });

  it("accepts the fingerprint even if this node has already approved the requests automatically", async () => {
    await show(honest.map((one) => Object.assign({}, one, { approved: ["n1"] })));
    await approve(...byCode(fingerprint));
    expect(await approved()).to.have.length(2);
  });

  it("approves nothing if the typed code is of the wrong kind, is too short, or could be copied from the console", async () => {
    const text = formatStatement(exampleGuard([sshSignerOf("ann"), sshSignerOf("ben")]));
    const [id, roster, hash] = [statementId(text), "d".repeat(64), "a".repeat(64)];
    await show(honest);
    const guards = await new Mailbox(dataDir, "guard").open();
    const guard = {
      text,
      present: "",
      label: "ksk",
      client: "c1",
      needsApproval: true,
      secondsLeft: 0,
    };
    await guards.show({ version: 1, guards: [{ ...guard, verdict: "approve" }] });
    const proposal = {
      hash: roster,
      version: 2,
      changes: [],
      warnings: [],
      needed: 2,
      approved: [],
      isDone: true,
    };
    await new Mailbox(dataDir, "roster").show({
      version: 1,
      fingerprint: "",
      proposals: [proposal],
    });
    const codes = { guard: id, redeal: fingerprint, roster: roster.slice(0, 40) };
    const mixed = Object.keys(codes).flatMap((kind) =>
      Object.entries(codes).flatMap(([other, code]) =>
        other === kind ? [] : [["--kind", kind, "--code", code, "--confirm"]],
      ),
    );
    const wrong = [
      ...mixed,
      ["--kind", "redeal", "--code", hash, "--confirm"],
      ...[id, id.slice(0, 40), fingerprint, `guard:${id}`, `redeal:${fingerprint}`].map((code) => [
        "--code",
        code,
        "--confirm",
      ]),
      ...["", id.slice(0, 47), id.slice(-16)].map((code) => [
        "--kind",
        "guard",
        "--code",
        code,
        "--confirm",
      ]),
      ["--kind", "guard", "--code", id],
    ];
    await Promise.all(wrong.map((flags) => failure(approve(...flags), "ERR_INVALID_ARGUMENT")));
    const files = (): string[] =>
      ["console", "guards"].flatMap((one) => readdirSync(join(dataDir, one)));
    expect(files()).to.have.members(["state.json", "state.json", "roster.json"]);
    await approve("--kind", "guard", "--code", id.slice(0, 48), "--confirm");
    await approve("--code", codes.roster, "--confirm");
    expect(files())
      .to.have.length(5)
      .and.include.members([id, `roster-${roster}`]);
  }).timeout(60_000);

  it("refuses to approve a second request for a key while an approved request for that key is open", async () => {
    const first = Object.assign(request("a", "1"), { approved: ["n1"] });
    const second = request("c", "1", "another run");
    await show([first, second]);
    await approve(...byCode(codeOf(first)));
    await failure(() => approve(...byCode(codeOf(second))), "ERR_INVALID_ARGUMENT");
    expect(await approved()).to.deep.equal(["a".repeat(64)]);
  });

  it("refuses to approve two requests for the same key", async () => {
    const shown = [...honest, request("c", "1")];
    await show(shown);
    await failure(() => approve(...byCode(codeOf(...shown))), "ERR_INVALID_ARGUMENT");
    expect((await approved()).length).to.equal(0);
  });
});
