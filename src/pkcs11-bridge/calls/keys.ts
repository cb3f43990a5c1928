/** @module The list of objects, and the making of keys. */
import type { GenerateKeyOptions, KeyAlgorithm, KeyInfo, KeyPolicy } from "../../client/index.js";
import { describeError } from "../../errors.js";
import { ckr } from "../ckr.js";
import { CkrError } from "../ckr-error.js";
import type { ObjectDirectory } from "../object-directory.js";
import { handlesOf } from "../objects.js";
import { Writer } from "../rpc/codec.js";
import { parsers, type Requests } from "../rpc/ops.js";
import { bondOf, endSessionKeys } from "../session-keys.js";
import {
  assertLoggedIn,
  assertToken,
  noBody,
  prepared,
  utf8,
  type CallContext,
  type Calls,
} from "./call.js";

const maxIdBytes = 255;
const maxLabelCharacters = 64;

/** `signing`: where the keys that applications generate to sign differ from the client's default policy. */
export function keyCalls(
  directory: ObjectDirectory,
  signing: Partial<KeyPolicy>,
): Calls<"keys" | "generate" | "generate-pair" | "generate-on-curve" | "end-session"> {
  /** Key generations under way by operation id: a resent request joins the first one. */
  const generations = new Map<string, Promise<KeyInfo>>();

  async function generate(
    request: Requests["generate"],
    context: CallContext,
    more: Pick<GenerateKeyOptions, "algorithm" | "publicNames" | "bond"> = {},
  ): Promise<KeyInfo> {
    const { application, client, options } = context;
    const operation = `${request.token}/${Buffer.from(request.operationId).toString("hex")}`;
    let generation = generations.get(operation);
    if (generation === undefined) {
      const { token, id, modulusBits, operationId, decrypts } = request;
      if (id.length < 1 || id.length > maxIdBytes) {
        throw new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, "CKA_ID must be 1 to 255 bytes");
      }
      const label = labelText(request.label, id);
      const { algorithm = "rsa" } = more;
      const size = algorithm === "rsa" ? { modulusBits } : {};
      application.log.info(
        { event: "key-generation-started", token, algorithm, ...size, decrypts },
        "key generation started",
      );
      const policy = policyOf(algorithm, decrypts);
      const wish = { token, label, id, ...size, operationId, policy, ...more };
      // Clusters without a deletion delay have always ignored the attribute.
      const isUndestroyable = request.isUndestroyable && "if-possible";
      generation = client.generateKey({ ...options, ...wish, isUndestroyable });
      generations.set(operation, generation);
      void report(generation, { token, ...size }, context).finally(() =>
        generations.delete(operation),
      );
    }
    return await generation;
  }

  function policyOf(algorithm: KeyAlgorithm, decrypts: boolean): Partial<KeyPolicy> {
    // Ed25519 takes no digests.
    if (algorithm === "ed25519") return {};
    return algorithm === "rsa" && decrypts ? { encodings: ["decrypt"] } : signing;
  }

  async function generatePair(
    request: Requests["generate-pair"],
    context: CallContext,
    algorithm: KeyAlgorithm,
  ): Promise<Uint8Array> {
    const { token, publicLabel, publicId, session } = request;
    const { application, client } = context;
    assertLoggedIn(context, token);
    const publicNames = {
      ...(publicLabel.length === 0 ? {} : { label: labelText(publicLabel, publicId) }),
      ...(publicId.length === 0 ? {} : { id: publicId }),
    };
    const bond = session === 0n ? {} : { bond: bondOf(application, session) };
    const key = await generate(request, context, { algorithm, publicNames, ...bond });
    // Nobody is there for it any more.
    if (session !== 0n && !application.logins.has(token)) {
      await endSessionKeys(client, application, token, session);
    }
    return handles(key);
  }

  return {
    keys: prepared(parsers.keys, async ({ token, known, first }, context) => {
      assertToken(context.client, token);
      return await directory.page(context, token, known, first);
    }),

    generate: prepared(parsers.generate, async (request, context) => {
      assertLoggedIn(context, request.token);
      return handles(await generate(request, context));
    }),

    "generate-pair": prepared(parsers["generate-pair"], (request, context) =>
      generatePair(request, context, "rsa"),
    ),

    "generate-on-curve": prepared(parsers["generate-on-curve"], (request, context) =>
      generatePair(request, context, request.algorithm),
    ),

    "end-session": prepared(parsers["end-session"], async ({ token, session }, context) => {
      assertLoggedIn(context, token);
      await endSessionKeys(context.client, context.application, token, session);
      return noBody;
    }),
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
    const { keyId } = await generation;
    application.log.info(
      { event: "key-generated", token, key: keyId, modulusBits },
      "key generated",
    );
    // The next wish finds its primes ready.
    if (modulusBits !== undefined) client.prepareKey(modulusBits);
  } catch (error) {
    application.log.warn(
      { event: "key-not-generated", token, reason: describeError(error) },
      "key generation failed",
    );
  }
}

/** Keys need a name for people; Knot gives none, so the id stands in, as OpenDNSSEC would have it. */
function labelText(label: Uint8Array, id: Uint8Array): string {
  if (label.length === 0) return Buffer.from(id).toString("hex").slice(0, maxLabelCharacters);
  const text = utf8(label);
  if (text === undefined) throw new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, "CKA_LABEL is not UTF-8");
  return text;
}
