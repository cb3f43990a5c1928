/**
 * `thsm key import`: splits an existing private key among the nodes. Its public key does not change.
 *
 * @module
 */
import type { Command } from "commander";
import { oneLine } from "../../util/one-line.js";
import { printMessage } from "../../process/terminal.js";
import { plain } from "../../reports/key/attributes.js";
import { restrictionNotes, notesOn } from "../../reports/key/new-key.js";
import { backupIn, withBackupFlags, type BackupFlags } from "./backup-flags.js";
import { print, readPassphrases, type GlobalOptions } from "../context.js";
import { exitCodes } from "../exit-codes.js";
import { integerBetween } from "../parse.js";
import { showDealing, keyOptionsOf, withNewKeyFlags, type NewKeyFlags } from "./command.js";

interface ImportFlags extends NewKeyFlags, BackupFlags {
  readonly passphraseSource?: string;
  readonly expectTag?: number;
  readonly allowShort?: boolean;
}

export function addKeyImport(key: Command, program: Command): void {
  withBackupFlags(withNewKeyFlags(key.command("import")))
    .description(
      "split an existing private key among the nodes; its DNSKEY and DS records do not change",
    )
    .argument(
      "<file>",
      "an RSA, P-256, P-384 or Ed25519 private key of up to 1 MiB: BIND K*.private, PEM, DER, PKCS #12, OpenSSH or JWK; - reads standard input",
    )
    .option(
      "--passphrase-source <file>",
      "read the passphrase of an encrypted key from this file (default: prompt)",
    )
    .option(
      "--expect-tag <tag>",
      "refuse the key unless its DNSKEY has this key tag",
      integerBetween(0, 65_535),
    )
    .option("--allow-short", "also accept an RSA modulus of 1024 to 2047 bits")
    .addHelpText(
      "after",
      `
A short-lived process reads the file and deals the shares. It does not write the
private key to disk. The nodes verify their shares and make a test signature
before the key is activated. If there is a .key file next to the .private file,
the command reads the DNSKEY record from it. If the files state the DNSSEC
algorithm of an RSA key, the default of --hash is that algorithm's hash.

Warning: anyone who has a copy of the private key can still sign without the
nodes. Destroy all copies as soon as the zone is signed through the token. The
command lists the files that it saw, but cannot know about your backups.

Examples:
  thsm key import --label ksk Kexample.com.+008+12345.private
  thsm key import --label csk Kexample.net.+013+23456.private
  age --decrypt ksk.pem.age | thsm key import --label ksk --expect-tag 12345 -

${exitCodes}`,
    )
    .action(async (file: string, flags: ImportFlags) => {
      const options = program.opts<GlobalOptions>();
      const { allowShort = false, expectTag, passphraseSource } = flags;
      const backup = await backupIn(flags);
      let isEncrypted = false;
      const result = await showDealing(options, (client, run) =>
        client.importKey({
          ...keyOptionsOf(client, flags),
          ...backup,
          file,
          allowShort,
          ...(expectTag === undefined ? {} : { keyTag: expectTag }),
          passphrase: () => {
            isEncrypted = true;
            return readPassphrase(passphraseSource);
          },
          ...run,
        }),
      );
      const { key: imported, dnskeys, copies } = result;
      print(options, { ...plain(imported), dnskeys, copies }, imported.keyId);
      if (passphraseSource !== undefined && !isEncrypted) {
        printMessage("note: the key file has no passphrase, so --passphrase-source was not used");
      }
      for (const line of notesOn(result)) printMessage(oneLine(line));
      for (const note of restrictionNotes(imported, flags)) printMessage(note);
    });
}

function readPassphrase(source: string | undefined): Promise<string[]> {
  const otherwise = "the key is encrypted: specify --passphrase-source, or run this on a terminal";
  return readPassphrases(source, "passphrase for the key", otherwise);
}
