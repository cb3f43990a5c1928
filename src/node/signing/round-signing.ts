/** @module Computes signature shares for schemes whose parties first exchange a round of messages. */
import { fromBase64url } from "../../util/encoding.js";
import type { SignedRoundMessage } from "../../streams/wire/rounds.js";
import { defined } from "../../util/lists.js";
import type { ShareJob, SigningPool, Signed } from "../vault/index.js";
import type { RoundCall, Rounds } from "./rounds.js";

export interface SignedWithRound extends Omit<Signed, "roundStarts"> {
  /** The round messages that the shares depend on, in party order. */
  readonly heard: readonly SignedRoundMessage[];
}

/**
 * @throws RoundError if the round fails, and what the pool throws. The round's secrets are erased in every
 * case.
 */
export async function signWithRound(
  { pool, rounds }: { readonly pool: SigningPool; readonly rounds: Pick<Rounds, "exchange"> },
  job: ShareJob,
  call: Omit<RoundCall, "words">,
): Promise<SignedWithRound> {
  const round = await pool.open(job);
  try {
    const messages = await rounds.exchange({ words: round.words, ...call });
    const words = messages.map((one) => one?.body.words.map((word) => fromBase64url(word, "word")));
    const { shares, proofs } = await round.sign(words);
    return { shares, proofs, heard: defined(messages) };
  } finally {
    round.erase();
  }
}
