/** @module Kills the commands that change only files, and repeats them. No NATS server runs. */
import { unpack } from "../../released/releases.js";
import { Machines } from "../../support/joined-cluster.js";
import { fixture } from "../../support/steps.js";
import { expectRepeatable } from "./files.js";

describe("a killed command that needs no NATS, when it is repeated", function () {
  this.timeout(600_000);
  let machines: Machines;
  const create = async (): Promise<void> => {
    machines = new Machines();
    await machines.create(["s1", "n1", "n2", "n3"]);
  };
  const joining = async (host: string, ...flags: string[]): Promise<string[]> => [
    "join",
    machines.bundle,
    `--dir=${machines.at(host)}`,
    `--state=${machines.at(`${host}-state`)}`,
    "--no-services",
    `--code=${await machines.codeOn(host, "--dry-run", ...flags)}`,
    ...flags,
  ];
  const changing = (...flags: string[]): string[] => [
    "cluster",
    "change",
    `--dir=${machines.at("admin")}`,
    ...flags,
  ];
  const repeat = (name: string, words: string[], few: number, ...always: RegExp[]): Promise<void> =>
    expectRepeatable(name, { dir: machines.at(), words, few, always });

  describe("at an installation", () => {
    const created = fixture(create);
    after(() => machines.root.close());

    for (const host of ["n1", "client", "aud", "s1"])
      it(`installs ${host} with thsm join`, async () => {
        await created();
        await repeat(`join ${host}`, await joining(host), 2, /^rename .*cluster\.bundle/);
      });
  });

  describe("on an installed cluster", () => {
    beforeEach(create);
    afterEach(() => machines.root.close());

    it("changes the roster by hand, and gives it to a host with thsm join", async () => {
      await machines.joinAll(["client"]);
      const operator = await machines.identity("operator", "oscar");
      const change = changing("--by-hand", "--destroy-delay=9", "--storage=20GiB", operator);
      await repeat("change by hand", change, 2, /^rename .*cluster\.bundle/);
      const stored = /^rename .*roster-2\.json/;
      await repeat("join by hand", await joining("client"), 1, stored);
    });

    it("replaces the CAs, and gives them to the hosts with thsm join", async () => {
      await machines.joinAll(["n1", "s1"]);
      await repeat("new CA", changing("--new-ca"), 2);
      await repeat("new CA on n1", await joining("n1"), 1, /^rename .*cert\.pem/);
      await repeat("new CA on s1", await joining("s1", "--settings"), 1);
    });
  });

  describe("on a cluster without a roster", () => {
    before(() => void (machines = new Machines()));
    after(() => machines.root.close());

    it("writes roster 1 with thsm cluster upgrade, and migrates the hosts with thsm join", async () => {
      await unpack("0.6.0-no-roster", machines.at(), "ns/cluster.toml");
      await expectRepeatable("migration", {
        dir: machines.at(),
        words: ["cluster", "upgrade", "--yes", "--dir", machines.at("admin")],
        few: 1,
        always: [/^rename .*cluster\.bundle/],
        exitCode: 3,
        // As after an undisturbed run, the next steps need the NATS servers to join.
        isDone: (instants, { text }) =>
          instants.at(-1) === "exit" && text.includes("ERR_BROKER_UNREACHABLE"),
      });
      for (const host of ["n1", "s1"]) await repeat(`migrate ${host}`, await joining(host), 1);
    });
  });
});
