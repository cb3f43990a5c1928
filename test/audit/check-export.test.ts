/** @module examples/check-export.py on honest and changed exports. Each change comes with a correct manifest. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { writeHistory } from "../../src/audit/history/export.js";
import { formatNote } from "../../src/streams/checkpoint/note.js";
import type { KeptStream } from "../../src/streams/wire/subjects.js";
import { checkExport, cryptography } from "../support/export-checker.js";
import { needs } from "../support/needs.js";
import { succeed, type Outcome } from "../support/run.js";
import { memoryHistory } from "./audited.js";
import { noteOf, publish } from "./checkpoint-notes.js";
import { historyWithClaimedEpochs, honestHistory, type HistoryBuilder } from "./history.js";

type Change = (history: HistoryBuilder) => unknown;

/** Renumbers the later entries, so that no gap shows. */
function remove({ streams }: HistoryBuilder, stream: KeptStream, index: number): void {
  streams[stream].splice(index, 1);
  for (const [at, entry] of streams[stream].entries()) entry.seq = at + 1;
}

/** Publishes a result with these fields, after the answers of `answering`. */
function claim(history: HistoryBuilder, answering: number[], fields: object = {}): void {
  const asked = history.request(history.openSession());
  for (const party of answering) history.answer(party, asked);
  history.result(asked, [1, 2], fields);
}

const changes: Readonly<Record<string, readonly [Change, RegExp]>> = {
  "an edited payload": [
    ({ streams: { THSM_KEY } }) =>
      (THSM_KEY[0]!.payload = Buffer.from(String(THSM_KEY[0]!.payload).replace("ZSK", "KSK"))),
    /THSM_KEY 1: a signature is invalid/,
  ],
  "an edited subject": [
    ({ streams }) => (streams.THSM_AUDIT[0]!.subject = "thsm.v1.audit.node.bob"),
    /THSM_AUDIT 1: a signature is invalid/,
  ],
  "a stripped signature": [({ streams }) => (streams.THSM_REQ[0]!.signature = ""), /1: it is junk/],
  "a gap": [({ streams }) => streams.THSM_KEY.splice(2, 1), /THSM_KEY: entries are missing/],
  "a removed key": [(h) => remove(h, "THSM_KEY", 0), /its key is missing/],
  "a removed request": [(h) => remove(h, "THSM_REQ", 1), /THSM_SHARE \d+: its request is missing/],
  "a removed answer": [(h) => remove(h, "THSM_SHARE", 0), /in the chain is missing/],
  "a removed result": [(h) => remove(h, "THSM_AUDIT", 4), /THSM_AUDIT 5: .* chain is missing/],
  "a wrong link": [
    (h) => h.clientAudit(h.openSession(), "session-closed", { prev: h.digest("other") }),
    /in the chain differs/,
  ],
  "a forked chain": [
    (h) => h.nodeKeyEvent("ada", "erased", { n: 1, prev: "0".repeat(64) }),
    /ada has forked its chain/,
  ],
  "a message in another node's name": [
    (h) => h.nodeKeyEvent("ada", "erased", { node: "bob" }),
    /ada has signed it in another member's name/,
  ],
  "an unknown signer": [(h) => h.openSession("mallory"), /its signer is in none/],
  "a wrong checkpoint": [
    (h) => publish(h, "ada", noteOf(h, "ada", 3, 1), 3),
    /differ from this checkpoint/,
  ],
  "a checkpoint with another node's signature": [
    (h) => publish(h, "ada", noteOf(h, "bob", 3), 3),
    /a signature is invalid/,
  ],
  "a wrong threshold signature": [
    (h) => claim(h, [1, 2], { signatures: [Buffer.alloc(128, 1).toString("base64url")] }),
    /a signature is invalid/,
  ],
  "a result without signatures": [(h) => claim(h, [1, 2], { signatures: [] }), /is malformed/],
  "a result without its answers": [(h) => claim(h, [1]), /answers of its quorum are missing/],
  "a quorum below the threshold": [(h) => claim(h, [1], { quorum: [1] }), /its quorum are missing/],
};

