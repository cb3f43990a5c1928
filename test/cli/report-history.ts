/** @module A history with something of everything in it, for a report to show. */
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { HistoryBuilder } from "../audit/history.js";

export const hostile = '</bdi><script>alert(1)</script> \u202Egpj.exe\u2066 & "quoted" \'\u0007';

/** With names that would like to be more, a lying node, a refusal, an escalation and a failure. */
export function busyHistory(): HistoryBuilder {
  const history = new HistoryBuilder({ parties: 5, threshold: 3 });
  for (const node of history.nodes) history.nodeStarted(node);
  const session = history.openSession();
  history.makeKey(session, { label: hostile });
  for (let i = 0; i < 12; i++) history.signed(session, { parties: [1 + (i % 3), 4, 5] });
  const slow = history.request(session);
  history.answer(1, slow);
  history.answer(2, slow);
  const { rid, inputs } = slow.body;
  const again = history.request(session, { attempt: 2, of: rid, parties: [4], inputs });
  history.answer(4, again);
  history.result(slow, [1, 2, 4], { elapsedMs: 1800 });
  const asked = history.request(session, { parties: [1, 2, 3, 4, 5] });
  const wrong = history.shares(1, history.request(session).body);
  history.answer(1, asked, { shares: wrong });
  for (const party of [2, 3, 4, 5]) history.answer(party, asked);
  history.result(asked, [2, 3, 4], { culprits: ["ada"], evidence: ["00".repeat(32)] });
  const refused = history.request(session, { hash: "sha1", inputs: ["00".repeat(20)] });
  for (const party of refused.body.parties) {
    history.answer(party, refused, { kind: "refusal", code: "ERR_POLICY", reason: hostile });
  }
  const { key } = history;
  history.clientAudit(session, "failure", {
    rid: refused.body.rid,
    key,
    code: "ERR_POLICY",
    reason: hostile,
  });
  history.closeSession(session);
  const other = history.openSession("knot", "zones", `${hostile} 4711`);
  history.signed(other);
  history.closeSession(other);
  return history;
}

export const ksk: string = "a1".repeat(16);
export const zsk: string = "b2".repeat(16);

/** knotd signs twice with the ZSK and once with the KSK. keymgr signs with the KSK, and idle with nothing. The KSK is then destroyed. */
export function twoKeyHistory(zskLabel = "zsk"): HistoryBuilder {
  const history = new HistoryBuilder();
  const [knotd, keymgr, idle] = ["knotd[1]", "keymgr[2]", "idle[3]"].map((name) =>
    history.openSession("knot", "zones", name),
  );
  history.key = zsk;
  history.makeKey(idle!, { label: zskLabel });
  for (let i = 0; i < 2; i++) history.signed(knotd!);
  history.key = ksk;
  history.makeKey(idle!, { label: "ksk" });
  for (const session of [knotd!, keymgr!]) history.signed(session);
  history.clientKeyEvent("destroyed", {});
  for (const session of [knotd!, keymgr!, idle!]) history.closeSession(session);
  return history;
}

/** A key signs, and is then renamed from "old" to "new". A client of another token tries in vain to rename it again. */
export function relabelledHistory(): HistoryBuilder {
  const history = new HistoryBuilder();
  const session = history.openSession();
  history.makeKey(session, { label: "old" });
  history.signed(session);
  history.clientKeyEvent("relabelled", { label: "new" });
  history.clientKeyEvent("relabelled", { id: "02" });
  history.clientKeyEvent("relabelled", { label: "refused", client: "bind" });
  history.signed(session);
  history.closeSession(session);
  return history;
}

class DecryptingHistory extends HistoryBuilder {
  override encoded(request: SignRequest): Uint8Array[] {
    if (request.encoding !== "decrypt") return super.encoded(request);
    return request.inputs.map((input) => Buffer.from(input, "hex"));
  }
}

/** One key makes so many signatures, and then five decryptions. */
export function decryptingHistory(signatures: number): HistoryBuilder {
  const history = new DecryptingHistory();
  const session = history.openSession();
  history.makeKey(session, { encodings: ["pkcs1v15", "raw", "decrypt"] });
  for (let i = 0; i < signatures; i++) history.signed(session);
  const inputs = ["1", "2", "3", "4", "5"].map((digit) => digit.repeat(256));
  const decryption = { encoding: "decrypt", hash: undefined, inputs };
  history.signed(session, decryption as unknown as Partial<SignRequest>);
  history.closeSession(session);
  return history;
}
