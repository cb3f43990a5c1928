/** @module The login and PIN calls. The daemon tracks each application's login, and the client checks the PIN. */
import { isUtf8 } from "node:buffer";
import type { HsmClient } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import type { Application, Applications } from "../application.js";
import { ckr } from "../ckr.js";
import { CkrError } from "../ckr-error.js";
import { Writer } from "../rpc/codec.js";
import { assertToken, noBody, parseThenHandle, utf8, type Calls } from "./call.js";

export function loginCalls(
  applications: Applications,
): Calls<"login" | "resume" | "logout" | "set-pin" | "pin-state" | "check-code" | "reset-pin"> {
  async function logIn<Result>(
    application: Application,
    client: HsmClient,
    token: string,
    unlock: () => Promise<Result>,
  ): Promise<Result> {
    application.pendingLogins++;
    try {
      const result = await unlock();
      // The application may have disconnected during the key derivation.
      if (application.sockets > 0) application.logins.add(token);
      application.log.info({ event: "logged-in", token }, "logged in");
      return result;
    } finally {
      application.pendingLogins--;
      void applications.lockIfUnused(client);
    }
  }

  return {
    login: parseThenHandle(
      (reader) => ({ token: reader.text(), pin: reader.secret() }),
      async ({ token, pin }, { application, client, disconnected }) => {
        assertToken(client, token);
        if (!isUtf8(pin)) throw notUtf8();
        const ticket = await logIn(application, client, token, () =>
          client.unlock(pin, disconnected),
        );
        return ticketBody(ticket);
      },
    ),

    resume: parseThenHandle(
      (reader) => ({ token: reader.text(), ticket: reader.secret() }),
      async ({ token, ticket }, { application, client }) => {
        assertToken(client, token);
        await logIn(application, client, token, () => client.unlockWithTicket(ticket));
        return noBody;
      },
    ),

    /** All applications of this client share the PIN, so a change invalidates their tickets. */
    "set-pin": parseThenHandle(
      (reader) => ({
        token: reader.text(),
        oldPin: reader.secret(),
        newPin: reader.secret(),
      }),
      async ({ token, oldPin, newPin }, context) => {
        const { application, client, disconnected } = context;
        assertToken(client, token);
        try {
          const ticket = await client.changePin(pinText(oldPin), newPinText(newPin), disconnected);
          application.log.info({ event: "pin-changed", token }, "PIN changed");
          return ticketBody(ticket);
        } finally {
          void applications.lockIfUnused(client);
        }
      },
    ),

    "pin-state": parseThenHandle(
      (reader) => ({ token: reader.text() }),
      async ({ token }, { client }) => {
        assertToken(client, token);
        const { wrong, left } = await client.pinState();
        return new Writer().u32(wrong).u32(left).finish();
      },
    ),

    /** The security officer logs in with the recovery passphrase. The module keeps the code for C_InitPIN. */
    "check-code": parseThenHandle(
      (reader) => ({ token: reader.text(), code: reader.secret() }),
      async ({ token, code }, { client }) => {
        assertToken(client, token);
        await client.checkRecoveryCode(pinText(code));
        return noBody;
      },
    ),

    "reset-pin": parseThenHandle(
      (reader) => ({
        token: reader.text(),
        code: reader.secret(),
        newPin: reader.secret(),
      }),
      async ({ token, code, newPin }, context) => {
        const { application, client } = context;
        assertToken(client, token);
        (await client.resetPin(pinText(code), newPinText(newPin))).fill(0);
        application.log.info(
          { event: "pin-set-with-the-recovery-code", token },
          "PIN set with the recovery passphrase",
        );
        return noBody;
      },
    ),

    logout: parseThenHandle(
      (reader) => ({ token: reader.text() }),
      async ({ token }, { application, client }) => {
        applications.logOut(application, token, client);
        return noBody;
      },
    ),
  };
}

/** Erases `ticket`: only the application keeps a copy. */
function ticketBody(ticket: Uint8Array): Uint8Array {
  const body = new Writer().bytes(ticket).finish();
  ticket.fill(0);
  return body;
}

function newPinText(pin: Uint8Array): string {
  const text = utf8(pin);
  if (text === undefined) throw new CkrError(ckr.PIN_INVALID, "new PIN is not UTF-8");
  return text;
}

function pinText(pin: Uint8Array): string {
  const text = utf8(pin);
  if (text === undefined) throw notUtf8();
  return text;
}

function notUtf8(): HsmError {
  return new HsmError("ERR_WRONG_PIN", "PIN is not UTF-8");
}