needs(cryptography).describe("examples/check-export.py", function () {
  this.timeout(60_000);
  let dir: string;
  beforeEach(() => void (dir = mkdtempSync(join(tmpdir(), "thsm-check-export-"))));
  afterEach(() => rmSync(dir, { recursive: true }));

  const check = (...more: string[]): Promise<Outcome> =>
    checkExport(join(dir, "cluster.toml"), dir, ...more);
  const write = (name: string, text: string): void => writeFileSync(join(dir, name), text);
  const edit = (name: string, from: RegExp, to: string): void =>
    write(name, readFileSync(join(dir, name), "utf8").replace(from, to));

  async function store(history: HistoryBuilder): Promise<void> {
    await writeHistory(memoryHistory(history.streams), dir);
    write("cluster.toml", stringify(history.clusterFile()));
  }

  function expectOutcome({ code, text }: Outcome, wanted: number, line: RegExp): void {
    expect(text).to.match(line).and.not.include("Traceback");
    expect([code, text.includes("PASSED")], text).to.deep.equal([wanted, wanted === 0]);
  }

  it("passes an honest export, and prints what it has and has not checked", async () => {
    const history = honestHistory();
    for (const size of [1, 5]) publish(history, "ada", noteOf(history, "ada", size), size);
    await store(history);
    const messages = Object.values(history.streams).flat().length;
    const outcome = await check();
    expectOutcome(
      outcome,
      0,
      /2 checkpoints, 6 rsa signatures\n.* cover 5 of 8 .*\nNot checked:\n/,
    );
    expect(outcome.text).to.include(`Verified: ${messages} messages`);
  });

  it("passes an export with redeals and refreshes, even if refused dealings claim the same epochs", async () => {
    await store(historyWithClaimedEpochs());
    expectOutcome(await check(), 0, / 2 rsa signatures/);
  });

  for (const release of ["0.3.0", "0.4.0", "0.5.0"]) {
    it(`passes the compressed archive of release ${release}`, async () => {
      const archive = `test/released/${release}-roster.tar.gz`;
      await succeed("tar", ["-xzf", archive, "-C", dir, "./aud", "./aud-state"]);
      const outcome = await checkExport(`${dir}/aud/cluster.toml`, `${dir}/aud-state/000001`);
      expectOutcome(outcome, 0, /5 ed25519 signatures, 3 p256 signatures, 3 p384 signatures/);
    });
  }

  for (const [what, [change, finding]] of Object.entries(changes)) {
    it(`finds ${what}`, async () => {
      const history = honestHistory();
      change(history);
      await store(history);
      expectOutcome(await check(), 1, new RegExp(`^FINDING: .*${finding.source}`, "m"));
    });
  }

  it("finds a file that differs from the manifest", async () => {
    await store(honestHistory());
    edit("THSM_REQ.ndjson", /"time":"2026/, '"time":"2025');
    expectOutcome(await check(), 1, /^FINDING: THSM_REQ: it differs from manifest/m);
  });

  it("detects that the last request was removed only if it is given a checkpoint that covers that request", async () => {
    const history = honestHistory();
    const { seq } = history.request(history.openSession());
    write("old", formatNote(noteOf(history, "ada", seq - 1)));
    write("new", formatNote(noteOf(history, "ada", seq)));
    history.streams.THSM_REQ.pop();
    await store(history);
    expectOutcome(await check(join(dir, "old")), 0, /cover 8 of 8/);
    expectOutcome(await check(join(dir, "new")), 1, /new: requests that it covers are missing/);
  });

  it("accepts a later member's messages only if a roster file or cluster.toml adds that member", async () => {
    const history = honestHistory();
    await store(history);
    const { client, ...file } = history.clusterFile();
    const add = [{ ...client[0], role: "client" }];
    const roster = { proposal: JSON.stringify({ add }), approvals: [] };
    write("cluster.toml", stringify({ ...file, roster: { change: [roster] } }));
    expectOutcome(await check(), 0, /6 rsa signatures/);
    write("cluster.toml", stringify(file));
    expectOutcome(await check(), 1, /its signer is in none/);
    write("cluster.roster-2.json", JSON.stringify(roster));
    expectOutcome(await check(), 0, /6 rsa signatures/);
  });

  it("lets only the newest entries, after the export's `settled` position, refer to missing messages, and counts them", async () => {
    const history = honestHistory();
    const settled = history.streams.THSM_AUDIT.length;
    claim(history, []);
    await store(history);
    edit("bounds.json", /("THSM_AUDIT"[^}]*"settled": )\d+/, `$1${settled}`);
    expectOutcome(await check(), 0, /^- .* the 2 entries after `settled`/m);
  });

  it("does not pass an empty export", async () => {
    const history = honestHistory();
    for (const entries of Object.values(history.streams)) entries.length = 0;
    await store(history);
    expectOutcome(await check(), 2, /^CANNOT CHECK: the export has no threshold signature$/m);
  });

  for (const [what, damage, reason] of [
    ["nothing settled", () => edit("bounds.json", /"settled": \d+/g, '"settled": 0'), /no thresh/],
    ["a later start", () => edit("bounds.json", /"first": 1/, '"first": 2'), /at entry 1/],
    ["evictions", () => edit("bounds.json", /{/, '{"evictions": [[]],'), /had evicted/],
    ["no manifest", () => rmSync(join(dir, "manifest.json")), /manifest.json: .*No such file/],
    ["a missing stream", () => rmSync(join(dir, "THSM_SHARE.ndjson")), /THSM_SHARE: .*No such/],
    ["a cut line", () => edit("THSM_KEY.ndjson", /.{9}\n$/, ""), /THSM_KEY: /],
    ["an empty cluster.toml", () => write("cluster.toml", ""), /toml: 'name' is missing/],
  ] as const) {
    it(`cannot check an export with ${what}`, async () => {
      await store(honestHistory());
      damage();
      expectOutcome(await check(), 2, new RegExp(`^CANNOT CHECK: .*${reason.source}`, "m"));
    });
  }
});
