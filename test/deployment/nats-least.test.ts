/** @module What nobody may do on the bus, in whatever configuration we write or ship. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { renderNatsConfig } from "../../src/deployment/nats-config.js";
import { handOverSubject } from "../../src/streams/topics/receipts.js";
import { exampleInput, keyPairs } from "../cli/example-cluster.js";

const shipped = fileURLToPath(new URL("../../../nats/", import.meta.url));

describe("the permissions of a NATS configuration", () => {
  const check = (config: string): void => {
    const [, accounts = ""] = config.split(/^ {2}THSM \{$/m);
    const [hsm = "", audit = "", auditors = "", archivers = ""] = accounts.split(
      /^ {2}(?:AUDIT|AUDITORS|ARCHIVERS) \{$/m,
    );
    const usersOf = (account: string): string[] => account.split(/^ {6}\{ nkey: /m).slice(1);
    const users = [...usersOf(hsm), ...usersOf(auditors)];
    expect(users.length).to.be.greaterThan(4);
    expect(usersOf(auditors).length, "auditors").to.be.greaterThan(0);
    expect(hsm, "an auditor beside the streams").not.to.include("# auditor");
    expect(audit, "a login beside the calls that mirrors need").not.to.include("users");
    const inboxes = new Set<string>();
    for (const user of users) {
      const allowed = [...user.matchAll(/allow: \[([^\]]*)\]/g)].map(([, list = ""]) => list);
      expect(allowed).to.have.length(2);
      const subjects = [...allowed.join().matchAll(/"([^"]+)"/g)].map(([, subject]) => subject);
      for (const wide of [">", "$JS.>", "$JS.API.>", "$JS.API.*.>", "$SYS.>", "_INBOX.>"]) {
        expect(subjects, user.slice(0, 60)).to.not.include(wide);
      }
      // An agent probes its server below its own inbox, and its login for receipts has none.
      const own = [
        ...new Set(subjects.flatMap((one) => /^_INBOX[^.]*/.exec(one ?? "")?.[0] ?? [])),
      ];
      if (own.length === 0 && subjects.includes(handOverSubject("*"))) continue;
      expect(own).to.have.length(1);
      expect(own[0]).to.match(/^_INBOX_[A-Za-z0-9_-]+$/);
      expect(inboxes).to.not.include(own[0]);
      inboxes.add(own[0] ?? "");
    }
    for (const user of usersOf(archivers)) {
      for (const shut of ["$JS.API.ACCOUNT.>", "THSMJS.>", "$JS.API.SERVER.>"]) {
        expect(user.slice(user.indexOf("deny"))).to.include(`"${shut}"`);
      }
    }
  };

  it("give no member the whole JetStream API, and give each member its own inbox", () => {
    check(renderNatsConfig(exampleInput(keyPairs(), "/store")));
  });

  it("are equally restricted in the shipped configuration files", async () => {
    const files = (await readdir(shipped)).filter((name) => name.endsWith(".conf"));
    expect(files).to.have.length(2);
    for (const file of files) check(await readFile(join(shipped, file), "utf8"));
  });
});
