/** @module The calls that store, relabel and destroy objects, and that log the module's refusals. */
import type {
  CallOptions,
  CertificateDescription,
  HsmClient,
  KeyInfo,
  Names,
  ObjectFields,
  StoreObjectOptions,
} from "../../client/index.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { cka, cko, ckr } from "../ckr.js";
import { CkrError } from "../ckr-error.js";
import type { ObjectDirectory, ListedObject } from "../object-directory.js";
import type { Selector } from "../object-index.js";
import { handleOf, handlesOf, publicNames } from "../objects.js";
import { importRefusal } from "../private-key.js";
import { Reader, Writer } from "../rpc/codec.js";
import { readAttributes, readNames, type NamesRequest } from "../rpc/ops.js";
import {
  isSamePublicKey,
  publicKeyInfoOf,
  publicKeyMarker,
  storedPublicKey,
} from "../stored-public-key.js";
import { dayMs } from "../../base/util/durations.js";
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

const defaultKeepDays = 14;

const fieldOf: ReadonlyMap<number, keyof ObjectFields> = new Map<number, keyof ObjectFields>([
  [cka.SUBJECT, "subject"],
  [cka.ISSUER, "issuer"],
  [cka.SERIAL_NUMBER, "serialNumber"],
  [cka.APPLICATION, "application"],
  [cka.OBJECT_ID, "objectId"],
]);

/** `keepDays` is the setting `keepDestroyedDays`: how long other clients can still use a destroyed key. */
export function objectCalls(
  directory: ObjectDirectory,
  keepDays: number | undefined,
): Calls<"relabel" | "keep" | "store" | "destroy" | "note"> {
  async function find(token: string, handle: bigint, context: CallContext): Promise<ListedObject> {
    assertLoggedIn(context, token);
    const found = await directory.find(context, token, handle);
    if (found === undefined)
      throw new CkrError(
        ckr.OBJECT_HANDLE_INVALID,
        "the object does not exist, or was destroyed: search for it again",
      );
    return found;
  }

  return {
    relabel: parseThenHandle(readNames, async (request, context) => {
      const { token, handle } = request;
      const found = await find(token, handle, context);
      const names = namesIn(request);
      if (hasNames(namesOf(found), names)) return noBody;
      await rename(context.client, found, names, context.options);
      context.application.log.info(
        { event: "object-relabelled", token, handle: handle.toString(16) },
        "object relabelled",
      );
      return noBody;
    }),

    keep: parseThenHandle(readNames, async (request, context) => {
      const { token, handle } = request;
      const { client, options, application } = context;
      const found = await find(token, handle, context);
      if (found.half !== "private") {
        throw new CkrError(
          ckr.ACTION_PROHIBITED,
          "only a private session key can become a token key",
        );
      }
      const { keyId } = found.key;
      await client.makeKeyPermanent(keyId, namesIn(request), options);
      application.log.info(
        { event: "session-key-made-permanent", token, key: keyId },
        "session key turned into a token key",
      );
      return noBody;
    }),

    store: parseThenHandle(
      (reader) => ({
        token: reader.text(),
        operationId: Buffer.from(reader.fixed(16)),
        objectClass: reader.u32(),
        attributes: readAttributes(reader, "bytes"),
      }),
      async (request, context) => {
        const { token, operationId, objectClass, attributes } = request;
        assertLoggedIn(context, token);
        if (objectClass > cko.PUBLIC_KEY) {
          throw new CkrError(
            ckr.ATTRIBUTE_VALUE_INVALID,
            `objects of class ${objectClass} cannot be stored on this token`,
          );
        }
        const fields: Record<string, Uint8Array> = {};
        for (const [type, value] of attributes) {
          const name = fieldOf.get(type);
          if (name !== undefined) fields[name] = value;
        }
        const nothing = new Uint8Array(0);
        const isPublicKey = objectClass === cko.PUBLIC_KEY;
        const isCertificate = objectClass === cko.CERTIFICATE;
        const wanted: StoreObjectOptions = {
          ...context.options,
          token,
          operationId,
          kind: isCertificate ? "certificate" : "data",
          label: labelText(attributes.get(cka.LABEL) ?? nothing),
          id: attributes.get(cka.ID) ?? nothing,
          value: isPublicKey ? publicKeyInfoOf(attributes) : (attributes.get(cka.VALUE) ?? nothing),
          fields: isPublicKey ? { ...fields, application: publicKeyMarker } : fields,
          ...(isCertificate ? { description: descriptionOf(attributes) } : {}),
        };
        const present = isPublicKey
          ? await keyWithPublicKey(directory, wanted, context)
          : undefined;
        if (present !== undefined)
          return new Writer().u64(handlesOf(present.keyId).publicKey).finish();
        const object = await context.client.storeObject(wanted);
        const { objectId, kind, label } = object;
        context.application.log.info(
          { event: "object-stored", token, object: objectId, kind, label },
          "object stored",
        );
        return new Writer().u64(handleOf(object)).finish();
      },
    ),

    destroy: parseThenHandle(
      (reader) => ({ token: reader.text(), handle: reader.u64() }),
      async ({ token, handle }, context) => {
        const { client, options, application } = context;
        const found = await find(token, handle, context);
        if (found.half === "neither") {
          const { objectId } = found.object;
          await client.removeObject(objectId, options);
          application.log.info(
            { event: "object-removed", token, object: objectId },
            "object removed",
          );
          return noBody;
        }
        const { key, half } = found;
        const { keyId } = key;
        if (key.isUndestroyable === true) {
          throw new CkrError(ckr.ACTION_PROHIBITED, "the key was generated as undestroyable");
        }
        if (half === "public") {
          await client.removePublicHalf(keyId, options);
          application.log.info(
            { event: "public-half-removed", token, key: keyId },
            "public key object removed",
          );
          return noBody;
        }
        if (key.owner !== undefined) {
          // Another thread may be copying the session object, and the copy must survive.
          if (await client.endSessionKey(keyId, key.owner, options)) {
            application.log.info(
              { event: "session-key-destroyed", token, key: keyId },
              "session key destroyed",
            );
          }
          return noBody;
        }
        const days = keepDaysOf(client, key, keepDays);
        if (days > 0) {
          const ends = new Date(Date.now() + days * dayMs);
          await client.letKeyGo(keyId, ends, options);
          application.log.info(
            { event: "key-let-go", token, key: keyId, ends },
            "key scheduled for deletion: other clients can use it until then; cancel with thsm key keep",
          );
          return noBody;
        }
        const { erased, pending } = await client.destroyKey(keyId, options);
        application.log.info(
          { event: "key-destroyed", token, key: keyId, erased, pending },
          "key destroyed",
        );
        return noBody;
      },
    ),

    note: parseThenHandle(
      (reader) => ({ token: reader.text(), what: reader.u8() }),
      async ({ token, what }, { application, client }) => {
        assertToken(client, token);
        application.log.warn(
          { event: "refused-by-the-module", token, reason: notes[what] ?? "unknown" },
          "the PKCS#11 module refused an application's call",
        );
        return noBody;
      },
    ),
  };
}

