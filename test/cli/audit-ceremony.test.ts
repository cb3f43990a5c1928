/** @module The transcript of a ceremony: from an export, against altered SKRs, with ssh-keygen, and in the report. */
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import {
  auditStatements,
  compareSkr,
  transcriptWith,
  type Transcript,
} from "../../src/audit/index.js";
import { signedDataOf } from "../../src/keys/ceremony/bundle.js";
import {
  formatKeyFile,
  parseKeyFile,
  selectRrset,
  type Block,
  type KeyFile,
} from "../../src/keys/ceremony/key-file.js";
import { selectContent } from "../../src/keys/ceremony/plan.js";
import {
  formatStatement,
  parseStatement,
  statementId,
} from "../../src/keys/ceremony/statement-text.js";
import type { SignStatement } from "../../src/keys/ceremony/statement.js";
import { collectReport } from "../../src/admin/auditing/views/collect.js";
import { renderPage } from "../../src/admin/auditing/views/page.js";
import { dataOf } from "../../src/dns/dnskey.js";
import { publicNumbersOf } from "../../src/keys/group-key.js";
import { dnskeyOf, publicKeyObject } from "../../src/keys/public-key.js";
import { memoryHistory } from "../audit/audited.js";
import { approvers, cdsInputOf, GuardedHistory, inputOf } from "../audit/guarded-history.js";
import { exampleKey, examplePlan, role, start } from "../keys/ceremony/examples.js";
import { run } from "../support/run.js";
import { sshSignerOf } from "../support/ssh-signer.js";
import { thresholdKeyOf } from "../../src/keys/threshold-key.js";
import { AuditCommand } from "./audit-command.js";

async function transcriptIn(history: GuardedHistory, text: string): Promise<Transcript> {
  const { transcripts } = await auditStatements(
    memoryHistory(history.streams),
    history.cluster,
    history.key,
  );
  return transcriptWith(transcripts, statementId(text));
}

