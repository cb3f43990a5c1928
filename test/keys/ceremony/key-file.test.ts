import { expect } from "chai";
import {
  formatKeyFile,
  keysOf,
  parseKeyFile,
  type KeyFile,
} from "../../../src/keys/ceremony/key-file.js";
import { HsmError } from "../../../src/base/errors.js";
import { decodeText } from "../../../src/base/util/small-file.js";
import { failure } from "../../support/errors.js";
import { mutations, savedVariants } from "../../support/saved-variants.js";
import { examplePlan, ksrs, role, start, zone } from "./examples.js";

const parse = (text: string): Promise<KeyFile> => parseKeyFile(text, "KeySigningRequest");
const tags = {
  knot: ["43697", "43697,8172", "43697,8172", "8172", "8172"],
  bind: ["32979", "10223,32979", "10223"],
};

describe("the parser of KSR and SKR files", () => {
  for (const format of ["knot", "bind"] as const) {
    const text = ksrs[format];

    it(`reads the KSR of ${format}, however it was saved`, async () => {
      const request = await parse(text);
      expect(request).to.include({ zone, format });
      expect(request.blocks[0]).to.include({ time: start, ttl: 3600 });
      expect(
        request.blocks.map((block) =>
          keysOf(zone, block)
            .map(({ tag }) => tag)
            .join(),
        ),
      ).to.deep.equal(tags[format]);
      const pasted = [
        text.replaceAll(/^/gm, "  "),
        text.replaceAll(" ", "\u00a0"),
        text.replaceAll("example", "EXAMPLE"),
        `; for Alice\n${text}`,
      ];
      for (const variant of [...Object.values(savedVariants(text)).map(decodeText), ...pasted]) {
        expect(await parse(variant)).to.deep.equal(request);
      }
    });

    it(`reads the SKR that it writes for ${format}`, async () => {
      const plan = await examplePlan({ until: start + 1e6, cds: [role("delete", 5)] }, text);
      const skr = formatKeyFile(plan, "SignedKeyResponse", start);
      expect(skr).to.include(
        "example.com. 3600 IN CDS 0 0 0 00\nexample.com. 3600 IN CDNSKEY 0 3 0 AA==\n",
      );
      expect(await parseKeyFile(skr, "SignedKeyResponse")).to.deep.equal(plan);
    });

    it(`does not crash on a damaged KSR of ${format}`, async () => {
      for (const bytes of mutations(Buffer.from(text), 300)) {
        await examplePlan({ until: start + 1 }, decodeText(bytes)).catch((error: unknown) =>
          expect(error).to.be.instanceOf(HsmError),
        );
      }
    });
  }

  const { knot, bind } = ksrs;
  const refusals: Record<string, [string, string]> = {
    "an empty file": ["", "the right file"],
    "a truncated file": [knot.slice(0, knot.lastIndexOf(";;")), "incomplete"],
    "two files in one": [bind + bind, "line 8: a second file"],
    "an SKR": [knot.replaceAll("KeySigningRequest", "SignedKeyResponse"), "line 1: expected"],
    "a damaged header": [
      bind.replace("Request 1.0 202703", "Requst 1.0 202703"),
      "line 3: expected",
    ],
    "another owner": [bind.replace("example.com.", "example.org."), "line 4: expected the owner"],
    "another type": [bind.replace("DNSKEY", "CDNSKEY"), "type CDNSKEY"],
    "a record after the end": [bind + bind.split("\n")[1], "line 9: this text is outside"],
    "times out of order": [knot.replace("1806202477", "1806198877"), "does not begin after"],
    "30 February": [bind.replace("20270327", "20270230"), "line 3: expected a time"],
    "a block without keys": [bind.replace(/^example.*\n/m, ""), "no DNSKEY"],
    "a record without a TTL": [bind.replace("3600", ""), "line 2: each DNSKEY"],
    "a key that has lost a line": [knot.replace(/\t+lBiy.*\n/, ""), "not 64 bytes"],
  };
  for (const [what, [text, reason]] of Object.entries(refusals)) {
    it(`refuses ${what}`, async () => {
      expect((await failure(parse(text), "ERR_INVALID_ARGUMENT")).message).to.include(reason);
    });
  }
});