/**
 * Applications store the public key after they import the private one. The token then has it already, and a second
 * object would outlive the key.
 */
async function keyWithPublicKey(
  directory: ObjectDirectory,
  { token, label, id, kind, value, fields = {} }: StoreObjectOptions,
  context: CallContext,
): Promise<KeyInfo | undefined> {
  const numbers = storedPublicKey({ kind, value, fields });
  if (numbers === undefined) return undefined;
  const names = { ...(label === "" ? {} : { label }), ...(id.length === 0 ? {} : { id }) };
  const selector: Selector | undefined =
    id.length > 0 ? ["id", toHex(id)] : label === "" ? undefined : ["label", label];
  const isSame = (key: KeyInfo): boolean =>
    key.owner === undefined &&
    key.isPublicRemoved !== true &&
    isSamePublicKey(key, numbers) &&
    hasNames(publicNames(key), names);
  return (await directory.keys(context, token, selector, isSame))[0];
}

function namesIn({ label, id }: NamesRequest): Names {
  return {
    ...(label === undefined ? {} : { label: labelText(label) }),
    ...omitUndefined({ id }),
  };
}

function descriptionOf(attributes: ReadonlyMap<number, Uint8Array>): CertificateDescription {
  const text = (type: number): string => Buffer.from(attributes.get(type) ?? []).toString("utf8");
  const number = (type: number): number | undefined => {
    const value = attributes.get(type);
    return value === undefined ? undefined : Number(new Reader(value).u64());
  };
  const all = {
    url: text(cka.URL),
    subjectKeyHash: attributes.get(cka.HASH_OF_SUBJECT_PUBLIC_KEY),
    issuerKeyHash: attributes.get(cka.HASH_OF_ISSUER_PUBLIC_KEY),
    keyHashMechanism: number(cka.NAME_HASH_ALGORITHM),
    publicKeyInfo: attributes.get(cka.PUBLIC_KEY_INFO),
    category: number(cka.CERTIFICATE_CATEGORY),
    javaDomain: number(cka.JAVA_MIDP_SECURITY_DOMAIN),
    startDate: text(cka.START_DATE),
    endDate: text(cka.END_DATE),
  };
  // Treat empty values as absent.
  const present = Object.entries(all).filter(([, value]) => value !== undefined && value !== "");
  return Object.fromEntries(present);
}

/** Log texts for the module's own refusals, indexed by the number in a NOTE request. */
const notes: Readonly<Record<number, string>> = {
  1: importRefusal,
  4: "the application requested an unsupported key type: this token generates RSA, P-256, P-384 and Ed25519 keys",
  5: "the application requested an unsupported mechanism, which its own log names: this token supports RSA with PKCS #1 v1.5, PSS or OAEP, ECDSA with P-256 or P-384, Ed25519, and SHA digests",
  6: "the application requested a mechanism that the key's policy does not allow: its own log names the requested and the allowed mechanisms",
  7: "the application requested a key on an unsupported curve: this token supports P-256, P-384 and Ed25519 (DNSSEC algorithms 13 to 15)",
};

async function rename(
  client: HsmClient,
  found: ListedObject,
  names: Names,
  options: CallOptions,
): Promise<void> {
  if (found.half === "neither") await client.relabelObject(found.object.objectId, names, options);
  else await client.relabelKey(found.key.keyId, names, { ...options, half: found.half });
}

/** By default, a key that no other client may use is destroyed immediately. */
function keepDaysOf(
  client: HsmClient,
  { token, policy }: KeyInfo,
  configured: number | undefined,
): number {
  const others = (policy.clients ?? client.clientsOf(token)).filter((one) => one !== client.name);
  return configured ?? (others.length > 0 ? defaultKeepDays : 0);
}

function namesOf(found: ListedObject): Required<Names> {
  if (found.half === "neither") return found.object;
  return found.half === "public" ? publicNames(found.key) : found.key;
}

/** Whether the object already has these names, so that no change needs publishing. */
function hasNames(now: Required<Names>, { label = now.label, id = now.id }: Names): boolean {
  return label === now.label && Buffer.compare(id, now.id) === 0;
}
