/** @module The RRSIGs that one signing has produced under a statement. */
import { verify } from "node:crypto";
import { findCoveringBundle } from "../../keys/ceremony/bundle.js";
import type { SignStatement } from "../../keys/ceremony/statement.js";
import { typeOf } from "../../dns/names.js";
import { rrsigHead } from "../../dns/signed-data.js";
import { unlessRefused } from "../../base/errors.js";
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import { publicNumbersOf } from "../../keys/group-key.js";
import { findDnssecMechanism, decodePreimages } from "../../keys/limits.js";
import { publicKeyObject } from "../../keys/public-key.js";
import type { Proposal } from "../../streams/wire/key-event.js";
import { asBuffer } from "../../base/util/encoding.js";
import { timeNear } from "../checks/scope.js";
import type { Signing } from "../checks/signing-record.js";
import { thresholdKeyOf } from "../../keys/threshold-key.js";
import type { CeremonyRrsig } from "./transcript.js";

/** Includes signatures that the shares yield but the client did not record. Each is verified as a resolver would. */
export function rrsigsOf(
  statement: SignStatement,
  proposal: Proposal,
  { request, seq, answers, closing }: Signing,
  { unrecorded, surplus }: SigningAssessment,
): CeremonyRrsig[] {
  const { client, session, rid } = request;
  const recorded = closing?.body.type === "result" ? closing.body.signatures : [];
  const origin = {
    client,
    session,
    rid,
    seq,
    time: timeNear(request, closing?.body.time),
    nodes: [...new Set(answers.map(({ node }) => node))].toSorted(),
  };
  const hash = findDnssecMechanism(statement.key.algorithm)?.hash;
  const preimages = unlessRefused(() => decodePreimages(request).map(asBuffer)) ?? [];
  return preimages.flatMap((data, index) => {
    const bundle = findCoveringBundle(statement, data);
    if (bundle === undefined) return [];
    const key = publicKeyObject(publicNumbersOf(thresholdKeyOf(proposal)));
    const { inception, expiration } = bundle;
    const rrset = {
      type: typeOf(rrsigHead(data).type),
      inception,
      expiration,
      data: data.toString("base64"),
    };
    return [...new Set([...recorded.slice(index, index + 1), ...unrecorded, ...surplus])]
      .map((text) => Buffer.from(text, "base64url"))
      .filter((signature) => verify(hash, data, { key, dsaEncoding: "ieee-p1363" }, signature))
      .map((signature) =>
        Object.assign({ signature: signature.toString("base64") }, rrset, origin),
      );
  });
}
