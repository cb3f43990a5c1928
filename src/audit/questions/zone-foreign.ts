/**
 * @module Keys outside the cluster that also sign a zone: an offline KSK, or another provider's key. A signature counts
 * as such a key's only if it verifies under that key.
 */
import type { KeyObject } from "node:crypto";
import {
  keyRdataOf,
  rrsigHeadOf,
  rsaAlgorithms,
  zoneKeyOf,
  type Rrsig,
  type ZoneKey,
  type ZoneRecord,
} from "../../dns/master-file.js";
import {
  isRrsetSignatureBy,
  isRsaSignatureBy,
  keyRrsetTypes,
  publicKeyIn,
} from "../../dns/verify-rrsig.js";
import { HsmError, unlessRefused } from "../../base/errors.js";
import { readZone } from "./zone-file.js";

interface ForeignKey extends ZoneKey {
  readonly file: string;
  readonly object: KeyObject;
}

/** An RRset must fit in a DNS message. The limit also bounds the work for each signature. */
const maxRrsetBytes = 65_535;

/** The fields by which a validator selects the keys to try for an RRSIG. */
export function selectorOf(name: string, algorithm: number, keyTag: number): string {
  return `${name} ${algorithm} ${keyTag}`;
}

export class ForeignKeys {
  readonly #bySelector = new Map<string, ForeignKey[]>();
  /** The zone's DNSKEY, CDS and CDNSKEY RRsets by owner and type, without duplicate records. */
  readonly #rrsets = new Map<string, { bytes: number; rdatas: Map<string, Buffer> }>();

  /** @throws HsmError `ERR_INVALID_ARGUMENT` for a file without a valid DNSKEY record */
  static async read(files: readonly string[]): Promise<ForeignKeys> {
    const keys = new ForeignKeys();
    for (const file of files) {
      let count = 0;
      for await (const record of readZone(file)) {
        if (record.type !== "DNSKEY") continue;
        count++;
        keys.#add(file, record);
      }
      if (count > 0) continue;
      const text = `${file} has no DNSKEY record: specify the foreign key's K*.key file, or a file with its DNSKEY record`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    return keys;
  }

  get all(): readonly ForeignKey[] {
    return [...this.#bySelector.values()].flat();
  }

  /** Call this with each record of the zone. */
  see(record: ZoneRecord): void {
    if (this.#bySelector.size === 0 || !keyRrsetTypes.has(record.type)) return;
    const name = `${record.owner} ${record.type}`;
    const rrset = this.#rrsets.getOrInsert(name, { bytes: 0, rdatas: new Map() });
    const rdata = keyRdataOf(record);
    const id = rdata.toString("base64");
    if (!rrset.rdatas.has(id)) rrset.bytes += rdata.length;
    rrset.rdatas.set(id, rdata);
  }

  isNamedBy({ signer, algorithm, keyTag }: Omit<Rrsig, "signature">): boolean {
    return this.#bySelector.has(selectorOf(signer, algorithm, keyTag));
  }

  /** Whether a foreign key made the signature. Call this after `see` has had all records. */
  haveSigned(record: ZoneRecord, rrsig: Rrsig): boolean {
    const { signer, algorithm, keyTag, owner, covered } = rrsig;
    const keys = this.#bySelector.get(selectorOf(signer, algorithm, keyTag)) ?? [];
    const signature = Buffer.from(rrsig.signature, "base64url");
    if (rsaAlgorithms.has(algorithm)) {
      return keys.some(({ object }) => isRsaSignatureBy(object, signature));
    }
    const rrset = this.#rrsets.get(`${owner} ${covered}`);
    const type = keyRrsetTypes.get(covered);
    if (rrset === undefined || type === undefined || rrset.bytes > maxRrsetBytes) return false;
    const head = unlessRefused(() => rrsigHeadOf(record, type));
    if (head === undefined) return false;
    const signed = { head, owner, rdatas: [...rrset.rdatas.values()] };
    return keys.some(({ object }) => isRrsetSignatureBy(object, signature, signed));
  }

  #add(file: string, record: ZoneRecord): void {
    const key = zoneKeyOf(record);
    // Signatures of other algorithms are never findings.
    if (key === undefined) return;
    const object = publicKeyIn(keyRdataOf(record));
    if (object === undefined) {
      const text = `line ${record.line} of ${file}: the DNSKEY record has no valid public key`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const selector = selectorOf(key.owner, key.algorithm, key.keyTag);
    this.#bySelector.getOrInsert(selector, []).push({ ...key, file, object });
  }
}
