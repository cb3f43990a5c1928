/** @module A name server gains and loses a token as in docs/operate/members.md, and nobody edits a file. */
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { expect } from "chai";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { procedure } from "../../support/steps.js";

describe("a second token that is added to a running name server", function () {
  this.timeout(300_000);
  const step = procedure();
  const hosts = ["s1", "n1", "n2", "n3", "client"];
  let machines: Machines;
  let roster = 1;

  const change = async (...flags: string[]): Promise<void> =>
    await approve((await machines.change(...flags, "--wait", "0")).text);
  /** Approves the code in this output, and waits for the name server. */
  async function approve(text: string): Promise<void> {
    await machines.approve(/^code: (.*)$/m.exec(text)?.[1] ?? expect.fail(text), ["n1", "n2"]);
    const file = machines.at(`client/cluster.roster-${++roster}.json`);
    await eventually("the daemon's roster", () => existsSync(file), 60_000);
  }
  const join = (): Promise<string> =>
    machines.ok("join", machines.bundle, "--dir", machines.at("client"), "--no-services");
  async function tool(...words: string[]): Promise<string> {
    const { root } = machines;
    const { code, text } = await root.run("pkcs11-tool", "--module", root.module, ...words);
    expect(code, text).to.equal(0);
    return text;
  }
  const onToken = (token: string, ...words: string[]): Promise<string> =>
    tool("--token-label", token, "--login", "--pin", machines.root.pin, ...words);
  const slots = async (): Promise<string[]> =>
    (await tool("--list-slots")).match(/(?<=^Slot \d.*Threshold HSM )\S+/gm) ?? [];
  const backups = (): string => machines.at("dns-backups");
  const sign = (): Promise<string> =>
    onToken("web", "--sign", "-m", "ECDSA-SHA256", "-i", machines.bundle, "-o", machines.at("sig"));

  before(async () => {
    machines = new Machines();
    await machines.install(hosts);
    await eventually(
      "the nodes",
      async () => (await machines.thsm("status")).text.includes("nodes: 3 of 3"),
      120_000,
    );
    await machines.ok("key", "generate", "--label", "zsk", "--algorithm", "ed25519");
  });
  after(() => machines.root.close());

  step(
    "gets the next PKCS#11 slot from thsm join, and signs while the daemon keeps running",
    async () => {
      await change("--token", "web=client");
      expect(await slots()).to.deep.equal(["dns"]);
      await join();
      expect(await slots()).to.deep.equal(["dns", "web"]);
      await onToken("web", "--keypairgen", "--key-type", "EC:prime256v1", "--label", "site");
      await sign();
      expect(await onToken("dns", "--list-objects")).not.to.include("site");
    },
  );

  step(
    "has its keys listed as skipped by a command that --token restricts to the first token",
    async () => {
      for (const name of ["anna", "ben"]) {
        await machines.ok("custodian", "create", "--name", name, "--out", machines.at());
      }
      const custodians = ["anna", "ben"].map((name) => machines.at(`${name}.custodian.toml`));
      for (const token of ["dns", "web"]) {
        await mkdir(machines.at(`${token}-backups`));
        const backup = ["--backup", machines.at(`${token}-backups`), "--custodians", ...custodians];
        await machines.ok(
          "key",
          "generate",
          "--token",
          token,
          "--label",
          `${token}-ksk`,
          ...backup,
        );
      }
      const { text } = await machines.thsm("backup", "verify", "--token", "dns", backups());
      expect(text).to.match(
        /^left out: key web-ksk .* client client: thsm backup verify --token web/m,
      );
    },
  );

  step(
    "stops signing on that name server once it is assigned to another client, and the PKCS#11 slot numbers stay the same",
    async () => {
      const other = await machines.identity("client", "bob", "--pin-source", machines.at("pin"));
      await machines.change(other, "--token", "web=bob", "--wait", "0");
      const shown = await machines.thsm(
        "join",
        machines.bundle,
        "--dir",
        machines.at("bob"),
        "--no-services",
      );
      await approve(shown.text);
      await sign().then(
        () => expect.fail("the client still signs"),
        (error: Error) => expect(error.message).to.include("CKR_"),
      );
      await join();
      expect(await slots()).to.deep.equal(["dns", "web"]);
    },
  );

  step(
    "has its keys listed as left out by commands for all keys once another client has the token, with the command to run on that client",
    async () => {
      const leftOut = async (code: number, ...words: string[]): Promise<string | undefined> => {
        const result = await machines.thsm(...words);
        expect(result.code, result.text).to.equal(code);
        return /^left out: (.*)$/m.exec(result.text)?.[1]?.replaceAll(/ \(\w+\)|\. .* on/g, "");
      };
      const both = "keys site, web-ksk of token web client bob: thsm key";
      expect(await leftOut(0, "key", "refresh", "--all")).to.equal(
        `${both} refresh --all --token web`,
      );
      expect(await leftOut(0, "key", "refresh", "--all", "--older-than", "1")).to.equal(undefined);
      expect(await leftOut(0, "key", "refresh", "zsk")).to.equal(undefined);
      expect(await leftOut(0, "--quiet", "backup", "verify", backups())).to.equal(undefined);
      const restore = ["backup", "restore", "--exchange", machines.at(), backups()];
      expect(await leftOut(2, ...restore)).to.equal(undefined);

      // A client that has nothing to do must name the others too.
      for (const key of ["zsk", "dns-ksk"]) await machines.ok("key", "destroy", "--force", key);
      expect(await leftOut(2, ...restore, "--lost", "n1", "--lost", "n2")).to.equal(
        "key web-ksk of token web client bob: thsm backup restore --exchange DIR --lost n1 --lost n2 BACKUPS",
      );
      const flags = ["--nodes", "n1,n2", "--lost", "n3"];
      expect(await leftOut(2, "key", "redeal", "--all", ...flags)).to.equal(
        `${both} redeal --all --token web ${flags.join(" ")}`,
      );
      expect(await leftOut(2, "key", "move", "n3", "n4")).to.equal(
        `${both} move n3 n4 --token web`,
      );
    },
  );

  step("signs with its old key again when it is assigned back to the name server", async () => {
    await change("--token", "web=client,bob");
    await join();
    await sign();
  });
});
