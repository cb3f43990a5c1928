/** @module A client process that deals, destroys and signs on demand, to be killed in the midst of it. */
import { existsSync } from "node:fs";
import { connect } from "../../../src/client/index.js";
import { describeError } from "../../../src/base/errors.js";
import { fromBase64url, toBase64url } from "../../../src/base/util/encoding.js";
import { silentLogger } from "../../../src/base/log.js";

export type ToDealer =
  | { readonly op: "deal" }
  | { readonly op: "destroy"; readonly key: string }
  /** To these nodes, all but one of whom sign then. */
  | {
      readonly op: "redeal";
      readonly key: string;
      readonly nodes: readonly string[];
      /** Once a node has accepted its share, the process blocks until this file exists. */
      readonly usesDealer: boolean;
      readonly holdFor?: string;
    }
  | { readonly op: "refresh"; readonly key: string }
  | { readonly op: "sign"; readonly key: string; readonly digest: string };

export interface FromDealer {
  readonly key?: string;
  readonly signature?: string;
  readonly error?: string;
}

function blockUntil(file: string): void {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  const { ppid } = process;
  while (!existsSync(file) && process.ppid === ppid) Atomics.wait(cell, 0, 0, 10);
}

if (process.send !== undefined) {
  const client = await connect({
    configFile: process.env["THSM_CONFIG"] ?? "",
    log: silentLogger,
  });
  await client.unlock(process.env["THSM_PIN"] ?? "");

  const handle = async (message: ToDealer): Promise<FromDealer> => {
    if (message.op === "deal") {
      const made = client.generateKey({ token: "dns", label: "crash", modulusBits: 1024 });
      const { keyId } = await made;
      return { key: keyId };
    }
    if (message.op === "destroy") {
      await client.destroyKey(message.key, { waitMs: 1000 });
      return { key: message.key };
    }
    if (message.op === "redeal") {
      const { key: keyId, nodes, usesDealer, holdFor } = message;
      const wishes = [{ keyId, nodes, threshold: nodes.length - 1 }];
      const [result] = await client.redealKeys({
        wishes,
        usesDealer,
        reason: "a crash",
        timeoutMs: 60_000,
        onProgress: ({ step }) => {
          if (step === "accepted" && holdFor !== undefined) blockUntil(holdFor);
        },
      });
      return result?.failure === undefined ? { key: keyId } : { error: result.failure };
    }
    if (message.op === "refresh") {
      const [result] = await client.refreshKeys({ keyIds: [message.key] });
      return result?.failure === undefined ? { key: message.key } : { error: result.failure };
    }
    const session = await client.openSession("dns", "crash");
    const data = fromBase64url(message.digest, "digest");
    const what = { keyId: message.key, encoding: "pkcs1v15", hash: "sha256", data } as const;
    const signature = toBase64url(await session.sign(what, { timeoutMs: 25_000 }));
    await session.close();
    return { signature };
  };
  process.on("message", (message: ToDealer) => {
    handle(message)
      .catch((error: unknown) => ({ error: describeError(error) }))
      .then((answer: FromDealer) => process.send?.(answer))
      .catch(() => undefined);
  });
  process.on("disconnect", () => process.exit());
  process.send({});
}
