/**
 * `thsm pin`: manages the PIN of this host's client. It uses only local files.
 *
 * @module
 */
import { IdentityLock, readClientConfig } from "../client/index.js";
import { HsmError } from "../base/errors.js";
import { configFile } from "../admin/member-config.js";
import { command, type Context, type Group } from "./row.js";
import { readNewPin, readSecretText, withPin } from "./login.js";

const newPinMissing = "a new PIN is needed: specify --new-pin-source";

const newPinFlag = {
  "--new-pin-source <file>": "read the new PIN from this file (default: prompt)",
};

const change = command({
  description: "change the PIN",
  flags: {
    "--pin-source <file>": "read the current PIN from this file (default: prompt)",
    ...newPinFlag,
  },
  help: `
The identity key and the recovery passphrase do not change. Applications that
are logged in can still sign until the daemon restarts, and need the new PIN
after that. Update each application's PIN file at once. See
docs/operate/credentials.md.

A file given to this command must have mode 0600, and must belong to the user
who runs the command.`,
  async run({ pinSource, newPinSource }, context) {
    const lock = await openLock(context);
    const otherwise = "the PIN is needed: specify --pin-source";
    const ticket = await withPin(pinSource, otherwise, async (old) =>
      lock.changePin(old, await readNewPin(newPinSource, newPinMissing)),
    );
    ticket.fill(0);
    const text =
      "the PIN was changed; now update it wherever applications read it, such as Knot's pin-source file";
    return { value: { changed: true }, text };
  },
});

const unlock = command({
  description: "reset the count of wrong PINs, or set a new PIN with the recovery passphrase",
  flags: {
    "--recovery-source <file>": "read the recovery passphrase from this file, and set a new PIN",
    ...newPinFlag,
  },
  help: `
Wrong PINs are counted in a file on this host (pinAttemptsFile in client.toml),
so anyone who can write that file can unlock the PIN. The recovery passphrase
was shown when the client's identity was created. It can be used any number of
times.

Examples:
  # The PIN is locked, but you know it
  thsm pin unlock
  # The PIN is forgotten
  thsm pin unlock --recovery-source passphrase.txt`,
  async run({ recoverySource, newPinSource }, context) {
    if (recoverySource === undefined && newPinSource !== undefined) {
      const text =
        "--new-pin-source needs --recovery-source; to change a PIN that you know, run thsm pin change";
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    const lock = await openLock(context);
    if (recoverySource === undefined) {
      await lock.forgiveWrongPins();
      return { value: await lock.pinState(), text: "unlocked" };
    }
    const code = await readSecretText(recoverySource, "recovery passphrase", "");
    const ticket = await lock.resetPin(code, await readNewPin(newPinSource, newPinMissing));
    ticket.fill(0);
    return { value: await lock.pinState(), text: "unlocked; the new PIN is set" };
  },
});

const status = command({
  description: "show the number of wrong PINs and of remaining attempts",
  async run(_, context) {
    const state = await (await openLock(context)).pinState();
    const left =
      state.left === 0 ? "the PIN is locked: run thsm pin unlock" : `attempts left: ${state.left}`;
    return { value: state, text: `wrong PINs since the last correct one: ${state.wrong}; ${left}` };
  },
});

export const pinGroup: Group = {
  description: "change or unlock the PIN that encrypts this client's identity key",
  commands: { change, unlock, status },
};

async function openLock(context: Context): Promise<IdentityLock> {
  return await IdentityLock.of(await readClientConfig(configFile(context)));
}
