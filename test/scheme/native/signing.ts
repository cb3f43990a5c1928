/** @module Both rounds of an elliptic key in one process, through the `Scheme` interface. */
import { openKey, schemeOf, type Attempt, type ThresholdKey } from "../../../src/scheme/index.js";
import { must } from "../joint-parties.js";

export const ellipticNames: readonly string[] = ["ed25519", "p256", "p384"];

export interface Answered {
  readonly key: ThresholdKey;
  readonly attempt: Attempt;
  readonly messages: readonly Uint8Array[];
  /** By party, then by input. */
  readonly answers: Uint8Array[][];
}

/** Three of five parties answer for a new key. */
export async function answered(algorithm: string, inputs: number): Promise<Answered> {
  const scheme = must(schemeOf({ algorithm, scheme: algorithm === "ed25519" ? "frost" : "prss" }));
  const dealt = (await scheme.prepare(0, () => undefined))(5, 3);
  const key = openKey(dealt.record);
  const attempt = { request: "request", parties: [1, 3, 4] };
  const messages = Array.from({ length: inputs }, (_, i) =>
    key.encode({ ...scheme.test, data: Buffer.alloc(32, i) }),
  );
  const signers = await Promise.all(
    attempt.parties.map(async (party) => await key.signer(dealt.secretOf(party))),
  );
  const opened = signers.map((signer) => must(signer.open?.(messages, attempt, 0)));
  const answers = signers.map((signer, i) => {
    const rounds = must(opened[i]).map(({ secret }, input) => ({
      secret,
      words: opened.map((all) => must(all[input]).word),
    }));
    return signer.sign(messages, attempt, rounds, 0);
  });
  return { key, attempt, messages, answers };
}

export function combined({
  key,
  attempt,
  messages,
  answers,
}: Answered): (Uint8Array | undefined)[] {
  const shares = messages.map((_, input) =>
    attempt.parties.map((party, i) => key.parseShare(party, must(answers[i]?.[input]), attempt)),
  );
  return key.combineAll(messages, shares);
}
