/**
 * @module `thsm.v1.round.<from>.<to>.<say|ask>`: what nodes tell each other before they sign together. Not stored. A node
 * signs its words once, for `thsm.v1.round.<node>`: all hear the same, may repeat it to each other, and can show later
 * who said it.
 */
import type { Msg } from "nats";
import { HsmError } from "../errors.js";
import type { Cluster } from "../identity/cluster.js";
import type { IdentityKey } from "../identity/identity-key.js";
import { parseJson, validated } from "../validation/validate.js";
import { assembleMessage, signatureOf, signMessage, type SignedMessage } from "./envelope.js";
import {
  canonical,
  formatVersion,
  IsList,
  IsMessageHash,
  IsName,
  IsRandomId,
  IsVersion,
  maxInputs,
} from "./fields.js";
import { verifySender } from "./open.js";
import { formatSubject } from "./subjects.js";

export class RoundWords {
  @IsVersion() readonly version: number = formatVersion;
  @IsName() readonly node!: string;
  /** The node's process: another one knows nothing of what this one began, and speaks anew. */
  @IsRandomId() readonly boot!: string;
  /** Hash of the request message that they are about. */
  @IsMessageHash() readonly request!: string;
  /** One an input, base64url. */
  @IsList(canonical, 1, maxInputs, 256) readonly words!: string[];
}

/** Words with their sender's signature. */
export interface SignedWords {
  readonly body: RoundWords;
  readonly message: SignedMessage;
}

export function signWords(key: IdentityKey, words: Omit<RoundWords, "version">): SignedWords {
  const body = bodyOf(words);
  return { body, message: signMessage(key, "", subjectOf(body), body) };
}

/**
 * Not yet verified. Whoever signed the same in other bytes has said nothing: a receipt would not prove it, and who rests
 * an answer on it would look guilty. @throws HsmError `ERR_INVALID_MESSAGE`, `ERR_INVALID_SIGNATURE`
 */
export function readWords({ data, headers }: Pick<Msg, "data" | "headers">): SignedWords {
  const body = bodyOf(validated(RoundWords, parseJson(data), "ERR_INVALID_MESSAGE"));
  return { body, message: signedAs(body, signatureOf(headers)) };
}

/** What stays of words when others keep them: who said them in which process, and the signature. */
export function receiptOf({ body, message }: SignedWords): string {
  return `${body.boot}.${message.signature.split(" ").at(-1)}`;
}

/** The process that signed these very words, if the receipt is its node's; else undefined. */
export function bootOf(
  cluster: Cluster,
  words: Omit<RoundWords, "version" | "boot">,
  receipt: string,
): string | undefined {
  const [boot = "", signature = ""] = receipt.split(".");
  const identity = cluster.find("node", words.node)?.identity;
  const body = bodyOf({ ...words, boot });
  try {
    const header = `ed25519 ${identity?.keyId} ${signature}`;
    verifySender(cluster, signedAs(body, header), body, "node");
    return boot;
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}

/** The message that has this signature, if the words are its sender's: their bytes are made again. */
function signedAs(body: RoundWords, signature: string): SignedMessage {
  const payload = Buffer.from(JSON.stringify(body), "utf8");
  return assembleMessage("", subjectOf(body), payload, signature);
}

function subjectOf({ node }: RoundWords): string {
  return formatSubject({ kind: "words", node });
}

/** Its fields have one order, so that the signed bytes can be made again. */
function bodyOf({ node, boot, request, words }: Omit<RoundWords, "version">): RoundWords {
  return { version: formatVersion, node, boot, request, words };
}
