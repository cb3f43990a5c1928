/** @module An import in a cluster whose nodes do not all support the size of the key. */
import { generateKeyPairSync } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Bus } from "../../src/client/bus.js";
import { importKey } from "../../src/client/import/import-key.js";
import { KeyMaker, type MakerContext } from "../../src/client/keygen/key-maker.js";
import { failure } from "../support/errors.js";
import { fiveNodes } from "./simulated-nodes.js";
import { needs, slow } from "../support/needs.js";

describe("client/import/import-key", () => {
  // The import waits 15 seconds for the nodes.

  needs(slow).it(
    "proposes no RSA key of an odd size while a node of an earlier release runs",
    async () => {
      const directory = await mkdtemp(join(tmpdir(), "thsm-import-"));
      const file = join(directory, "key.pem");
      const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 1031 });
      await writeFile(file, privateKey.export({ type: "pkcs8", format: "pem" }));
      const bus = {
        keys: { select: () => [] },
        health: { haveEnough: () => false },
      } as unknown as Bus;
      const maker = new KeyMaker({ config: {}, cluster: fiveNodes } as MakerContext);
      const requireSize = (bits: number, signal: AbortSignal) =>
        maker.requireSize(bus, bits, signal);
      const context = {
        bus,
        parties: 3,
        requireSize,
        make: () => expect.fail("the key was proposed"),
      };
      const options = { token: "dns", label: "ksk", file, allowShort: true };
      try {
        const attempt = importKey(context, options, new AbortController().signal);
        const { message } = await failure(attempt, "ERR_UNSUPPORTED_MECHANISM");
        expect(message).to.contain("1031 bits").and.contain("upgrade all nodes");
      } finally {
        await rm(directory, { recursive: true });
      }
    },
  );
});
