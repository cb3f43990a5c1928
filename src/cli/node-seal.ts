/** @module `thsm node seal`. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { layouts } from "../deployment/layouts.js";
import { HsmError } from "../base/errors.js";
import { normalizedRecoveryCode } from "../identity/recovery-code.js";
import { NodeSealer, type SealSteps } from "../admin/seal/node-sealer.js";
import { hasTpm } from "../admin/seal/tpm-credential.js";
import { printMessage } from "../base/process/terminal.js";
import { defaultNodeConfig } from "./node-prompts.js";
import { command, type Context, type Input, type Parameter, type Result, type Row } from "./row.js";
import { readSecretText } from "./login.js";

const sealFlags = {
  "--tpm": way(
    "tpm",
    "keep the sealing key in a systemd credential (default, unless the node uses a command)",
  ),
  "--command <command>": way(
    "command",
    "a shell command that always prints the same 32 or more random bytes",
  ),
  "--off": way("off", "keep the node's secret in a plain file again"),
  "--check": way("check", "only test that the secret can be unsealed"),
  "--recover":
    "open the present secret with the recovery passphrase; with --check, test that passphrase",
  "--recovery-source <file>": "as --recover, with the passphrase from this file",
  "--recovery-out <file>":
    "write the new recovery passphrase to this file in /dev/shm, instead of showing it",
};
type SealFlags = Input<typeof sealFlags>;

/** The ways of sealing exclude each other. */
function way(name: string, help: string): Parameter {
  return { help, conflicts: ["tpm", "command", "off", "check"].filter((one) => one !== name) };
}

export const nodeSeal: Row = command({
  description:
    "on a node: protect its shares with a TPM or a command, so that a copy of its disk reveals none",
  flags: sealFlags,
  help: `
Run this as root on one node at a time. --config defaults to
${defaultNodeConfig}. The command shows a new recovery passphrase, stops the
node, moves its shares to a new secret, and starts it again. If the command is
interrupted, repeat it. Afterwards, refresh all keys.

Sealing does not protect earlier copies of the disk, or a machine that is stolen
whole. See docs/operate/sealing.md.

Examples:
  thsm node seal                    use the machine's TPM
  thsm node seal --check --recover  test the recovery passphrase
  thsm node seal --recover          after the TPM was cleared or replaced`,
  async run(flags, context) {
    using sealer = await NodeSealer.open(context.config ?? defaultNodeConfig);
    const code = await givenCode(sealer, flags);
    if (flags.check !== true) return await seal(context, sealer, flags, code);
    await (code === undefined ? sealer.check() : sealer.unlock(code));
    const { node } = sealer;
    const tested = code === undefined ? "sealing key" : "recovery passphrase";
    return { value: { node, tested }, text: `the ${tested} opens the secret of node ${node}` };
  },
});

/** `runs` is undefined for a node that systemd does not start. */
export function describeNextStep(runs: boolean | undefined): string {
  return runs === true
    ? "Wait until thsm status shows the node, before you continue with the next."
    : "Start the node.";
}

async function givenCode(
  sealer: NodeSealer,
  { check, off, recover, recoverySource }: SealFlags,
): Promise<string | undefined> {
  const isAsked = recover === true || recoverySource !== undefined;
  // An interrupted command may already have unsealed the secret.
  if (sealer.seal === undefined && off === true) return undefined;
  if (sealer.seal === undefined && (isAsked || check === true))
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `node ${sealer.node} is not sealed: run thsm node seal`,
    );
  if (!isAsked) return undefined;
  const otherwise = "the recovery passphrase is needed: specify --recovery-source";
  return await readSecretText(recoverySource, "recovery passphrase", otherwise);
}

async function seal(
  context: Context,
  sealer: NodeSealer,
  { tpm, off, recoveryOut, ...flags }: SealFlags,
  code: string | undefined,
): Promise<Result> {
  const next = { command: flags.command ?? (tpm === true ? undefined : sealer.seal?.command) };
  const { node, unit } = sealer;
  if (off !== true) requireKeeper(recoveryOut, "specify --recovery-out");
  await sealer.unlock(code);
  const runs = await convert(context, sealer, off === true ? undefined : next, recoveryOut);
  const sealedBy = off === true ? "nothing" : next.command === undefined ? "credential" : "command";
  const lines = [
    off === true
      ? `node ${node} is not sealed`
      : `node ${node} has a new secret, sealed by its ${sealedBy}`,
    describeNextStep(runs),
  ];
  if (off !== true)
    lines.push(
      "Earlier copies of this disk still reveal its shares. After the last node, run on a client of every token: thsm key refresh --all",
    );
  if (off !== true && !sealer.hasIdentity)
    lines.push("The node's identity key is not sealed yet: run thsm node move-identity");
  if (runs !== false) return { value: { node, sealedBy, isStarted: runs === true }, text: lines };
  const text = `${lines[0]}, but it does not start: see journalctl -u ${unit?.name}. To undo the sealing, run thsm node seal --off`;
  throw new HsmError("ERR_INVALID_CONFIG", text);
}

/** Seals a node that has a TPM and has never run, so that no share reaches its disk under a plain secret. */
export async function sealNewNode(
  context: Context,
  recoveryOut: string | undefined,
): Promise<void> {
  const found = ["secret", "journal", "published"].filter((name) =>
    existsSync(join(layouts.node.state, name)),
  );
  if (!hasTpm() || found.join() !== "secret") return;
  using sealer = await NodeSealer.open(defaultNodeConfig);
  if (sealer.seal !== undefined) return;
  requireKeeper(recoveryOut, "seal the new node with --recovery-out, or specify --no-seal");
  printMessage("sealing the node with this machine's TPM; --no-seal skips that");
  await sealer.unlock();
  await convert(context, sealer, {}, recoveryOut);
}

/** Without a terminal, the code could end up in a log on the node's disk. */
function requireKeeper(recoveryOut: string | undefined, remedy: string): void {
  if (recoveryOut !== undefined || (process.stdin.isTTY && process.stderr.isTTY)) return;
  const text = `no terminal can show the node's recovery passphrase: ${remedy}`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

async function convert(
  { progress, endProgress }: Context,
  sealer: NodeSealer,
  next: NodeSealer["seal"],
  recoveryOut: string | undefined,
): Promise<boolean | undefined> {
  const run = (keepCode: SealSteps["keepCode"]): Promise<boolean | undefined> =>
    sealer
      .convert(next, {
        keepCode,
        onProgress: (done, all) => progress(`converted ${done} of ${all} shares`),
      })
      .finally(() => endProgress("ended"));
  if (recoveryOut === undefined || next === undefined)
    return await run((code) => showCode(sealer.node, code, sealer.seal !== undefined));
  const runs = await sealer.withCodeFile(recoveryOut, run);
  printMessage(`Move ${recoveryOut} off this machine now, because a reboot deletes it.`);
  return runs;
}

async function showCode(node: string, code: string, wasSealed: boolean): Promise<void> {
  const earlier = wasSealed ? " Keep the earlier passphrase until this command has succeeded." : "";
  printMessage(
    `recovery passphrase of node ${node}: ${code}\nWrite it on paper, and keep it away from this machine.${earlier}`,
  );
  const typed = await readSecretText(undefined, "Type the passphrase from your paper", "");
  if (normalizedRecoveryCode(typed) !== normalizedRecoveryCode(code))
    throw new HsmError(
      "ERR_WRONG_PIN",
      "the passphrases differ, and the node is unchanged: repeat this command for a new one",
    );
}
