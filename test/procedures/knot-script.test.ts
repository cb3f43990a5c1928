/** @module The quoting in the script of `thsm key pregenerate`. system/programs/rsa-in-advance runs it with Knot. */
import { expect } from "chai";
import { parseZone } from "../../src/cli/parse.js";
import { knotScript } from "../../src/procedures/key/knot-script.js";
import { succeed } from "../support/run.js";

describe("the script that gives Knot its keys", () => {
  for (const text of ["-x.test", "0/25.2.0.192.in-addr.arpa", String.raw`a\'\ \$\(id\)\;\*.test`]) {
    it(`passes the zone ${text} as one argument`, async () => {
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
      const words = stdout.toString().trim().split("\n");
      expect(words.slice(0, 4)).to.deep.equal(["-c", "my knot.conf", "--", zone]);
      expect(words.slice(4).join()).to.equal("import-pkcs11,ab,ksk=no,zsk=yes,for-later=yes");
    });
  }
});
