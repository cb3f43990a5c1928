/** @module Signing with a key whose parties speak to each other first: between the checks of a request and its shares. */
import { fromBase64url } from "../../util/encoding.js";
import { receiptOf } from "../../streams/rounds.js";
import type { RoundCall, Rounds } from "./rounds.js";
import type { ShareJob, SigningPool } from "./signing-pool.js";
import type { Signed } from "./signers.js";

export interface SignedTogether extends Signed {
  /** Who signed the words that it rests on: a receipt of each party, in their order. */
  readonly heard: readonly string[];
}

/** @throws RoundError when the round fails, and what the pool throws: nothing is left of what was begun then */
export async function signTogether(
  { pool, rounds }: { readonly pool: SigningPool; readonly rounds: Rounds },
  job: ShareJob,
  call: Omit<RoundCall, "words">,
): Promise<SignedTogether> {
  const openings = await pool.open(job);
  try {
    const said = await rounds.exchange({ ...call, words: openings.map(({ word }) => word) });
    const words = said.map((one) => one?.body.words.map((word) => fromBase64url(word, "word")));
    const inputs = openings.map(({ secret }, input) => ({
      secret,
      words: words.map((one) => one?.[input] ?? new Uint8Array()),
    }));
    const signed = await pool.sign({ ...job, rounds: inputs });
    return { ...signed, heard: said.flatMap((one) => (one === undefined ? [] : [receiptOf(one)])) };
  } finally {
    // After a failure a thread may still compute with them. What it makes then nobody gets.
    for (const { secret } of openings) secret.fill(0);
  }
}
