/** @module Faults that a real Knot does not produce on demand: dropped commands, a forged list, and a link in place of its socket. */
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { Control, type Output } from "../../src/knot/control.js";
import { keyWith, zoneFileOf } from "../../src/knot/key-lists.js";
import { takeoverLead } from "../../src/knot/serials.js";
import { Signer } from "../../src/knot/signer.js";
import { Transactions } from "../../src/knot/transactions.js";
import { runThsm } from "../support/commands.js";
import { failure } from "../support/errors.js";
import { needs, root } from "../support/needs.js";

const soaOf = (zone: string): string => `[${zone}] ${zone} 60 SOA ns. admin. 10 1 1 1 1\n`;

/** Drops one command without an error, as Knot does during a reload. */
class DroppingKnot extends Control {
  isOpen = false;
  isFrozen = false;
  #dropped: string | undefined;

  constructor(dropped: string) {
    super([]);
    this.#dropped = dropped;
  }

  override attempt(command: string): Promise<Output> {
    if (command === this.#dropped) this.#dropped = undefined;
    else if (/begin|commit|abort/.test(command)) this.isOpen = command === "zone-begin";
    else if (/freeze|thaw/.test(command)) this.isFrozen = command === "zone-freeze";
    const text = {
      "zone-get": soaOf("a."),
      "zone-status": `[a.] role: slave | serial: 10${this.isOpen ? " | transaction: open" : ""}${this.isFrozen ? " | freeze: yes" : ""}\n`,
    }[command];
    return Promise.resolve({ text: text ?? "", errors: [] });
  }

  override async runAll([[command = ""] = []]: string[][]): Promise<string> {
    return (await this.attempt(command)).text;
  }

  override complete(_seconds: number, command: string): Promise<Output> {
    return this.attempt(command);
  }
}

describe("the control of a Knot signer in an active/standby pair", () => {
  let dir: string;
  beforeEach(() => (dir = mkdtempSync(join(tmpdir(), "thsm-knot-"))));
  afterEach(() => rmSync(dir, { recursive: true }));

  it("reports a commit that Knot has dropped, and aborts the transaction", async () => {
    const knot = new DroppingKnot("zone-commit");
    await failure(
      () => new Transactions(knot, dir).raiseSerials(new Map([["a.", 20]])),
      "ERR_NAME_SERVER",
    );
    expect(knot).to.include({ isOpen: false, isFrozen: false });
  });

  it("leaves no zone frozen after Knot has dropped a thaw command", async () => {
    const knot = new DroppingKnot("zone-thaw");
    await failure(
      () => new Transactions(knot, dir).raiseSerials(new Map([["a.", 20]])),
      "ERR_NAME_SERVER",
    );
    expect(knot.isFrozen).to.equal(false);
    expect(readdirSync(dir)).to.deep.equal([]);
  });

  it("does not parse the output of a knotc that has not finished", async () => {
    const control = Control.atSocket("");
    const output = { text: "[a.] a. 60 RRSIG SOA 13", errors: ["too slow"], isUnfinished: true };
    control.attempt = () => Promise.resolve(output);
    expect(await control.apexes()).to.deep.equal({ ...output, records: [] });
  });

  it("ignores a forged key list whose serial is so high that no takeover could exceed it", async () => {
    const peer = "odd.signer.invalid.";
    const keys = [
      keyWith({ id: "ab", dnskey: "AQADDQEB", ksk: true, zsk: true, isPublicOnly: false }),
    ];
    const lists = [
      { zone: "a.", since: takeoverLead + 11, revision: 1, keys },
      { zone: "forged.", since: 2 ** 31 - 1, revision: 1, keys },
    ];
    const zones = ["a.", "forged.", "even.signer.invalid.", peer];
    const answers: Record<string, string> = {
      "conf-read": [
        `database.storage = ${dir}`,
        ...zones.map((zone) => `zone.domain = ${zone}`),
        `zone[${peer}].master = peer`,
        ...lists.map(({ zone }) => `zone[${zone}].dnssec-signing = on`),
        "template[default].serial-modulo = 0/2",
      ].join("\n"),
      "zone-read -- @": zones.map(soaOf).join(""),
      [`zone-read ${peer}`]: zoneFileOf(lists, 10).replaceAll(/^\d+/gm, `$&.${peer}`),
    };
    const signer = new Signer({ socket: "", knotConfig: "" });
    signer.control.attempt = (...command) =>
      Promise.resolve({ text: answers[command.join(" ")] ?? "", errors: [] });
    expect([...(await signer.survey()).copies.keys()]).to.deep.equal(["a."]);
  });

  needs(root).it("refuses, as root, a link in place of Knot's socket", async () => {
    const [socket, link] = [join(dir, "other.sock"), join(dir, "knot.sock")];
    const server = createServer((client) => client.destroy()).listen(socket);
    await once(server, "listening");
    symlinkSync(socket, link);
    const { text } = await runThsm(["knot", "status", "--socket", link]).finally(() =>
      server.close(),
    );
    expect(text).to.include("is not a socket");
  });
});
