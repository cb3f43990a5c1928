/** @module `thsm audit acknowledge` on an export, and whose files count. */
import { copyFile, readFile, rm, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { readAcknowledgements } from "../../src/audit/history/acknowledgements.js";
import { signLine } from "../../src/audit/history/signed-line.js";
import type { Finding } from "../../src/audit/index.js";
import { Cluster } from "../../src/identity/cluster.js";
import { createIdentityFile } from "../../src/identity/identity-file.js";
import { honestHistory } from "../audit/history.js";
import { procedure } from "../support/steps.js";
import { AuditCommand } from "./audit-command.js";

describe("thsm audit acknowledge", function () {
  this.timeout(120_000);
  const history = honestHistory();
  let command: AuditCommand;
  let cluster: Cluster;
  let file: string;

  before(async () => {
    const body = { version: 1, type: "node-recovered", node: "ada", reason: "lost its journal" };
    const subject = { kind: "node-audit", node: "ada" } as const;
    history.storeChained("ada", "THSM_AUDIT", subject, { ...body, time: history.time() });
    history.streams.THSM_SHARE.splice(3, 1);
    command = await AuditCommand.over(history);
    const { text: identity } = await createIdentityFile(command.path("identity.json"), "eva");
    const members = history.clusterFile();
    const [eva] = members.auditor as { identity: string }[];
    const other = { name: "ole", identity: eva!.identity, login: `U${"B".repeat(55)}` };
    const changed = Object.assign(members, { auditor: [{ ...eva!, identity }, other] });
    await writeFile(command.path("cluster.toml"), stringify(changed));
    cluster = new Cluster(changed, "/");
  });
  after(() => command.close());

  const step = procedure();

  step(
    "acknowledges only the findings that the user confirmed, and only if a reason is given",
    async () => {
      const selection = ["AUDIT_NODE_RECOVERED", "AUDIT_SEQUENCE_GAP", "AUDIT_CHAIN_GAP"];
      const listed = await command.thsm("acknowledge", ...selection, "AUDIT_RESULT_WITHOUT_QUORUM");
      expect(listed.code, listed.text).to.equal(3);
      const confirm = ["--confirm", /--confirm (\w+)/.exec(listed.text)![1]!];
      const ids = listed.text.match(/^[0-9a-f]{12}\b/gm)!;
      expect((await command.thsm("acknowledge", ...ids, ...confirm)).text).to.contain("--reason");
      confirm.push("--reason", "disk <failure>");
      const other = await command.thsm("acknowledge", ...selection, ...confirm);
      expect(other.text).to.contain("the list has changed");
      const { code, text, stdout } = await command.thsm(
        "acknowledge",
        "--json",
        ...ids,
        ...confirm,
      );
      expect(code, text).to.equal(0);
      ({ file } = JSON.parse(stdout.toString()) as { file: string });
    },
  );

  step("makes later audits pass, and keeps the acknowledged findings visible", async () => {
    const { code, text } = await command.thsm("verify");
    expect(code, text).to.equal(0);
    for (const one of ["AUDIT_SEQUENCE_GAP", "AUDIT_NODE_RECOVERED"])
      expect(text).to.match(new RegExp(`auditor eva at \\S+ \\(disk <failure>\\): ${one}`));
    const page = command.path("report.html");
    expect(await command.thsm("--quiet", "report", "--html", page)).to.include({ code: 0 });
    expect(await readFile(page, "utf8"))
      .to.contain("that are not acknowledged")
      .and.contain("AUDIT_SEQUENCE_GAP");
  });

  step(
    "counts a copied acknowledgement file only once, and ignores an altered file and the files of other members",
    async () => {
      const read = async (auditor: string): Promise<Finding[]> =>
        (await readAcknowledgements(command.path("auditor.toml"), { cluster, auditor })).flatMap(
          ({ findings }) => findings,
        );
      await copyFile(file, `${file}.copy.ack`);
      expect(await read("eva")).to.have.length(4);
      await rm(`${file}.copy.ack`);
      expect(await read("ole")).to.deep.equal([]);
      const text = await readFile(file, "utf8");
      const value = JSON.parse(text.split("\n")[0]!) as object;
      // The builder's key "eva" is that of auditor ole here.
      const forged = ["eva", "knot", "ada", "oda"].map((name) =>
        signLine("thsm/v1 acknowledgement\0", value, history.identity(name)),
      );
      for (const one of [text.replace("disk", "desk"), "", ...forged]) {
        await writeFile(file, one);
        expect([...(await read("eva")), ...(await read("ole"))]).to.deep.equal([]);
      }
      expect((await command.thsm("verify")).text).to.contain(`warning: ignored ${file}`);
    },
  );
});