describe("thsm ceremony audit", function () {
  this.timeout(120_000);
  let history: GuardedHistory;
  let command: AuditCommand;
  let transcript: Transcript;
  let skr: KeyFile;
  let vetoed: string;

  before(async () => {
    history = new GuardedHistory();
    history.pause(1000 * (start - history.start));
    history.guard();
    const ksk = dnskeyOf(
      publicKeyObject(publicNumbersOf(thresholdKeyOf(history.record.proposal))),
      ["sha256"],
    );
    const zsk = `example.com. 3600 IN DNSKEY 256 3 8 ${Buffer.from(ksk.key).toString("base64")}`;
    const ksr = [start, start + 2_000_000].map(
      (time) => `;; KeySigningRequest 1.0 ${time}\n${zsk}\n`,
    );
    const plan = await examplePlan(
      { sign: [role(ksk)], cds: [role(ksk)] },
      `${ksr.join("")};; KeySigningRequest 1.0 generated\n`,
    );
    const head = parseStatement(history.signText()) as SignStatement;
    const text = history.submit(formatStatement({ ...head, ...selectContent(plan, head.key) }), [
      ...approvers,
      ...approvers,
      sshSignerOf("stranger"),
    ]);
    const signed = (block: Block, session = history.session): Block => ({
      ...block,
      rrsigs: block.rrsigs.map((rrsig) => {
        const { body } = history.signed(
          session,
          inputOf(signedDataOf(head, rrsig, rrsig.type, selectRrset(block, rrsig.type))),
        );
        return {
          ...rrsig,
          signature: Buffer.from(history.signatures(body, [1, 2]).join(), "base64url"),
        };
      }),
    });
    skr = { ...plan, blocks: plan.blocks.map((block) => signed(block)) };
    signed(plan.blocks.at(-1)!, history.openSession());
    vetoed = history.submit(history.guardText({ quorum: 1 }));
    history.veto(vetoed, approvers[2]);
    history.receipts("statement-closed", vetoed, ["bob"]);
    transcript = await transcriptIn(history, text);
    command = await AuditCommand.over(history);
  });
  after(() => command.close());

  async function thsm(code: number, id: string, out: string, file?: KeyFile): Promise<string> {
    if (file) writeFileSync(command.path("skr"), formatKeyFile(file, "SignedKeyResponse", start));
    const flags = [
      "--jobs",
      "1",
      "--out",
      command.path(out),
      ...(file ? ["--skr", command.path("skr")] : []),
    ];
    const outcome = await command.run("ceremony", "audit", id.slice(0, 12), ...flags);
    expect(outcome.code, outcome.text).to.equal(code);
    return outcome.text;
  }

  const runCommands = (screen: string, out: string) =>
    run("sh", ["-ec", screen.match(/^(ssh-keygen|sha256sum) .*/gm)!.join("\n")], {
      cwd: command.path(out),
    });

  it("writes a transcript that ssh-keygen verifies, unless the statement is altered", async () => {
    const screen = await thsm(0, transcript.id, "q1", skr);
    expect(screen).to.include(`${3 * skr.blocks.length} matching RRSIGs and 0 differences`);
    const { code, text } = await runCommands(screen, "q1");
    expect(code, text).to.equal(0);
    expect(text.match(/Good "thsm-approve"/g)).to.have.length(approvers.length);
    expect(text).to.include(
      `${transcript.id}  statement.txt\n${history.record.guardId}  guard.txt`,
    );
    expect(readFileSync(command.path("q1/transcript.txt"), "utf8")).to.match(
      new RegExp(`DNSKEY .* ${transcript.rrsigs[0]?.rid} +knot .* ada, bob`),
    );
    expect(await thsm(2, statementId(vetoed), "q1")).to.include("ERR_CONFLICT");
    appendFileSync(command.path("q1/statement.txt"), "\n");
    expect((await runCommands(screen, "q1")).code).to.not.equal(0);
  });

  it("writes a guard's veto, and lists it in the key's history", async () => {
    const { text } = await runCommands(await thsm(0, statementId(vetoed), "v"), "v");
    expect(text).to.include('Good "thsm-veto" signature for a3');
    const listed = await command.thsm("key", history.key, "--guards", "--jobs", "1");
    expect(listed.code, listed.text).to.equal(0);
    expect(listed.text).to.match(
      /First guard.*Ceremony.*New guard.*VETOED by +a3.*veto stored by +bob/s,
    );
  });

  it("exits with 3 if the SKR lacks a key set of the statement, and with 2 for an unknown statement", async () => {
    expect(
      await thsm(3, transcript.id, "cut", { ...skr, blocks: skr.blocks.slice(0, -1) }),
    ).to.include("missing from the SKR");
    expect(await thsm(2, "0".repeat(12), "none")).to.include("has no statement");
  });

  it("reports each kind of change to an SKR", async () => {
    const first = skr.blocks[0]!;
    const extra = { type: 48, data: dataOf(exampleKey("planted")) };
    const changes: [Partial<Block>, string][] = [
      [{ records: [...first.records, extra] }, "does not approve"],
      [{ ttl: 1 }, "does not approve"],
      [{ time: 1 }, "not valid when"],
      [{ rrsigs: first.rrsigs.slice(1) }, "has no RRSIG"],
      [
        { rrsigs: first.rrsigs.map((one) => Object.assign({}, one, { tag: one.tag ^ 1 })) },
        "has no RRSIG",
      ],
      [
        { rrsigs: first.rrsigs.map((one) => Object.assign({}, one, { signature: Buffer.of(1) })) },
        "does not have this signature",
      ],
    ];
    for (const [change, expected] of changes) {
      const blocks = skr.blocks.with(0, { ...first, ...change });
      expect(compareSkr(transcript, { ...skr, blocks }).differences.join()).to.include(expected);
    }
    const text = formatKeyFile(skr, "SignedKeyResponse", start).replace(
      "RRSIG DNSKEY 8 2",
      "RRSIG DNSKEY 8 1",
    );
    expect(
      compareSkr(transcript, await parseKeyFile(text, "SignedKeyResponse")).differences,
    ).to.have.length(1);
    expect(compareSkr(transcript, { ...skr, zone: "org." }).differences).to.have.length(1);
    expect(compareSkr({ ...transcript, state: "vetoed" }, skr).differences).to.have.length(1);
  });

  it("reports no difference if the SKR holds only the statement's last key set", () => {
    expect(
      compareSkr(transcript, { ...skr, blocks: skr.blocks.slice(-1) }).differences,
    ).to.deep.equal([]);
  });

  it("lists a statement's signature that the client did not record, but no signature over other data", async () => {
    const other = new GuardedHistory();
    other.guard();
    const text = other.submit(other.signText());
    const asked = other.request(other.session, cdsInputOf(text));
    for (const party of [1, 2]) other.answer(party, asked);
    other.signed(other.session, { ...cdsInputOf(text), inputs: [other.digest("other")] });
    expect((await transcriptIn(other, text)).rrsigs.map(({ rid }) => rid)).to.deep.equal([
      asked.body.rid,
    ]);
    const unsubmitted = other.signText();
    other.veto(unsubmitted);
    expect(await transcriptIn(other, unsubmitted)).to.deep.include({
      state: "vetoed",
      approvals: [],
    });
  });

  it("has its transcript included in the HTML audit report", async () => {
    const page = renderPage(await collectReport(memoryHistory(history.streams), history.cluster));
    for (const part of [
      transcript.text,
      "-n thsm-veto",
      transcript.approvals[0]!.signature,
      ...transcript.rrsigs.map(({ rid }) => rid),
    ])
      expect(page).to.include(part);
  });
});
