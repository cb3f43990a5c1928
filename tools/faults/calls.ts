/** @module Reads the applications' logs of calls, with the start, end and result of each. */
import { publicDecrypt, verify, type KeyObject } from "node:crypto";
import { open } from "node:fs/promises";
import { p256, p384 } from "@noble/curves/nist.js";

export interface Call {
  /** Who called: "module 2" or "library 0". */
  readonly caller: string;
  /** Milliseconds since 1970, as of everything here. */
  readonly begin: number;
  readonly end: number;
  /** A CK_RV or an error's code; undefined of one that succeeded. */
  readonly error: string | undefined;
  /** Of what was to be signed; absent where it did not get that far. */
  readonly digest: string | undefined;
  readonly signature: Buffer | undefined;
}

/** What a program has written until now; a file that grows is read once. */
export class CallLog {
  readonly #file: string;
  readonly #program: string;
  readonly #calls: Call[] = [];
  #read = 0;

  constructor(file: string, program: string) {
    this.#file = file;
    this.#program = program;
  }

  async calls(): Promise<readonly Call[]> {
    const file = await open(this.#file).catch(() => undefined);
    if (file === undefined) return this.#calls;
    try {
      const { size } = await file.stat();
      const appended = Buffer.alloc(Math.max(0, size - this.#read));
      await file.read(appended, 0, appended.length, this.#read);
      // A line that is only half there yet does not count.
      const end = appended.lastIndexOf("\n") + 1;
      this.#read += end;
      const lines = appended.toString("utf8", 0, end).split("\n").slice(0, -1);
      for (const line of lines) this.#calls.push(parseCall(line, this.#program));
    } finally {
      await file.close();
    }
    return this.#calls;
  }
}

/** A line is `THREAD BEGIN END RESULT DIGEST SIGNATURE`. */
function parseCall(line: string, program: string): Call {
  const [thread = "", begin, end, result = "", digest = "-", signature = "-"] = line.split(" ");
  return {
    caller: `${program} ${thread}`,
    begin: Number(begin),
    end: Number(end),
    error: result === "0x0" ? undefined : result,
    digest: digest === "-" ? undefined : digest,
    signature: signature === "-" ? undefined : Buffer.from(signature, "hex"),
  };
}

const sha256Prefix = Buffer.from("3031300d060960864801650304020105000420", "hex");

/** Whether a call that succeeded gave the signature that it was asked for. */
export function isRight({ digest = "", signature }: Call, key: KeyObject): boolean {
  if (signature === undefined) return false;
  const data = Buffer.from(digest, "hex");
  try {
    const { kty, crv, x = "", y = "" } = key.export({ format: "jwk" });
    if (kty === "RSA")
      return publicDecrypt(key, signature).equals(Buffer.concat([sha256Prefix, data]));
    if (kty === "OKP") return verify(undefined, data, key, signature);
    // Node.js cannot verify ECDSA for a given digest.
    const point = Buffer.concat([
      Buffer.of(4),
      Buffer.from(x, "base64url"),
      Buffer.from(y, "base64url"),
    ]);
    return (crv === "P-256" ? p256 : p384).verify(signature, data, point, {
      prehash: false,
      lowS: false,
    });
  } catch {
    return false;
  }
}
