import { expect } from "chai";
import { Manual, Section, sectionsIn } from "./manual.js";

const page = `# Title

## Steps

1. Run \`thsm key keep KEYID\`, and then \`thsm status\`.
2. Run \`thsm key list\` or \`thsm key list --destroyed\`, and this:

   \`\`\`sh
   thsm key move n2 \\
     n6    # a comment
   \`\`\`

### Files

\`\`\`yaml
# /etc/a.conf
pin: 1234
\`\`\`
`;
const section = (title = "Steps"): Section => new Section(title, sectionsIn(page).get(title)!);

describe("a section of the manual", () => {
  it("provides its code spans and the lines of its blocks, with all changes made at once", () => {
    expect(section().command("thsm key keep", { KEYID: "ABCD" })).to.equal("thsm key keep ABCD");
    expect(section().command("thsm key list")).to.equal("thsm key list");
    expect(section().command("thsm key move", { n2: "n6", n6: "n7" })).to.equal(
      "thsm key move n6 n7",
    );
  });

  it("writes a block that starts with a path to that file", () => {
    expect(section("Files").script({ 1234: "$&" })).to.equal(
      "set -e\ncat >/etc/a.conf <<'FILE'\n# /etc/a.conf\npin: $&\nFILE\n",
    );
  });

  it("refuses a missing or ambiguous command, a remaining placeholder and a change without effect", () => {
    expect(() => section().command("thsm key destroy")).to.throw("has 0 commands");
    expect(() => section().skip("thsm key l")).to.throw("has 2 commands");
    expect(() => section().command("thsm key keep")).to.throw("needs a value for KEYID");
    expect(() => section().command("thsm key move", { n3: "n4" })).to.throw('lacks "n3"');
    expect(() => new Manual().section("keys/keys", "Nothing")).to.throw("has no section");
  });

  it("names the thsm commands that were neither taken nor skipped", () => {
    const steps = section().skip("thsm key list");
    steps.command("thsm key keep", { KEYID: "1" });
    steps.script();
    expect(steps.omitted).to.deep.equal(["Steps: thsm key list --destroyed"]);
  });
});
