/** @module Signs a text with `ssh-keygen`, which handles passphrases, agents and FIDO2 tokens. The private key never enters this process. */
import { spawnSync } from "node:child_process";
import { sshSigner } from "../../keys/ceremony/ssh-signature.js";
import { maxSshSignatureLength } from "../../streams/wire/guards.js";
import { codeOf, HsmError } from "../../base/errors.js";

/** Enough to find a token and type a passphrase. */
const timeoutMinutes = 10;

/**
 * Pipes the text, because a file could change after it was shown.
 * @throws HsmError `ERR_INVALID_SIGNATURE` if nodes would refuse the signature; `ERR_INVALID_ARGUMENT`; `ERR_DEADLINE`
 */
export function signWithSsh(
  text: string,
  keyFile: string,
  namespace: string,
): { signature: string; signer: string } {
  // With piped input and $DISPLAY, ssh-keygen would ask through a graphical program, which may not be installed.
  const asking = process.stdin.isTTY ? { SSH_ASKPASS_REQUIRE: "never" } : {};
  const { error, status, stdout } = spawnSync(
    "ssh-keygen",
    ["-Y", "sign", "-n", namespace, "-f", keyFile],
    {
      input: text,
      encoding: "utf8",
      stdio: ["pipe", "pipe", "inherit"],
      env: { ...asking, ...process.env },
      timeout: timeoutMinutes * 60_000,
    },
  );
  // An RSA signature would otherwise be reported as damaged.
  if (status === 0 && stdout.length > maxSshSignatureLength) {
    throw new HsmError(
      "ERR_INVALID_SIGNATURE",
      `${keyFile} is not of type ed25519, ecdsa (256 bits), ed25519-sk or ecdsa-sk: check --key`,
    );
  }
  if (status === 0) return { signature: stdout, signer: sshSigner(text, stdout, namespace) };
  if (codeOf(error) === "ETIMEDOUT") {
    throw new HsmError(
      "ERR_DEADLINE",
      `ssh-keygen did not finish within ${timeoutMinutes} minutes: run the command again`,
    );
  }
  const reason =
    codeOf(error) === "ENOENT"
      ? "ssh-keygen was not found: install OpenSSH 8.2 or later (on Debian, openssh-client)"
      : `ssh-keygen could not sign with ${keyFile}: specify your private key with --key, or its .pub file if the key is in ssh-agent`;
  throw new HsmError("ERR_INVALID_ARGUMENT", reason, { cause: error });
}
