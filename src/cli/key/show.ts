/** @module `thsm key show`: a key's attributes, public key, DS record or DNSKEY record. */
import { Option, type Command } from "commander";
import { publicKeyObject } from "../../client/index.js";
import { dnskeyRecordOf } from "../../dns/dnskey.js";
import { HsmError } from "../../errors.js";
import { print, type GlobalOptions } from "../context.js";
import { exitCodes } from "../exit-codes.js";
import { parseZone } from "../parse.js";
import { attributeLines, plain } from "../../reports/key/attributes.js";
import { scriptDefault, dsRecord, kskOf } from "../../procedures/key/ksk.js";
import { chooseKey } from "../../procedures/choose-key.js";
import { keysOfZone, namerOf } from "../../procedures/key/names.js";
import { activeKeys } from "../../procedures/key/select.js";
import { configFile, withClient } from "../../procedures/member-config.js";
import { zoneOption } from "./many-keys.js";
import { parseDnssecAlgorithm } from "./kinds.js";

interface ShowFlags {
  readonly token?: string;
  readonly zone?: string;
  readonly pem?: boolean;
  readonly ds?: string;
  readonly dnskey?: string;
  readonly algorithm?: number;
}

export function addKeyShow(key: Command, program: Command): void {
  key
    .command("show")
    .description("show a key's attributes, public key, DS record or DNSKEY record")
    .argument("[key]", "the key's label, id, id prefix, CKA_ID or key tag")
    .option("--token <name>", "search only this token")
    .addOption(zoneOption("show all keys of this zone instead", ["pem", "ds", "dnskey"]))
    .addOption(
      new Option("--pem", "print only the public key, as a PEM SubjectPublicKeyInfo").conflicts(
        "ds",
      ),
    )
    .option(
      "--ds <zone>",
      "print only the DS record (SHA-256) for the key as a KSK of this zone",
      parseZone,
    )
    .addOption(
      new Option(
        "--dnskey <zone>",
        "print only the DNSKEY record for the key as a KSK of this zone",
      )
        .argParser(parseZone)
        .conflicts(["ds", "pem"]),
    )
    .option(
      "--algorithm <name>",
      "with --ds or --dnskey: the zone's DNSSEC algorithm, such as 8 or RSASHA256",
      parseDnssecAlgorithm,
    )
    .addHelpText(
      "after",
      `
The DS record is for a DNSKEY with flags 257. The token does not store the
DNSSEC algorithm. If an RSA key's policy allows several, specify --algorithm.
Without it, a script gets RSASHA256 for a generated key, with a warning.

Examples:
  thsm key show ksk --ds example.com --algorithm RSASHA256
  thsm key show ksk --pem > ksk.pem

${exitCodes}`,
    )
    .action(async (wanted: string | undefined, flags: ShowFlags, command: Command) => {
      const { token, pem, ds: zone, algorithm } = flags;
      if ((wanted === undefined) === (flags.zone === undefined))
        command.error("error: specify either a key or --zone");
      if (algorithm !== undefined && (zone ?? flags.dnskey) === undefined) {
        command.error(
          "error: option '--algorithm <name>' needs option '--ds <zone>' or '--dnskey <zone>'",
        );
      }
      const options = program.opts<GlobalOptions>();
      await withClient(options, async (client) => {
        if (wanted === undefined) {
          const nameOf = await namerOf(configFile(options));
          const keys = keysOfZone(await activeKeys(client, token), flags.zone, nameOf);
          if (keys.length === 0)
            throw new HsmError("ERR_UNKNOWN_KEY", `no active key belongs to ${flags.zone}`);
          const texts = keys.map((one) => attributeLines(one).join("\n"));
          return print(options, keys.map(plain), texts.join("\n\n"));
        }
        const found = await chooseKey(client, token, wanted);
        const chosen = algorithm ?? found.guard?.statement.key.algorithm;
        if (pem === true) {
          const text = publicKeyObject(found).export({ type: "spki", format: "pem" });
          print(options, { keyId: found.keyId, pem: text }, text.trimEnd());
        } else if (zone !== undefined) {
          const ds = dsRecord(
            found,
            zone,
            chosen ?? (process.stdout.isTTY ? undefined : scriptDefault(found)),
          );
          print(options, { keyId: found.keyId, ds }, ds);
        } else if (flags.dnskey !== undefined) {
          const dnskey = dnskeyRecordOf(flags.dnskey, kskOf(found, chosen, "DNSKEY"));
          print(options, { keyId: found.keyId, dnskey }, dnskey);
        } else print(options, plain(found), attributeLines(found).join("\n"));
      });
    });
}
