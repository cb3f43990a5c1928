import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser, fromSeed } from "@nats-io/nkeys";
import { expect } from "chai";
import { nkeyAuthenticator } from "nats";
import { createLogin } from "../../src/deployment/member-files.js";
import { readLogin } from "../../src/streams/connection/login.js";

describe("the login to NATS", () => {
  it("answers a server's nonce exactly as the NATS library's authenticator does", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-login-"));
    try {
      const seed = createUser().getSeed();
      const file = join(dir, "login.nk");
      await writeFile(file, `${Buffer.from(seed).toString()}\r\n`, { mode: 0o600 });
      const ours = await readLogin(file);
      for (const nonce of ["2VQ0kmSCdRRrnx4", "", undefined]) {
        expect(ours(nonce)).to.deep.equal(nkeyAuthenticator(seed)(nonce));
      }
    } finally {
      await rm(dir, { recursive: true });
    }
  });

  it("is created with the public key that the NATS library derives from its seed", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-login-"));
    try {
      const file = join(dir, "login.nk");
      const nkey = await createLogin(file);
      expect(nkey).to.equal(fromSeed(await readFile(file)).getPublicKey());
    } finally {
      await rm(dir, { recursive: true });
    }
  });
});
