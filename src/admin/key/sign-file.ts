/** @module Signs a file, in a format that OpenSSL verifies. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { curveWith, isEcdsa } from "../../dns/ecdsa-curves.js";
import type { Hash, KeyInfo, SignInput, HsmClient } from "../../client/index.js";
import { toDer } from "../../base/util/ecdsa-der.js";
import { HsmError } from "../../base/errors.js";
import { maxInputBytes } from "../../streams/wire/fields.js";
import { cannotRead } from "../../base/util/small-file.js";

interface SignChoices {
  readonly hash?: Hash;
  readonly pss?: boolean;
}

/** The file `-` is standard input. */
export async function signFile(
  client: HsmClient,
  key: KeyInfo,
  file: string,
  choices: SignChoices,
): Promise<{ signature: Uint8Array; hash: Hash | undefined }> {
  const input = await inputOf(key, file, choices);
  const session = await client.openSession(key.token, `thsm sign ${process.pid}`);
  try {
    const signature = await session.sign({ keyId: key.keyId, ...input });
    return { signature: isEcdsa(key.algorithm) ? toDer(signature) : signature, hash: input.hash };
  } finally {
    await session.close();
  }
}

async function inputOf(
  { algorithm, label, needsPreimage }: KeyInfo,
  file: string,
  { hash = curveWith("algorithm", algorithm)?.hash ?? "sha256", pss }: SignChoices,
): Promise<Omit<SignInput, "keyId">> {
  if (algorithm !== "rsa" && pss === true) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `--pss needs an RSA key, but the algorithm of ${label} is ${algorithm}`,
    );
  }
  const input = file === "-" ? process.stdin : createReadStream(file);
  if (algorithm === "ed25519") {
    const data = await firstBytes(input, maxInputBytes + 1).catch(cannotRead(file));
    if (data.length <= maxInputBytes) return { encoding: "eddsa", data };
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${file} is too long: an Ed25519 key signs at most ${maxInputBytes} bytes. Sign a digest of the file, or use a P-256 or RSA key`,
    );
  }
  const digest = createHash(hash);
  const encoding = isEcdsa(algorithm) ? "ecdsa" : pss === true ? "pss" : "pkcs1v15";
  if (needsPreimage === true) {
    const preimage = await firstBytes(input, maxInputBytes + 1).catch(cannotRead(file));
    return { encoding, hash, data: digest.update(preimage).digest(), preimage };
  }
  await pipeline(input, digest).catch(cannotRead(file));
  return { encoding, hash, data: digest.digest() };
}

/** Stops reading when it has `count` bytes, because the input may be endless. */
async function firstBytes(input: Readable, count: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of input as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    length += chunk.length;
    if (length >= count) break;
  }
  return Buffer.concat(chunks);
}
