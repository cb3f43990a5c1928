/** @module The completion scripts in interactive shells, and the man pages in groff. */
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect } from "chai";
import { allOf, readCommands } from "../../../tools/manual/commands.js";
import { succeed } from "../../support/run.js";

const share = resolve("dist/share");

/** What is typed before the tab, and the line afterwards. */
const completions = {
  "thsm cer": "thsm ceremony",
  "thsm --config key ceremony pl": "thsm --config key ceremony plan",
  "thsm --json cluster n": "thsm --json cluster new",
  "thsm cluster cr": "thsm cluster cr",
  "thsm enroll ser": "thsm enroll server",
  "thsm backup restore --exc": "thsm backup restore --exchange",
  "thsm key list --js": "thsm key list --json",
  "thsm node approve --kind red": "thsm node approve --kind redeal",
  "thsm node approve --kind=gu": "thsm node approve --kind=guard",
  "thsm node approve --fing": "thsm node approve --fing",
  "thsm audit prove inc": "thsm audit prove inclusion",
  "thsm join my": "thsm join my.bundle",
  "thsm sign --out my": "thsm sign --out my.bundle",
};

const shells = {
  bash: ["bash --norc", `source ${share}/bash-completion/completions/thsm`],
  zsh: ["zsh -f", `fpath+=(${share}/zsh/vendor-completions); autoload compinit; compinit -uD`],
};

describe("the shell completions and man pages", () => {
  let dir: string;

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-shell-"));
    await writeFile(join(dir, "my.bundle"), "");
  });

  after(() => rm(dir, { recursive: true, force: true }));

  for (const [name, [shell, setup]] of Object.entries(shells)) {
    it(`complete commands, flags, values and files in ${name}, but no superseded command or flag`, async () => {
      // zsh lends the terminal. Each line waits for the prompt, because the shell edits only what is typed after it.
      const script = `zmodload zsh/zpty; cd $1; zpty shell env TERM=vt100 HISTFILE= $=2
        zpty -w shell "PS1=rea''dy:; thsm() { echo thsm \\"\\$@\\" >>${name}.out; }; $3"; shift 3
        for line; do zpty -r shell seen '*ready:*'; zpty -w shell "$line"$'\\t'; done
        zpty -r shell seen '*ready:*'; zpty -d shell; cat ${name}.out`;
      const typed = Object.keys(completions);
      const { stdout } = await succeed("zsh", [
        "-fc",
        script,
        "zsh",
        dir,
        shell!,
        setup!,
        ...typed,
      ]);
      const lines = stdout.toString().trim().split("\n");
      // zsh ends a flag that takes a value with "=".
      expect(lines.map((line) => line.replace(/=$/, ""))).to.deep.equal(Object.values(completions));
    });
  }

  it("have a man page for each command, daemon and configuration file, which groff formats without a warning", async () => {
    const pages = (await readdir(join(share, "man"), { recursive: true })).filter((one) =>
      /\.\d$/.test(one),
    );
    const commands = allOf(await readCommands());
    expect(pages).to.have.members([
      ...commands.map(({ path }) => `man1/${path.replaceAll(" ", "-")}.1`),
      ...["node", "agent", "pkcs11d"].map((daemon) => `man8/thsm-${daemon}.8`),
      ..."client zones pkcs11d node auditor operator agent accounting provisioner cluster"
        .split(" ")
        .map((name) => `man5/thsm-${name}.toml.5`),
      "man5/thsm-pkcs11.conf.5",
    ]);
    const files = pages.map((page) => join(share, "man", page));
    const { stdout, text } = await succeed("groff", ["-man", "-ww", "-Tutf8", "-P-cbou", ...files]);
    expect(text).to.not.match(/troff:|an\.tmac:/);
    expect(stdout.toString())
      .to.include("thsm backup restore --exchange /media/stick --lost n1 --lost n2 \\\n")
      .and.include("'thsm enroll'")
      .and.match(/keygen-timeout\s+timeout of key generation, in seconds. Default: 600. Range: 1\s/)
      .and.match(/The section \[keys\] sets the terms on which the nodes generate a key:/);
  });
});
