/** @module Reads evidence from a file: a misbehaviour event's payload, or only its `node` and `messages`. */
import { readNamedJson } from "../../identity/state-file.js";
import { IsName } from "../../streams/wire/fields.js";
import { IsCarriedList, unpack, type CarriedMessage } from "../../streams/wire/carried.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { validatedKnown } from "../../base/validation/validate.js";

class EvidenceFile {
  @IsName() readonly node!: string;
  @IsCarriedList() readonly messages!: CarriedMessage[];
}

interface EvidenceInFile {
  readonly node: string;
  readonly messages: readonly SignedMessage[];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for a file that cannot be read, or holds no evidence */
export function readEvidence(path: string): Promise<EvidenceInFile> {
  return readNamedJson(path, "does not contain evidence", (plain) => {
    // The event's other fields are only the client's claims.
    const { node, messages } = validatedKnown(EvidenceFile, plain, "ERR_INVALID_ARGUMENT");
    return { node, messages: messages.map(unpack) };
  });
}
