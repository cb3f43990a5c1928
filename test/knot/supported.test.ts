/** @module Which of Knot's settings a signer accepts, how it reads a catalog, and what it changes in the running configuration. */
import { expect } from "chai";
import { membersIn, readMembers } from "../../src/knot/catalog.js";
import type { Control } from "../../src/knot/control.js";
import {
  delayChanges,
  memberChanges,
  parentDelaySeconds,
  permissionChanges,
  withoutPermissions,
} from "../../src/knot/running.js";
import { KnotSettings } from "../../src/knot/settings.js";
import { setupIn } from "../../src/knot/setup.js";
import { failure } from "../support/errors.js";

const single = `server.automatic-acl = on
remote[secondary].address = 192.0.2.1
remote[secondary].key = secondaries
remotes[secondaries].remote = secondary
submission[parent].parent = parent
policy[p].comment = thsm-automatic
policy[p].manual = on
policy[p].delete-delay = 86400
policy[p].ksk-submission = parent
template[default].comment = thsm-signer
template[default].dnssec-signing = on
template[default].dnssec-policy = p
template[default].serial-modulo = 0/2
template[default].journal-content = all
template[default].master = source
template[default].acl = x
zone.domain = a.
zone.domain = b.
`;
const pair = `${single}zone[even.signer.invalid.].template = none
zone[even.signer.invalid.].notify = peer
zone[even.signer.invalid.].file = /var/lib/knot/thsm/keys.zone
zone[odd.signer.invalid.].template = none
zone[odd.signer.invalid.].master = peer
`;
const faultsOf = (text: string): string => setupIn(KnotSettings.running(text)).faults.join();

describe("the settings of two signers", () => {
  for (const [lines, fault] of Object.entries({
    "policy[p].ds-push = parent": "ds-push",
    "zone[a.].ds-push = parent": "ds-push",
    "policy[p].dnskey-sync = peer": "dnskey-sync",
    "policy[p].dnskey-management = incremental": "dnskey-management",
    "policy[p].unsafe-operation = no-check-keyset": "unsafe-operation",
    "policy[p].ksk-shared = on": "ksk-shared",
    "policy[p].of-a-later-release = 1": "of-a-later-release",
    "submission[parent].timeout = 3600": "timeout",
    "template[default].serial-policy = unixtime": "serial-policy",
    "template[default].ddns-master = ": "ddns-master",
    "template[default].module = mod-stats mod-onlinesign/x": "module",
    "remote[secondary].quic = on": "quic",
    "remote[secondary].automatic-acl = off": "automatic-acl",
    "acl[x].action = transfer": "acl x",
    "acl[x].action = notify transfer\nacl[x].remote = secondaries": "acl x",
    "acl[x].action = transfer\nacl[x].key = backup secondaries": "acl x",
    "zone[c.].template = other\ntemplate[other].dnssec-signing = on": "c. needs serial-modulo",
    "zone[c.].template = unsigned": "c. reaches no secondary",
    "zone[c.].catalog-role = interpret": "c.'s members",
  })) {
    it(`name ${lines.replace("\n", " with ")}`, () =>
      expect(faultsOf(pair + lines)).to.include(fault));
  }

  for (const lines of [
    "",
    "policy[p].nsec3 = on\npolicy[p].nsec3-opt-out = on\npolicy[p].ksk-shared = off",
    "submission[parent].timeout = 0",
    "template[default].serial-policy = dateserial\ntemplate[default].zonemd-generate = zonemd-sha384",
    "template[default].global-module = mod-stats mod-rrl/default",
    "acl[x].action = transfer\nacl[x].key = backup",
    "acl[x].action = update",
    "policy[unused].ds-push = parent",
  ]) {
    it(`accept ${lines.replaceAll("\n", " with ") || "the reference"}`, () =>
      expect(faultsOf(pair + lines)).to.equal(""));
  }

  it("differ from those of a single signer, which has no standby to disturb", () => {
    expect(
      faultsOf(`${single}template[default].serial-policy = unixtime\nacl[x].action = transfer`),
    ).to.equal("");
    expect(faultsOf(`${single}policy[p].ds-push = parent`)).to.include("ds-push");
  });

  it("have a secondary queried over TLS if it gets its transfers that way", () => {
    const { secondaries } = setupIn(KnotSettings.running(`${pair}remote[secondary].tls = on`));
    expect(secondaries[0]?.addresses).to.deep.equal(["192.0.2.1@853@tls"]);
  });
});

