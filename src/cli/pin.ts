/**
 * `thsm pin`: manages the PIN of this host's client. It uses only local files.
 *
 * @module
 */
import type { Command } from "commander";
import { IdentityLock, readClientConfig } from "../client/index.js";
import { HsmError } from "../errors.js";
import { configFile } from "../procedures/member-config.js";
import { print, readNewPin, readSecretText, withPin, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";

interface ChangeFlags {
  readonly pinSource?: string;
  readonly newPinSource?: string;
}

interface UnlockFlags {
  readonly recoverySource?: string;
  readonly newPinSource?: string;
}

const newPinMissing = "a new PIN is needed: specify --new-pin-source, or run this on a terminal";

export function addPinCommands(program: Command): void {
  const pin = program
    .command("pin")
    .description("change or unlock the PIN that encrypts this client's identity key");
  const options = (): GlobalOptions => program.opts<GlobalOptions>();
  const open = async (): Promise<IdentityLock> =>
    await IdentityLock.of(await readClientConfig(configFile(options())));

  pin
    .command("change")
    .description("change the PIN")
    .option("--pin-source <file>", "read the current PIN from this file (default: prompt)")
    .option("--new-pin-source <file>", "read the new PIN from this file (default: prompt)")
    .addHelpText(
      "after",
      `
The identity key and the recovery passphrase do not change. Applications that
are logged in can still sign until the daemon restarts, and need the new PIN
after that. Update each application's PIN file at once. See
docs/operate/credentials.md.

A file given to this command must have mode 0600, and must belong to the user
who runs the command.

Examples:
  thsm pin change
  thsm pin change --pin-source old-pin.txt --new-pin-source new-pin.txt

${exitCodes}`,
    )
    .action(async ({ pinSource, newPinSource }: ChangeFlags) => {
      const lock = await open();
      const otherwise = "the PIN is needed: specify --pin-source, or run this on a terminal";
      const ticket = await withPin(pinSource, otherwise, async (old) =>
        lock.changePin(old, await readNewPin(newPinSource, newPinMissing)),
      );
      ticket.fill(0);
      print(
        options(),
        { changed: true },
        "the PIN was changed; now update it wherever applications read it, such as Knot's pin-source file",
      );
    });

  pin
    .command("unlock")
    .description("reset the count of wrong PINs, or set a new PIN with the recovery passphrase")
    .option(
      "--recovery-source <file>",
      "read the recovery passphrase from this file, and set a new PIN",
    )
    .option("--new-pin-source <file>", "read the new PIN from this file (default: prompt)")
    .addHelpText(
      "after",
      `
Wrong PINs are counted in a file on this host (pinAttemptsFile in client.toml),
so anyone who can write that file can unlock the PIN. The recovery passphrase
was shown when the client's identity was created. It can be used any number of
times.

Examples:
  # The PIN is locked, but you know it
  thsm pin unlock
  # The PIN is forgotten
  thsm pin unlock --recovery-source passphrase.txt

${exitCodes}`,
    )
    .action(async ({ recoverySource, newPinSource }: UnlockFlags) => {
      if (recoverySource === undefined && newPinSource !== undefined) {
        const text =
          "--new-pin-source needs --recovery-source; to change a PIN that you know, run thsm pin change";
        throw new HsmError("ERR_INVALID_ARGUMENT", text);
      }
      const lock = await open();
      if (recoverySource === undefined) {
        await lock.forgiveWrongPins();
      } else {
        const code = await readSecretText(recoverySource, "recovery passphrase", "");
        const ticket = await lock.resetPin(code, await readNewPin(newPinSource, newPinMissing));
        ticket.fill(0);
      }
      const done = recoverySource === undefined ? "unlocked" : "unlocked; the new PIN is set";
      print(options(), await lock.pinState(), done);
    });

  pin
    .command("status")
    .description("show the number of wrong PINs and of remaining attempts")
    .addHelpText(
      "after",
      `
Example:
  thsm pin status --json

${exitCodes}`,
    )
    .action(async () => {
      const state = await (await open()).pinState();
      const text =
        state.left === 0
          ? "the PIN is locked: run thsm pin unlock"
          : `attempts left: ${state.left}`;
      print(options(), state, `wrong PINs since the last correct one: ${state.wrong}; ${text}`);
    });
}
