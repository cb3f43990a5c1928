/** @module An error that carries a PKCS#11 return value. */

/** A refusal for which PKCS#11 has a more specific code than `HsmError` has. */
export class CkrError extends Error {
  readonly ckr: number;

  constructor(code: number, message: string) {
    super(message);
    this.ckr = code;
  }
}
