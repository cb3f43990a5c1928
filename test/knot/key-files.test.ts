/** @module Where Knot's key files are, by its configuration. */
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { findKeyFiles } from "../../src/knot/key-files.js";
import { KnotSettings } from "../../src/knot/settings.js";

describe("Knot's key files", () => {
  let root: string;
  before(async () => void (root = await mkdtemp(join(tmpdir(), "thsm-keystores-"))));
  after(() => rm(root, { recursive: true }));

  it("are found once in the default directory and in that of each keystore with files", async () => {
    const paths = ["keys/keys/aa.pem", "keys/near/aa.pem", "far/bb.pem", "far/bb.pem~"];
    for (const path of [...paths, "far/notes"].map((one) => join(root, one))) {
      await mkdir(join(path, ".."), { recursive: true });
      await writeFile(path, "key");
    }
    await symlink("far", join(root, "link"));
    const settings = KnotSettings.running(`database.storage = ${root}
keystore[relative].config = near
keystore[absolute].backend = pem
keystore[absolute].config = ${root}/far
keystore[linked].config = ${root}/link
keystore[absent].config = absent
keystore[hsm].backend = pkcs11
keystore[hsm].config = pkcs11:pin-value=1234 module.so`);
    const { directories, files } = await findKeyFiles(settings);
    expect([...files.values()].flat()).to.have.members(paths.map((one) => join(root, one)));
    expect(directories).to.have.length(5);
    expect(directories.join()).not.to.include("pin-value");
  });
});
