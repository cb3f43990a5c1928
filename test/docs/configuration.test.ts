/**
 * @module docs/reference/configuration.md has every setting: its tables are made from the configuration classes and the module's
 * example.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { AgentConfig } from "../../src/deployment/agent-config.js";
import { AccountingSettings } from "../../src/audit/accounting/ksk-settings.js";
import { ClientConfig } from "../../src/client/config.js";
import { ZoneSettings } from "../../src/health/host/zones/watched-zones.js";
import { MemberConfig } from "../../src/streams/members/member.js";
import { ClusterFile } from "../../src/identity/cluster.js";
import { NodeEntry, TokenEntry } from "../../src/identity/membership.js";
import { KeysSection } from "../../src/identity/key-settings.js";
import { NodeFile } from "../../src/node/config.js";
import { DaemonConfig } from "../../src/pkcs11-bridge/config.js";
import { settingsOf, type SettingText } from "../../src/base/validation/setting.js";
import { ProvisionerConfig } from "../../src/admin/cluster/provision.js";
import { expectTables, tableOf } from "./tables.js";
import { RosterSection } from "../../src/identity/roster.js";

const page = "docs/reference/configuration.md";
const example = "packaging/examples/pkcs11.conf";
const module = "src/pkcs11-bridge/module";

/** By the line in front of each table. */
const tables: Readonly<Record<string, () => readonly SettingText[]>> = {
  "client.toml": () => settingsOf(ClientConfig),
  "zones.toml": () => settingsOf(ZoneSettings),
  "node.toml": () => settingsOf(NodeFile),
  "pkcs11d.toml": () => settingsOf(DaemonConfig),
  "auditor.toml, operator.toml": () => settingsOf(MemberConfig),
  "accounting.toml": () => settingsOf(AccountingSettings),
  "provisioner.toml": () => settingsOf(ProvisionerConfig),
  "agent.toml": () => settingsOf(AgentConfig),
  "cluster.toml": () => settingsOf(ClusterFile),
  "cluster.toml, node": () => settingsOf(NodeEntry),
  "cluster.toml, token": () => settingsOf(TokenEntry),
  "cluster.toml, keys": () => settingsOf(KeysSection),
  "cluster.toml, roster": () => settingsOf(RosterSection),
  "pkcs11.conf": moduleSettings,
};

/** Each with the comment above it: "# What it is. Default 30, 1 to 3600." */
function moduleSettings(): readonly SettingText[] {
  const text = readFileSync(example, "utf8");
  return [...text.matchAll(/^# (.*)\n([a-z-]+) = .*$/gm)].map(([, comment = "", name = ""]) => {
    const [, sentence = "", byDefault, range] =
      /^(.*?)(?:; default (\S+), (\d+ to \d+))?$/.exec(comment) ?? [];
    return { name, sentence, byDefault, range };
  });
}

/** The files after client.toml refer to it for the long descriptions that they share. */
function rendered(file: string, settings: readonly SettingText[]): string {
  const shared = file === "client.toml" ? [] : settingsOf(ClientConfig).map((one) => one.sentence);
  const code = (text: string): string =>
    /^["\d[]|^(true|false)$/.test(text) ? `\`${text}\`` : text;
  const rows = settings.map(({ name, sentence, byDefault, range = "" }) => {
    expect(sentence, `@Setting of ${name}`).to.not.equal("");
    const value = byDefault === undefined ? "**required**" : code(byDefault);
    const isShared = sentence.length > 60 && shared.includes(sentence);
    return [`\`${name}\``, isShared ? "as in [client.toml](#clienttoml)" : sentence, value, range];
  });
  const columns = settings.some(({ range }) => range !== undefined) ? 4 : 3;
  const titles = ["Setting", "Description", "Default", "Range"].slice(0, columns);
  return tableOf(
    titles,
    rows.map((row) => row.slice(0, columns)),
  );
}

describe(page, () => {
  it("documents the settings of every file", async () => {
    const all = Object.entries(tables).map(([name, settings]) => [
      `settings of ${name}`,
      rendered(name, settings()),
    ]);
    await expectTables(page, Object.fromEntries(all) as Record<string, string>);
  });

  it("documents each setting of the PKCS#11 module", () => {
    const source = readFileSync(join(module, "config.c"), "utf8");
    const known = [...source.matchAll(/strcmp\(key, "([a-z-]+)"\)/g)].map(([, name]) => name);
    expect(known.length).to.be.above(3);
    expect(moduleSettings().map(({ name }) => name)).to.have.members(known);
  });

  it("documents every environment variable", () => {
    const found = new Set<string>();
    for (const file of readdirSync("src", { recursive: true, encoding: "utf8" })) {
      if (!/\.(ts|c)$/.test(file)) continue;
      const text = readFileSync(join("src", file), "utf8");
      for (const [, name = ""] of text.matchAll(/(?:env\[|getenv\()"(THSM_\w+)"/g)) found.add(name);
    }
    expect(found.size).to.be.above(8);
    const text = readFileSync(page, "utf8");
    for (const name of found) expect(text).to.include(`\`${name}\``);
  });
});
