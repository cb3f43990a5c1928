/** @module Changes the members and tokens of a cluster with the commands of docs/operate/members.md and docs/repair/incidents.md. */
import { expect } from "chai";
import { propose, redeal } from "./approvals.js";
import { addHosts, addMember, admit, enroll, install, join } from "./installation.js";
import { describeSite, type Site } from "./site.js";

/** These nodes stay throughout, and are a quorum. */
const core = ["n1", "n3", "n4"];

async function change(site: Site, command: string, ...codes: number[]): Promise<string> {
  return await (await propose(site, command, core)).ends(...codes);
}

/** Without n1, a key signs only if the fourth node has a share. */
async function expectValidZoneWithoutN1(site: Site): Promise<void> {
  await site.expectValidZone();
  await site.run("n1", "systemctl stop thsm-node@node");
  for (const key of await site.keyIds()) await site.expectSignature(key);
  await site.run("n1", "systemctl start thsm-node@node");
  await site.statusLacks("^SIGNING.*away");
}

/** Unlocks a client's daemon. */
async function logIn(site: Site, client: string): Promise<void> {
  const module = "--module /usr/lib/*/pkcs11/libthsm-pkcs11.so";
  await site.hosts.on(client, "apt-get install -y opensc");
  await site.run(
    client,
    `pkcs11-tool ${module} --login --pin ${site.paper.get(`PIN of ${client}`)} --list-objects`,
  );
}

describeSite("the manual's procedures for members", (step) => {
  step("install a cluster of four nodes", (site) => install(site, ["n1", "n2", "n3", "n4"]));

  step("replace a dead node", async (site) => {
    const section = site.section("operate/members", "Replace a node");
    section.skip("thsm cluster change", "thsm key move");
    await site.hosts.tool("kill", "n2");
    await addHosts(site, ["n6"]);
    await (await addMember(site, ["node", "n6"], section.command("--replace"), core)).ends();
    await site.statusLacks("^WARNING.*share");
    await expectValidZoneWithoutN1(site);
  });

  step("add a node, and redeal all keys", async (site) => {
    await addHosts(site, ["n5"]);
    await (await addMember(site, ["node", "n5"], "", core)).ends();
    await site.statusShows("5 of 5 work");
    const section = site.section("keys/keys", "Redeal a key");
    await redeal(site, `${section.command("thsm key redeal")} ${section.command("--all")}`, core);
    expect(await site.run("alice", section.command("thsm key list"))).to.match(/3.of.5/);
    await site.expectValidZone();
  });

  step("retire a working node, and reinstate it", async (site) => {
    const section = site.section("operate/members", "Retire a member");
    await redeal(site, section.command("thsm key redeal --all --nodes"), core);
    await site.hosts.until("alice", "! thsm key list | grep older");
    await change(site, section.command("thsm cluster change --retire", { NAME: "n6" }));
    await site.statusShows("4 of 4 work");
    await expectValidZoneWithoutN1(site);
    await change(site, section.command("thsm cluster change --reinstate", { n2: "n6" }));
    await site.statusShows("5 of 5 work");
  });

  step("retire a dead node, and redeal all keys", async (site) => {
    const section = site.section("operate/members", "Retire a member");
    await site.hosts.tool("kill", "n5");
    await change(site, section.command("thsm cluster change --retire", { NAME: "n5" }), 0, 3);
    await redeal(site, section.command("thsm key redeal --all"), core);
    await expectValidZoneWithoutN1(site);
  });

  step("lock out a compromised node", async (site) => {
    const section = site.section("repair/incidents", "A compromised node");
    await site.run("nats1", section.command("thsm agent set", { n2: "n6" }));
    await change(site, section.command("thsm cluster change", { n2: "n6" }), 0, 3);
    await redeal(site, section.command("thsm key redeal"), core);
    await site.statusLacks("older share");
    await site.run("aud", section.command("thsm audit verify"));
    await site.hosts.on("aud", "apt-get install -y jq; install -d -o thsm-auditor /srv/out");
    await site.run("aud", "thsm audit export /srv/out/export");
    const listing = await site.run("aud", `cd /srv/out/export\n${section.script()}`);
    expect(listing)
      .to.match(/ n6 \S+ joint-accepted$/m)
      .and.match(/ n1 \S+ joint-erased$/m);
    await site.expectValidZone();
  });

  step("add a name server", async (site) => {
    const flags = site.section("operate/members", "Add a member").command("--token");
    await addHosts(site, ["bob"], "client");
    await (await addMember(site, ["client", "bob"], flags, core)).ends();
    await logIn(site, "bob");
    for (const key of await site.keyIds()) await site.expectSignature(key, "bob");
  });

  step("add a token, and remove one of its clients", async (site) => {
    const section = site.section("operate/members", "Add a token");
    await change(site, section.command("thsm cluster change"), 0, 3);
    await join(site, ["alice", "bob"], section.command("thsm join"));
    await site.run("alice", "systemctl restart knot");
    await site.run("alice", "thsm key generate --token web --label web --algorithm ed25519");
    await site.expectSignature("web", "bob");
    await change(site, section.command("thsm cluster change", { "alice,bob": "bob" }), 0, 3);
    await join(site, ["alice"], section.command("thsm join"));
    expect(await site.run("alice", "thsm key list")).not.to.include("web");
    await site.expectSignature("web", "bob");
    await site.expectValidZone();
  });

  step("add a ceremony host", async (site) => {
    const section = site.section("keys/ceremony", "Add the ceremony host");
    await addHosts(site, ["ceremony"]);
    const LINE = await enroll(site, "ceremony", section.command("thsm enroll"));
    const commands = {
      change: section.command("thsm cluster change", { LINE }),
      join: section.command("thsm join"),
    };
    await (await admit(site, "ceremony", commands, core)).ends();
    await site.run("ceremony", section.script());
    await site.expectValidZone();
  });

  step("lock out a compromised name server, and revive the key that it destroyed", async (site) => {
    const section = site.section("repair/incidents", "A compromised name server");
    section.skip("thsm node reject", "thsm key show");
    const [KEYID = "", other = ""] = await site.keyIds();
    const generate = "thsm key generate --label own --algorithm ed25519 --client alice";
    await site.run("alice", `${generate} && thsm key destroy --force ${KEYID}`);
    await site.run("nats1", section.command("thsm agent set"));
    const screen = await change(site, section.command("thsm cluster change"), 3);
    expect(screen).to.include("allows only retired clients");
    expect(await site.run("bob", section.command("thsm key list"))).not.to.include(
      KEYID.slice(0, 8),
    );
    expect(await site.run("bob", section.command("thsm key list --destroyed"))).to.include(
      KEYID.slice(0, 8),
    );
    await site.run("bob", section.command("thsm key keep", { KEYID }));
    await redeal(site, section.command("thsm key redeal", { KEYID: "own" }), core, "bob");
    await site.run("aud", section.command("thsm audit verify"));
    expect(await site.run("aud", section.command("thsm audit list"))).to.include("alice");
    for (const key of [KEYID, other, "own"]) await site.expectSignature(key, "bob");
    await site.start("alice", `thsm sign --key ${other} /etc/hostname`).ends(2);
  });
});
