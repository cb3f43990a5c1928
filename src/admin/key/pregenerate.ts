/** @module Deals a batch of RSA keys in advance. The labels are its only state, so a repeated run continues the batch. */
import type { GenerateKeyOptions, HsmClient, KeyInfo } from "../../client/index.js";
import { lackingText } from "../../client/keygen/result.js";
import { zoneKeyName } from "../../health/key-names.js";
import { keyTagOf, rsaHashes, rsaKeyData } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import type { RsaNumbers } from "../../keys/public-key.js";
import { groupKeys } from "../../base/util/key-groups.js";

export interface Batch {
  readonly name: string;
  readonly token: string;
  readonly zones: readonly string[];
  /** The clients that may sign. */
  readonly clients: readonly string[];
  readonly kinds: readonly (Pick<BatchKey, "role" | "bits"> & { readonly count: number })[];
}

export interface BatchKey {
  readonly zone: string;
  readonly role: "KSK" | "ZSK" | "CSK";
  readonly bits: number;
  readonly label: string;
  readonly keyId: string;
  /** CKA_ID in hex. */
  readonly id: string;
  /** `deleted`: the key was destroyed, or a name server has finished with it. */
  readonly state: "new" | "existing" | "deleted";
}

/** Any key without a batch's label may be in any zone. A new key avoids the tags of this many, so that most tags remain. */
const mostUnassigned = 1000;
const batchLabel = /^([^:]+):[\w-]+:([kzc])sk\d+$/;

/** `position` is such as "3 of 14". */
type Deal = (request: GenerateKeyOptions, position: string) => Promise<KeyInfo>;

/** @throws HsmError `ERR_CONFLICT`, before any key is dealt, if another key has a label of the batch; as `deal` */
export async function dealBatch(
  client: Pick<HsmClient, "name" | "keyCatalog">,
  batch: Batch,
  deal: Deal,
  warn: (text: string) => void = () => {},
): Promise<BatchKey[]> {
  const { token, clients } = batch;
  const catalog = await client.keyCatalog();
  const known = [...catalog.summaries()].filter(
    (one) => one.token === token && ["active", "destroyed"].includes(one.state),
  );
  const dealt = new Map(known.map((one) => [one.label, one]));
  const slots = slotsOf(batch);
  for (const { label, bits } of slots) {
    const key = catalog.get(dealt.get(label)?.keyId ?? "");
    const fault = key && mismatchOf(key, client.name, bits, clients);
    if (fault === undefined) continue;
    const text = `the key ${label} already exists, but ${fault}: repeat the original command on its host, or choose another --batch`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  const active = known.filter((one) => one.state === "active" && one.algorithm === "rsa");
  const byZone = Map.groupBy(active, ({ label }) => batchLabel.exec(label)?.[1] ?? "");
  const keysOf = (name: string): KeyInfo[] =>
    (byZone.get(name) ?? [])
      .slice(-mostUnassigned)
      .flatMap(({ keyId }) => catalog.get(keyId) ?? []);
  const unassigned = new Set(keysOf("").flatMap((key) => tagsOf(key, key.label)));
  const keys: BatchKey[] = [];
  for (const [zone, own] of groupKeys(slots, (slot) => slot.zone)) {
    const inZone = keysOf(zoneKeyName(zone));
    const rivalOf = (key: RsaNumbers, label: string): KeyInfo | undefined => {
      const tags = new Set(tagsOf(key, label));
      return inZone.find(
        (one) => one.label !== label && tagsOf(one, one.label).some((tag) => tags.has(tag)),
      );
    };
    for (const slot of own) {
      const { label } = slot;
      const found = dealt.get(label);
      if (found === undefined) {
        const acceptsPublicKey = (key: RsaNumbers): boolean =>
          rivalOf(key, label) === undefined &&
          !tagsOf(key, label).some((tag) => unassigned.has(tag));
        const request = {
          token,
          label,
          modulusBits: slot.bits,
          policy: { clients },
          acceptsPublicKey,
        };
        const key = await deal(request, `${keys.length + 1} of ${slots.length}`);
        inZone.push(key);
        keys.push({
          ...slot,
          keyId: key.keyId,
          id: Buffer.from(key.id).toString("hex"),
          state: "new",
        });
        continue;
      }
      const state = found.state === "active" && found.letGo.length === 0 ? "existing" : "deleted";
      keys.push({ ...slot, keyId: found.keyId, id: found.id, state });
      const key = state === "existing" ? catalog.get(found.keyId) : undefined;
      const [lacking, rival] = [key && lackingText(key), key && rivalOf(key, label)];
      if (lacking !== undefined) warn(lacking);
      // Knot may already use the key, so only its operator can replace it.
      if (rival === undefined) continue;
      warn(
        `key ${label} has the same key tag as ${rival.label}, and resolvers may reject a zone that publishes both. Delete one that is not yet published, with keymgr if Knot has it, and otherwise with thsm key destroy`,
      );
    }
  }
  return keys;
}

/** The token does not store the DNSSEC algorithm, so this lists the tag for each. Only a batch's label shows the role. */
function tagsOf({ modulus, publicExponent }: RsaNumbers, label: string): string[] {
  const [, , role] = batchLabel.exec(label) ?? [];
  const key = rsaKeyData(publicExponent, modulus);
  return (role === undefined ? [256, 257] : [role === "z" ? 256 : 257]).flatMap((flags) =>
    Array.from(
      rsaHashes.keys(),
      (algorithm) => `${algorithm} ${keyTagOf({ flags, algorithm, key })}`,
    ),
  );
}

function slotsOf({ name, zones, kinds }: Batch): Omit<BatchKey, "keyId" | "id" | "state">[] {
  return [...new Set(zones)].flatMap((zone) =>
    kinds.flatMap(({ role, bits, count }) =>
      Array.from({ length: count }, (_, i) => {
        // A colon occurs neither in a batch's name, nor unescaped in a zone's.
        const label = `${zoneKeyName(zone)}:${name}:${role.toLowerCase()}${i + 1}`;
        return { zone, role, bits, label };
      }),
    ),
  );
}

function mismatchOf(
  { exposures, modulusBits, policy }: KeyInfo,
  dealer: string,
  bits: number,
  clients: readonly string[],
): string | undefined {
  // Any client of the token can give such a label to a key that it has held.
  const other = exposures.find(({ client }) => client !== dealer);
  if (other !== undefined) return `client ${other.client} has held it`;
  if (modulusBits !== bits) return `it is not an RSA key of ${bits} bits`;
  const excluded = clients.find((client) => policy.clients?.includes(client) === false);
  return excluded && `it does not sign for client ${excluded}`;
}
