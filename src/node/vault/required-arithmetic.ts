/** @module A node needs constant-time elliptic arithmetic and exponentiation, and does not start on a machine that lacks them. */
import { HsmError, withDetail } from "../../base/errors.js";
import { ellipticFile, loadElliptic } from "../../base/native/elliptic.js";
import { ecdsaCurves } from "../../scheme/ecdsa/curves.js";
import { nativeEcdsa } from "../../scheme/ecdsa/native.js";
import { nativeEdwards } from "../../scheme/frost/native.js";
import { selfCheck } from "../../scheme/math/modexp.js";

const reinstall =
  "install the package for this machine again, or run npm run build on it. A node needs 64-bit Linux, and a Node.js that exports OpenSSL, such as that of nodejs.org";

/** Call this before the node opens a secret. @throws HsmError `ERR_INVALID_CONFIG` that says what to install */
export function requireArithmetic(): void {
  if (loadElliptic() === undefined) refuse(`the addon ${ellipticFile} does not load: ${reinstall}`);
  if (!nativeEdwards() || !ecdsaCurves.every((curve) => nativeEcdsa(curve)))
    refuse(`the addon ${ellipticFile} fails its self-test: ${reinstall}`);
  if (!selfCheck().openssl) {
    const text =
      "a node needs constant-time arithmetic, but OpenSSL cannot exponentiate here: use the Node.js of the package or of nodejs.org, without FIPS mode";
    throw new HsmError("ERR_INVALID_CONFIG", text);
  }
}

function refuse(reason: string): never {
  const text = `a node needs constant-time arithmetic, but ${reason}`;
  throw withDetail(new HsmError("ERR_INVALID_CONFIG", text), { kind: "no-arithmetic" });
}
