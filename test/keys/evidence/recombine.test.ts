/** @module Signings judged together: what is wrong with one of them changes the verdict on no other. */
import { expect } from "chai";
import { toBase64url } from "../../../src/base/util/encoding.js";
import { judge, judgeAll } from "../../../src/keys/evidence/recombine.js";
import type { SigningJob } from "../../../src/keys/evidence/signing-job.js";
import { ShoupKey } from "../../../src/scheme/index.js";
import { testKey } from "../../support/keys.js";
import { hollowMessages } from "../../scheme/support.js";
import { HistoryBuilder } from "../../audit/history.js";

describe("signings that are verified as a batch", () => {
  const history = new HistoryBuilder();
  const session = history.openSession();
  const key = new ShoupKey(testKey(1024, 3, 2).group);
  const attempt = { request: "", parties: [1, 2, 3] };

  function job(inputs: readonly string[], parties: readonly number[]): SigningJob {
    const { body } = history.request(session, {
      inputs: inputs.map((text) => history.digest(text)),
      parties: [...parties],
    });
    return {
      key,
      terms: body,
      answers: parties.map((party) => ({ party, attempt, shares: history.shares(party, body) })),
      result: { quorum: parties, signatures: history.signatures(body, parties) },
      recombine: true,
    };
  }

  const several = job(["b", "c", "d"], [2, 3]);
  const right = [job(["a"], [1, 2]), several, job(["e"], [3, 1])];
  const [, ...others] = several.answers;
  const wrong = {
    "one share of the wrong input": {
      ...several,
      answers: [
        { party: 2, attempt, shares: several.answers[0]?.shares.toReversed() ?? [] },
        ...others,
      ],
    },
    "a share that is none": {
      ...several,
      answers: [{ party: 2, attempt, shares: ["AA", "?", ""] }, ...others],
    },
    "another recorded signature": {
      ...several,
      result: { quorum: [2, 3], signatures: several.result?.signatures.toReversed() ?? [] },
    },
    "too few signatures": { ...several, result: { quorum: [2, 3], signatures: [] } },
    "a block that is too large to sign": {
      ...several,
      terms: { ...several.terms, encoding: "raw", inputs: Array(3).fill("ff".repeat(128)) },
    },
    "nothing to sign": { ...several, terms: { ...several.terms, hash: "md5" } },
  } as unknown as Record<string, SigningJob>;

  it("have no valid signature for an input that cannot be signed", () => {
    expect(judge(wrong["nothing to sign"] ?? several).wrongSignatures).to.deep.equal([1, 2, 3]);
  });

  it("all pass if all are valid", () => {
    const verdicts = judgeAll(right);
    expect(verdicts.map(({ recombined }) => recombined)).to.deep.equal([1, 3, 1]);
    for (const verdict of verdicts) {
      const { valid, recombined, ...wrongs } = verdict;
      expect(valid).to.equal(recombined);
      expect(Object.values(wrongs).flat()).to.deep.equal([]);
    }
  });

  for (const [name, spoilt] of Object.entries(wrong)) {
    it(`get the same results as when verified one by one, with ${name} in the batch`, () => {
      const jobs = [...right.slice(0, 2), spoilt, ...right.slice(2)];
      const verdicts = judgeAll(jobs);
      expect(verdicts).to.deep.equal(jobs.map(judge));
      expect(verdicts[2]).to.not.deep.equal(verdicts[1]);
      expect(verdicts.map(({ valid }) => valid)).to.include.members([1, 3]);
    });
  }

  it("blame no node for a crafted input that has no valid shares", () => {
    for (const [name, block] of hollowMessages(testKey(1024, 3, 2))) {
      const { hash: _, ...terms } = right[0]?.terms ?? {};
      const { culprits, suspects, wrongProofs } = judge({
        key,
        terms: { ...terms, encoding: "raw", inputs: [Buffer.from(block).toString("hex")] },
        // What nodes answered that did not refuse it: 1 is no share, and a multiple of p has no proof.
        answers: [
          { party: 1, shares: [toBase64url(new Uint8Array(128).fill(1, 127))] },
          { party: 2, shares: [toBase64url(block)], proofs: [toBase64url(new Uint8Array(450))] },
          { party: 3, shares: [toBase64url(block)] },
        ],
        recombine: true,
      } as unknown as SigningJob);
      expect([culprits, suspects, wrongProofs].flat(), name).to.deep.equal([]);
    }
  });

  it("may use different keys", () => {
    const other = new ShoupKey(testKey(1024, 5, 3).group);
    const jobs = [...right, { ...several, key: other }, ...right];
    expect(judgeAll(jobs)).to.deep.equal(jobs.map(judge));
  });
});
