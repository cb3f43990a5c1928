/** @module The PIN that a program has: its file may be another user's than the client's. */
import { readIdentityFile } from "../../identity/identity-file.js";
import { readSecretFile } from "../../identity/secret-file.js";
import { asOwner, ownerOf } from "./owner.js";
import type { Round } from "./round.js";

/** What to type for a file without the right one. */
function rewrite(pinFile: string): string {
  return `install -m 600 /dev/stdin ${pinFile}    # then type the PIN, Enter, Ctrl-D`;
}

/** Undefined when it cannot be read, which is found then. */
export async function readPin(round: Round, pinFile: string): Promise<string | undefined> {
  const owner = await ownerOf([pinFile], undefined);
  if (owner === undefined) {
    round.find("FILE_MISSING", `${pinFile} does not exist`, rewrite(pinFile));
    return undefined;
  }
  let pin: string | undefined;
  await round.ask("FILE_MODE", rewrite(pinFile), async () => {
    pin = await asOwner(owner, async () => (await readSecretFile(pinFile)).toString("utf8").trim());
  });
  return pin;
}

/** Tried at the file itself: a wrong one is not counted against anybody's login. */
export async function lookAtPin(
  round: Round,
  identityFile: string,
  pinFile: string,
  pin: string,
): Promise<void> {
  round.look(`whether the PIN in ${pinFile} unlocks ${identityFile}`);
  await round.ask("PIN_WRONG", rewrite(pinFile), async () => {
    const { ticket } = await (await readIdentityFile(identityFile)).open(pin);
    ticket.fill(0);
  });
}
