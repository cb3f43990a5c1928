/** @module The types of a parsed call, and the checks of token access and login. */
import type { CallOptions, HsmClient } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import type { Application } from "../application.js";
import { ckr } from "../ckr.js";
import { CkrError } from "../ckr-error.js";
import { Reader } from "../rpc/codec.js";
import type { OpName } from "../rpc/ops.js";
import { strictUtf8 } from "../../base/util/encoding.js";

/** The caller, and the resources available to its call. */
export interface CallContext {
  readonly application: Application;
  readonly client: HsmClient;
  /** Fires when the caller disconnects. */
  readonly disconnected: AbortSignal;
  readonly options: CallOptions & { readonly timeoutMs: number };
}

/** A call whose request has been read and found well formed. */
export type Call = (context: CallContext) => Promise<Uint8Array>;
export type Prepare = (body: Uint8Array) => Call;
export type Calls<Name extends OpName> = Readonly<Record<Name, Prepare>>;

export const noBody: Uint8Array = new Uint8Array(0);

/** Combines a parser and a handler, so that a malformed body is rejected before any side effect. */
export function parseThenHandle<Request>(
  parse: (reader: Reader) => Request,
  run: (request: Request, context: CallContext) => Promise<Uint8Array>,
): Prepare {
  return (body) => {
    const reader = new Reader(body);
    let request: Request;
    try {
      request = parse(reader);
    } catch (error) {
      // The body is well formed, but requests something unsupported: reply with an error code.
      if (error instanceof CkrError) return () => Promise.reject(error);
      throw error;
    }
    reader.end();
    return (context) => run(request, context);
  };
}

/** @throws CkrError TOKEN_NOT_RECOGNIZED */
export function assertToken(client: HsmClient, token: string): void {
  if (client.tokens.includes(token)) return;
  throw new CkrError(
    ckr.TOKEN_NOT_RECOGNIZED,
    `this client has no access to a token named ${JSON.stringify(token)}`,
  );
}

/** @throws CkrError TOKEN_NOT_RECOGNIZED, HsmError `ERR_NOT_LOGGED_IN` */
export function assertLoggedIn({ application, client }: CallContext, token: string): void {
  assertToken(client, token);
  if (!application.logins.has(token)) {
    throw new HsmError("ERR_NOT_LOGGED_IN", `${application.name} is not logged in`);
  }
}

/** Undefined for invalid UTF-8. */
export function utf8(bytes: Uint8Array): string | undefined {
  try {
    return strictUtf8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** @throws CkrError ATTRIBUTE_VALUE_INVALID */
export function labelText(label: Uint8Array): string {
  const text = utf8(label);
  if (text === undefined) throw new CkrError(ckr.ATTRIBUTE_VALUE_INVALID, "CKA_LABEL is not UTF-8");
  return text;
}
