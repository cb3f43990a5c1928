/** @module The quoting in the script of `thsm key pregenerate`. system/programs/rsa-in-advance runs it with Knot. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parseZone } from "../../src/cli/parse.js";
import { absolute } from "../../src/dns/names.js";
import { knotScript } from "../../src/admin/key/knot-script.js";
import { findProgram } from "../../src/base/process/find-program.js";
import { succeed } from "../support/run.js";

async function asKnotReads(name: string): Promise<string> {
  const keymgr = findProgram("keymgr") ?? "keymgr";
  const dir = await mkdtemp(join(tmpdir(), "thsm-keymgr-"));
  try {
    await succeed(keymgr, ["-D", dir, name, "generate"]);
    return (await succeed(keymgr, ["-D", dir, "-l"])).text.trim();
  } finally {
    await rm(dir, { recursive: true });
  }
}

describe("the shell script for Knot that thsm key pregenerate prints", () => {
  for (const text of ["-x.test", "0/25.2.0.192.in-addr.arpa", String.raw`a\'\ \$\(id\)\;\*.test`]) {
    it(`quotes the zone name ${text} as one argument that cannot be read as an option`, async () => {
      const zone = parseZone(text);
      const key = {
        zone,
        role: "ZSK",
        bits: 2048,
        label: "",
        keyId: "",
        id: "ab",
        state: "new",
      } as const;
      const script = `keymgr() { printf '%s\\n' "$@"; }\n${knotScript([key], undefined)}`;
      const { stdout } = await succeed("sh", ["-c", script], {
        env: { ...process.env, KNOT_CONF: "my knot.conf" },
      });
      const [flag, file, name = "", ...words] = stdout.toString().trim().split("\n");
      expect([flag, file]).to.deep.equal(["-c", "my knot.conf"]);
      expect(name).not.to.match(/^-/);
      expect(absolute(await asKnotReads(name), ".")).to.equal(zone);
      expect(words.join()).to.equal("import-pkcs11,ab,ksk=no,zsk=yes,for-later=yes");
    });
  }
});