describe("the changes of Knot's running configuration", () => {
  const all = { feeds: true, rolls: true };
  const changes = (text: string, wanted: Record<string, typeof all>): string[] =>
    permissionChanges(KnotSettings.running(text), new Map(Object.entries(wanted))).map((one) =>
      one.join(" "),
    );
  const active = `${single}template[default].notify = secondaries\npolicy[p].manual = off\n`;

  it("are two after a reload, for any number of zones", () => {
    expect(changes(single, { "a.": all, "b.": all })).to.deep.equal([
      "conf-set template[default].notify secondaries",
      "conf-set policy[p].manual off",
    ]);
    expect(changes(active, { "a.": all, "b.": all })).to.deep.equal([]);
  });

  it("raise a parent-delay that a resolver's shortened TTL would make too short", () => {
    const settings = ["", "3600", "691200", "1209600"].map((delay) =>
      KnotSettings.running(
        `submission.id = s\n${delay && `submission[s].parent-delay = ${delay}`}`,
      ),
    );
    const raise = [["conf-set", "submission[s].parent-delay", "691200"]];
    expect(settings.map((one) => delayChanges(one, parentDelaySeconds))).to.deep.equal([
      raise,
      raise,
      [],
      [],
    ]);
    // The service must not take its own change for a lost reload.
    expect(new Set(settings.map(withoutPermissions)).size).to.equal(2);
  });

  it("give no permission to a zone that the service has not judged", () => {
    expect(changes(single, { "a.": all })).to.include.members([
      "conf-set policy[p-thsm-manual].manual on",
      "conf-set zone[b.].notify ",
      "conf-set zone[b.].dnssec-policy p-thsm-manual",
    ]);
  });

  it("withdraw the permissions that release 0.6.0 gave to each zone", () => {
    const none = { feeds: false, rolls: false };
    expect(
      changes(`${single}zone[a.].notify = secondaries\npolicy[p].manual = off`, {
        "a.": none,
        "b.": none,
      }),
    ).to.deep.equal(["conf-set policy[p].manual on", "conf-unset zone[a.].notify"]);
  });

  it("add a member without permissions, and remove only members", () => {
    const text = `${active}zone[b.].comment = thsm-member 1`;
    const members = new Map([["c.", { template: "default", comment: "thsm-member 2" }]]);
    const made = memberChanges(KnotSettings.running(text), members).map((one) => one.join(" "));
    expect(made).to.include.members([
      "conf-set zone[c.].notify ",
      "conf-set zone[c.].dnssec-policy p-thsm-manual",
    ]);
    expect(made.filter((one) => one.includes("unset"))).to.deep.equal(["conf-unset zone[b.]"]);
  });

  it("do not count as a difference from the stored configuration, but any other change does", () => {
    const [stored, running, changed] = [
      single,
      `${active}zone[b.].notify = \nzone[b.].dnssec-policy = p-thsm-manual\npolicy[p-thsm-manual].manual = on`,
      `${active}key[k].secret = new`,
    ].map((text) => withoutPermissions(KnotSettings.running(text)));
    expect(running).to.equal(stored).and.not.equal(changed);
  });
});

describe("a catalog zone", () => {
  const read = (...records: string[]): unknown =>
    membersIn("cat.", records.map((one) => `[cat.] ${one.replace(" ", ".cat. 0 ")}\n`).join(""));

  it("has members with groups, and records that concern no signer", () => {
    const records = [
      "a.zones PTR A.example.",
      'group.a.zones TXT "large"',
      "coo.a.zones PTR other.",
      "x.ext PTR b.example.",
    ];
    expect(read('version TXT "2"', ...records)).to.deep.equal([
      { zone: "a.example.", id: "a", group: "large" },
    ]);
  });

  it("is refused if a group would give a member a policy that generates keys unasked", async () => {
    const records = [
      'version.cat. 0 TXT "2"',
      "a.zones.cat. 0 PTR c.",
      'group.a.zones.cat. 0 TXT "g"',
    ];
    const control = {
      read: async () => records.map((one) => `[cat.] ${one}\n`).join(""),
    } as unknown as Control;
    const text = `${single}zone[cat.].comment = thsm-catalog\ntemplate[g].dnssec-signing = on\n`;
    const members = (more: string) =>
      readMembers(control, setupIn(KnotSettings.running(text + more)));
    expect((await members("template[g].dnssec-policy = p")).get("c.")?.template).to.equal("g");
    for (const more of ["", "template[g].dnssec-policy = q\npolicy[q].nsec3 = on"])
      await failure(() => members(more), "ERR_INVALID_CONFIG");
  });

  it("is refused without its version, or with two zones under one id", () => {
    expect(() => read("a.zones PTR a.example.")).to.throw("version");
    expect(() =>
      read('version TXT "2"', "a.zones PTR a.example.", "a.zones PTR b.example."),
    ).to.throw("several PTR");
  });
});
