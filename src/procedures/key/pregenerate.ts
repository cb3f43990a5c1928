/** @module Deals a batch of RSA keys in advance. The labels are its only state, so a repeated run continues the batch. */
import type { GenerateKeyOptions, HsmClient, KeyInfo } from "../../client/index.js";
import { zoneKeyName } from "../../diagnosis/key-names.js";
import { HsmError } from "../../errors.js";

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

/** `position` is such as "3 of 14". */
type Deal = (request: GenerateKeyOptions, position: string) => Promise<KeyInfo>;

/** @throws HsmError `ERR_CONFLICT`, before any key is dealt, if another key has a label of the batch; as `deal` */
export async function dealBatch(
  client: Pick<HsmClient, "name" | "keyCatalog">,
  batch: Batch,
  deal: Deal,
): Promise<BatchKey[]> {
  const { token, clients } = batch;
  const catalog = await client.keyCatalog();
  const dealt = new Map(
    [...catalog.summaries()]
      .filter((one) => one.token === token && ["active", "destroyed"].includes(one.state))
      .map((one) => [one.label, one]),
  );
  const slots = slotsOf(batch);
  for (const { label, bits } of slots) {
    const key = catalog.get(dealt.get(label)?.keyId ?? "");
    const fault = key && mismatchOf(key, client.name, bits, clients);
    if (fault === undefined) continue;
    const text = `the key ${label} already exists, but ${fault}: repeat the original command on its host, or choose another --batch`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  const keys: BatchKey[] = [];
  for (const slot of slots) {
    const found = dealt.get(slot.label);
    if (found === undefined) {
      const request = { token, label: slot.label, modulusBits: slot.bits, policy: { clients } };
      const { keyId, id } = await deal(request, `${keys.length + 1} of ${slots.length}`);
      keys.push({ ...slot, keyId, id: Buffer.from(id).toString("hex"), state: "new" });
    } else {
      const state = found.state === "active" && found.letGo.length === 0 ? "existing" : "deleted";
      keys.push({ ...slot, keyId: found.keyId, id: found.id, state });
    }
  }
  return keys;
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
