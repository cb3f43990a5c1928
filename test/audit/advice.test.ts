/** @module docs/security/verify.md: the way to verify an audit log without our code is carried out on a real export. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { writeHistory } from "../../src/audit/history/export.js";
import { run } from "../support/run.js";
import { commandsOf } from "../support/verify-page.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder } from "./history.js";

describe("docs/operate/audit.md", () => {
  describe("verification without Threshold HSM's code", () => {
    const script = commandsOf("Verify an export");
    let directory: string;

    beforeEach(() => {
      directory = mkdtempSync(join(tmpdir(), "thsm-by-hand-"));
    });
    afterEach(() => rmSync(directory, { recursive: true, force: true }));

    async function verify(spoil: (history: HistoryBuilder) => void) {
      const history = new HistoryBuilder({ parties: 5, threshold: 3 });
      for (const node of history.nodes) history.nodeStarted(node);
      const session = history.openSession();
      history.makeKey(session);
      history.signed(session, { parties: [1, 3, 4] });
      history.closeSession(session);
      spoil(history);
      await writeHistory(memoryHistory(history.streams), directory);
      const nodes = history.cluster.nodes.map(({ name, identity, login }) => {
        return { name, identity: identity.text, login };
      });
      writeFileSync(join(directory, "cluster.toml"), stringify({ version: 1, node: nodes }));
      return await run("bash", ["-c", `cd ${directory}\n${script}`]);
    }

    it("an honest history is verified with common tools", async () => {
      const { code, text } = await verify(() => {});
      expect(text).to.match(/Signature Verified Successfully\n[^]*bound to its request/);
      expect(text).to.match(/the chain holds\nSignature Verified Successfully\nthe shares make/);
      expect(code).to.equal(0);
    }).timeout(60_000);

    for (const [what, spoil] of [
      ["a message", (h) => (h.streams.THSM_SHARE[0]!.payload = altered(h, "THSM_SHARE", 0))],
      ["a request", (h) => (h.streams.THSM_REQ[0]!.payload = altered(h, "THSM_REQ", 0))],
      ["the chain", (h) => (h.streams.THSM_AUDIT[0]!.payload = altered(h, "THSM_AUDIT", 0))],
      ["a result", (h) => (h.streams.THSM_REQ[1]!.payload = altered(h, "THSM_REQ", 1))],
    ] as readonly [string, (history: HistoryBuilder) => void][]) {
      it(`verification fails if ${what} was changed`, async () => {
        const { code } = await verify(spoil);
        expect(code).to.not.equal(0);
      }).timeout(60_000);
    }
  });
});

/** A payload that is JSON still: one digit of its time or input is another. */
function altered(
  { streams }: HistoryBuilder,
  stream: "THSM_REQ" | "THSM_SHARE" | "THSM_AUDIT",
  index: number,
): Buffer {
  const text = Buffer.from(streams[stream][index]?.payload ?? []).toString("utf8");
  const changed = text.includes('"inputs":["')
    ? text.replace(
        /("inputs":\[")(.)/,
        (_all, before: string, digit: string) => before + (digit === "0" ? "1" : "0"),
      )
    : text.replace(/(\d)Z"/, (_all, digit: string) => `${(Number(digit) + 1) % 10}Z"`);
  return Buffer.from(changed, "utf8");
}
