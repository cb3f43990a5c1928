/** @module `thsm key show`: a key's attributes, public key, DS record or DNSKEY record. */
import { publicKeyObject } from "../../client/index.js";
import { dnskeyRecordOf } from "../../dns/dnskey.js";
import { HsmError } from "../../base/errors.js";
import { attributeLines, plain } from "../../admin/key/views/attributes.js";
import { scriptDefault, dsRecord, kskOf } from "../../admin/key/ksk.js";
import { chooseKey } from "../../admin/key/choose-key.js";
import { keysOfZone, namerOf } from "../../admin/key/names.js";
import { activeKeys } from "../../admin/key/select.js";
import { configFile } from "../../admin/member-config.js";
import { parseDnssecAlgorithm } from "./kinds.js";
import { UsageError, command, type Row } from "../row.js";
import { openClient } from "../login.js";
import { tokenFlag, zoneFlag } from "../flags.js";

export const keyShow: Row = command({
  description: "show a key's attributes, public key, DS record or DNSKEY record",
  args: { "[key]": "the key's label, id, id prefix, CKA_ID or key tag" },
  flags: {
    ...tokenFlag,
    "--zone <name>": {
      ...zoneFlag("show all keys of this zone instead"),
      conflicts: ["pem", "ds", "dnskey"],
    },
    "--pem": {
      help: "print only the public key, as a PEM SubjectPublicKeyInfo",
      conflicts: ["ds"],
    },
    "--ds <zone>": zoneFlag("print only the DS record (SHA-256) for the key as a KSK of this zone"),
    "--dnskey <zone>": {
      ...zoneFlag("print only the DNSKEY record for the key as a KSK of this zone"),
      conflicts: ["ds", "pem"],
    },
    "--algorithm <name>": {
      help: "with --ds or --dnskey: the zone's DNSSEC algorithm, such as 8 or RSASHA256",
      parse: parseDnssecAlgorithm,
    },
  },
  help: `
The DS record is for a DNSKEY with flags 257. The token does not store the
DNSSEC algorithm. If an RSA key's policy allows several, specify --algorithm.
Without it, a script gets RSASHA256 for a generated key, with a warning.`,
  async run({ key, token, zone, pem, ds: dsZone, dnskey: dnskeyZone, algorithm }, context) {
    if ((key === undefined) === (zone === undefined))
      throw new UsageError("specify either a key or --zone");
    if (algorithm !== undefined && (dsZone ?? dnskeyZone) === undefined)
      throw new UsageError(
        "option '--algorithm <name>' needs option '--ds <zone>' or '--dnskey <zone>'",
      );
    const client = await openClient(context);
    if (key === undefined) {
      const nameOf = await namerOf(configFile(context));
      const keys = keysOfZone(await activeKeys(client, token), zone, nameOf);
      if (keys.length === 0)
        throw new HsmError("ERR_UNKNOWN_KEY", `no active key belongs to ${zone}`);
      const texts = keys.map((one) => attributeLines(one).join("\n"));
      return { value: keys.map(plain), text: texts.join("\n\n") };
    }
    const found = await chooseKey(client, token, key);
    const { keyId } = found;
    const chosen = algorithm ?? found.guard?.statement.key.algorithm;
    if (pem === true) {
      const text = publicKeyObject(found).export({ type: "spki", format: "pem" });
      return { value: { keyId, pem: text }, text: text.trimEnd() };
    }
    if (dsZone !== undefined) {
      const ds = dsRecord(
        found,
        dsZone,
        chosen ?? (process.stdout.isTTY ? undefined : scriptDefault(found)),
      );
      return { value: { keyId, ds }, text: ds };
    }
    if (dnskeyZone !== undefined) {
      const dnskey = dnskeyRecordOf(dnskeyZone, kskOf(found, chosen, "DNSKEY"));
      return { value: { keyId, dnskey }, text: dnskey };
    }
    return { value: plain(found), text: attributeLines(found) };
  },
});
