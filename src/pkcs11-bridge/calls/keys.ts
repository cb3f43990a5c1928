/** @module The calls that list objects, generate and import keys, and destroy session keys. */
import type { GenerateKeyOptions, KeyInfo } from "../../client/index.js";
import { describeError } from "../../base/errors.js";
import { ckr } from "../ckr.js";
import { CkrError } from "../ckr-error.js";
import { policyFor } from "../key-policy.js";
import type { ObjectDirectory } from "../object-directory.js";
import { handlesOf } from "../objects.js";
import { importRefusal, keyFileOf } from "../private-key.js";
import { Writer } from "../rpc/codec.js";
import {
  readAttributes,
  readGenerate,
  readListRequest,
  readPair,
  readRestricted,
  type NewKeyRequest,
  type OpName,
} from "../rpc/ops.js";
import { leaseOf, endSessionKeys } from "../session-keys.js";
import { toHex } from "../../base/util/encoding.js";
import {
  assertLoggedIn,
  assertToken,
  labelText,
  noBody,
  parseThenHandle,
  type CallContext,
  type Calls,
} from "./call.js";
import { readCurve } from "../mechanisms.js";

const maxIdBytes = 255;
const maxLabelCharacters = 64;

export interface KeyCallsOptions {
  readonly allowSha1?: boolean;
  readonly allowImport?: boolean;
}

type KeyOp = "keys" | "end-session" | "import" | Extract<OpName, `generate${string}`>;
type CreateKey = (options: GenerateKeyOptions) => Promise<KeyInfo>;

export function keyCalls(
  directory: ObjectDirectory,
  { allowSha1 = false, allowImport = false }: KeyCallsOptions,
): Calls<KeyOp> {
  /** Key generations in progress, by operation id. A resent request joins the original. */
  const generations = new Map<string, Promise<KeyInfo>>();

  function start(
    request: NewKeyRequest,
    context: CallContext,
    createKey: CreateKey,
  ): Promise<KeyInfo> {
    const { application, options } = context;
    const { token, id, algorithm, modulusBits, operationId, decrypts, isUndestroyable } = request;
    const { publicLabel, publicId, session } = request;
    if (id.length < 1 || id.length > maxIdBytes) {
      throw new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, "CKA_ID must be 1 to 255 bytes");
    }
    const publicNames = {
      ...(publicLabel.length === 0 ? {} : { label: labelOrId(publicLabel, publicId) }),
      ...(publicId.length === 0 ? {} : { id: publicId }),
    };
    const size = algorithm === "rsa" && !("components" in request) ? { modulusBits } : {};
    const keyOptions = {
      token,
      label: labelOrId(request.label, id),
      id,
      algorithm,
      ...size,
      operationId,
      policy: policyFor(request, allowSha1),
      isUndestroyable,
      ...(Object.keys(publicNames).length === 0 ? {} : { publicNames }),
      ...(session === 0n ? {} : { bond: leaseOf(application, session) }),
    };
    application.log.info(
      { event: "key-generation-started", token, algorithm, ...size, decrypts },
      "key generation started",
    );
    const generation = createKey({ ...options, ...keyOptions });
    void report(generation, { token, ...size }, context);
    return generation;
  }

  async function create(
    request: NewKeyRequest,
    context: CallContext,
    createKey: CreateKey = (options) => context.client.generateKey(options),
  ): Promise<Uint8Array> {
    const { token, operationId, session } = request;
    const { application, client } = context;
    assertLoggedIn(context, token);
    const operation = `${token}/${toHex(operationId)}`;
    let generation = generations.get(operation);
    if (generation === undefined) {
      generation = start(request, context, createKey).finally(() => generations.delete(operation));
      generations.set(operation, generation);
    }
    const key = await generation;
    // The application logged out or disconnected during the generation.
    if (session !== 0n && !application.logins.has(token)) {
      await endSessionKeys(client, application, token, session);
    }
    return handles(key);
  }

  async function importKey(
    request: NewKeyRequest & { readonly components: ReadonlyMap<number, Uint8Array> },
    context: CallContext,
  ): Promise<Uint8Array> {
    if (!allowImport) throw new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, importRefusal);
    return await create(request, context, async (options) => {
      const content = keyFileOf(request.algorithm, request.components);
      try {
        // Applications can also generate keys of 1024 bits.
        const source = { file: "the application's private key", content, allowShort: true };
        return (await context.client.importKey({ ...options, ...source })).key;
      } finally {
        content.fill(0);
      }
    });
  }

  return {
    keys: parseThenHandle(readListRequest, async (request, context) => {
      assertToken(context.client, request.token);
      return await directory.page(context, request);
    }),

    generate: parseThenHandle(readGenerate, create),
    "generate-pair": parseThenHandle(readPair, create),
    "generate-on-curve": parseThenHandle(
      (reader) => ({ ...readPair(reader), algorithm: readCurve(reader) }),
      create,
    ),
    "generate-restricted": parseThenHandle(readRestricted, create),
    import: parseThenHandle(
      (reader) => ({ ...readRestricted(reader), components: readAttributes(reader, "secret") }),
      importKey,
    ),

    "end-session": parseThenHandle(
      (reader) => ({ token: reader.text(), session: reader.u64() }),
      async ({ token, session }, context) => {
        assertLoggedIn(context, token);
        await endSessionKeys(context.client, context.application, token, session);
        return noBody;
      },
    ),
  };
}

function handles({ keyId }: KeyInfo): Uint8Array {
  const { publicKey, privateKey } = handlesOf(keyId);
  return new Writer().u64(publicKey).u64(privateKey).finish();
}

async function report(
  generation: Promise<KeyInfo>,
  { token, modulusBits }: { readonly token: string; readonly modulusBits?: number },
  { application, client }: CallContext,
): Promise<void> {
  try {
    const { keyId, isImported } = await generation;
    application.log.info(
      { event: "key-generated", token, key: keyId, modulusBits, isImported },
      "key generated",
    );
    // Precompute primes for the next key of this size.
    if (modulusBits !== undefined) client.prepareKey(modulusBits);
  } catch (error) {
    application.log.warn(
      { event: "key-not-generated", token, reason: describeError(error) },
      "key generation failed",
    );
  }
}

/** Keys need a readable label. Knot sets none, so the default is the id in hex, as in OpenDNSSEC. */
function labelOrId(label: Uint8Array, id: Uint8Array): string {
  return label.length === 0 ? toHex(id).slice(0, maxLabelCharacters) : labelText(label);
}
