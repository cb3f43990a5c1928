/** @module The calls that sign and decrypt through the nodes, and that verify and encrypt locally. */
import { encryptTo, verifySignature } from "../../client/index.js";
import type { KeyInfo, PublicKey } from "../../client/index.js";
import { ckr } from "../ckr.js";
import { CkrError } from "../ckr-error.js";
import type { ObjectDirectory } from "../object-directory.js";
import {
  readCurve,
  readEncryption,
  readMechanism,
  toPadding,
  toSignInput,
  type MechanismInput,
} from "../mechanisms.js";
import { Writer } from "../rpc/codec.js";
import { noModulus } from "../stored-public-key.js";
import { assertLoggedIn, noBody, parseThenHandle, type CallContext, type Calls } from "./call.js";

/** Any peer can send a public key, and using it blocks all other calls. The module sends no larger keys. */
const maxModulusBytes = 512;
const maxExponentBytes = 8;

export function cryptoCalls(
  directory: ObjectDirectory,
): Calls<"sign" | "verify" | "verify-on-curve" | "decrypt" | "encrypt"> {
  async function privateKey(token: string, handle: bigint, context: CallContext): Promise<KeyInfo> {
    assertLoggedIn(context, token);
    const found = await directory.find(context, token, handle);
    if (found?.half === "private") return found.key;
    throw new CkrError(
      ckr.KEY_HANDLE_INVALID,
      "the private key does not exist, or was destroyed: search for it again",
    );
  }

  return {
    sign: parseThenHandle(
      (reader) => ({
        token: reader.text(),
        handle: reader.u64(),
        input: readMechanism(reader),
        // The data that the module has hashed, if the key allows no digest mechanism.
        preimage: reader.isAtEnd ? undefined : reader.bytes(),
      }),
      async ({ token, handle, input, preimage }, context) => {
        const { application, client, options } = context;
        const { keyId, modulus } = await privateKey(token, handle, context);
        const session = await application.session(client, token);
        const signed = toSignInput(keyId, modulus.length, input);
        const signature = await session.sign(preimage ? { ...signed, preimage } : signed, options);
        return new Writer().bytes(signature).finish();
      },
    ),

    verify: parseThenHandle(
      (reader) => ({
        modulus: reader.bytes(),
        publicExponent: reader.bytes(),
        input: readMechanism(reader),
        signature: reader.bytes(),
      }),
      async (request) => verify(givenKey(request.modulus, request.publicExponent), request),
    ),

    "verify-on-curve": parseThenHandle(
      (reader) => ({
        algorithm: readCurve(reader),
        point: reader.bytes(),
        input: readMechanism(reader),
        signature: reader.bytes(),
      }),
      async (request) =>
        verify({ algorithm: request.algorithm, point: request.point, ...noModulus }, request),
    ),

    decrypt: parseThenHandle(
      (reader) => ({
        token: reader.text(),
        handle: reader.u64(),
        input: readEncryption(reader),
      }),
      async ({ token, handle, input }, context) => {
        const { application, client, options } = context;
        const { keyId } = await privateKey(token, handle, context);
        const session = await application.session(client, token);
        const padding = toPadding(input);
        const message = await session.decrypt(
          { keyId, ...padding, ciphertext: input.data },
          options,
        );
        const body = new Writer().bytes(message).finish();
        message.fill(0);
        return body;
      },
    ),

    encrypt: parseThenHandle(
      (reader) => ({
        modulus: reader.bytes(),
        publicExponent: reader.bytes(),
        input: readEncryption(reader),
      }),
      async ({ modulus, publicExponent, input }) => {
        const key = givenKey(modulus, publicExponent);
        return new Writer().bytes(encryptTo(key, toPadding(input), input.data)).finish();
      },
    ),
  };
}

function verify(
  key: PublicKey,
  { input, signature }: { readonly input: MechanismInput; readonly signature: Uint8Array },
): Uint8Array {
  if (verifySignature(key, toSignInput("", key.modulus.length, input), signature)) return noBody;
  throw new CkrError(ckr.SIGNATURE_INVALID, "the signature is invalid");
}

function givenKey(
  modulus: Uint8Array,
  publicExponent: Uint8Array,
): Pick<KeyInfo, "modulus" | "modulusBits" | "publicExponent"> {
  if (modulus.length > maxModulusBytes || publicExponent.length > maxExponentBytes) {
    throw new CkrError(
      ckr.KEY_SIZE_RANGE,
      "the public key is too large: the limits are 4096 bits for the modulus and 64 for the exponent",
    );
  }
  // Unlike the cluster's keys, an external key need not have a whole number of bytes.
  const modulusBits = modulus.length * 8 - (Math.clz32(modulus[0] ?? 0) - 24);
  return { modulus, modulusBits, publicExponent };
}
