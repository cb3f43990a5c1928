/** @module Follows the pages on keys, backups, PINs and sealing, with their own commands, while Knot signs. */
import { expect } from "chai";
import { backupDirectory, useTpm } from "../../support/hosts.js";
import { asCustodian, propose, redeal, restore, yes } from "./approvals.js";
import { addHosts, createCustodians, enroll, install, join } from "./installation.js";
import { describeSite, workstation, type Site } from "./site.js";

const nodes = ["n1", "n2", "n3"];
const otherPin = "Xk4+Lm9/Rb2sTq7wYc1eHv8u";

async function checkBackups(site: Site, custodians: readonly string[]): Promise<string> {
  const section = site.section("keys/backup", "Check a new backup").skip("thsm backup verify");
  await site.hosts.on("home", "rm -rf /media/backup; mkdir /media/backup");
  await site.send("alice", `${backupDirectory}/*.backup`, "home", "/media/backup");
  for (const name of custodians)
    await asCustodian(site, name, (own) => section.command("thsm custodian check", own));
  return await site.run("alice", section.command("thsm backup verify /"));
}

async function idOf(site: Site, label: string): Promise<string> {
  return await site.hosts.on("alice", `thsm key list | awk '$6 == "${label}" { print $1 }'`);
}

async function backupOf(site: Site, label: string): Promise<string> {
  return await site.hosts.on(
    "alice",
    `ls -t ${backupDirectory}/*${await idOf(site, label)}*.backup | head -1`,
  );
}

/** Gives Knot the PIN. After the restarts, it must log in with it. */
async function usePin(site: Site, pin: string): Promise<void> {
  site.paper.set("PIN of alice", pin);
  await site.run("alice", `echo ${pin} >/var/lib/thsm.pin`);
  const section = site.section("repair/incidents", "A compromised PIN");
  await site.run("alice", `${section.command("systemctl restart")} && systemctl restart knot`);
  await site.expectValidZone();
}

describeSite("the manual's procedures for keys", (step) => {
  step("install a cluster of three nodes", (site) => install(site, nodes));

  step("generate a key, and check its backup, and rehearse with another key", async (site) => {
    await site.run("alice", site.section("keys/keys", "Generate a key").script());
    const listing = site.section("keys/keys", "List keys and get a DS record");
    expect(await site.run("alice", listing.script())).to.match(/ DS \d+ 13 2 /);
    await site.run("alice", listing.command("thsm key show ksk"));
    await checkBackups(site, ["anna", "bert", "carla"]);
    const section = site.section("keys/backup", "Check your backups");
    section.skip("thsm custodian check");
    await site.run("alice", section.command("thsm key generate"));
    const FILE = await backupOf(site, "rehearsal");
    await restore(site, section.command("thsm backup restore", { FILE }), ["anna", "carla"]);
    await site.run("alice", section.command("thsm key destroy"));
    await site.run("alice", section.command("rm FILE", { FILE }));
    expect(await site.run("alice", "thsm key show ksk")).not.to.include("rehearsed");
    await site.expectSignature("ksk");
  });

  step("refresh all keys", async (site) => {
    const section = site.section("keys/keys", "Refresh key shares");
    const done = section.command("no older share");
    expect(await site.run("alice", section.script())).not.to.include(done);
    const screen = await site.run("alice", section.script({ " --older-than 7": "" }));
    expect(screen.split(done)).to.have.lengthOf(4);
    await site.expectValidZone();
  });

  step("replace a lost share", async (site) => {
    const [KEY = ""] = await site.keyIds();
    await site.run("n2", `rm /var/lib/thsm/keys/${KEY}* && systemctl restart thsm-node@node`);
    await site.statusShows("n2.* share");
    const section = site.section("keys/keys", "Replace a lost share").skip("thsm node erase");
    await redeal(site, section.command("thsm key redeal", { KEY }), ["n1", "n3"]);
    await site.run("n1", "systemctl stop thsm-node@node");
    await site.expectSignature(KEY);
    await site.run("n1", "systemctl start thsm-node@node");
    await site.expectValidZone();
  });

  step("confirm a node that has lost state, and write its configuration again", async (site) => {
    const section = site.section("repair/troubleshooting", "A node has lost files");
    section.skip("thsm node keep", "thsm node reject", "thsm node erase");
    await site.run(
      "n2",
      "systemctl stop thsm-node@node && rm /var/lib/thsm/active /etc/thsm/node.toml",
    );
    const rewrite = site.section("repair/troubleshooting", "A lost configuration file");
    const confirm = section.command("thsm node confirm");
    const joining = site.start("n2", `${rewrite.command("thsm join")} /etc/thsm/cluster.bundle`);
    await joining.ends(0, 3);
    await site.hosts.until("n2", `${confirm} </dev/null | grep 'has lost state'`);
    const code = await site.start("n1", confirm).shows(/^State code: (.*)\n/m);
    await site.run("n2", confirm, [[/another node: $/, code]]);
    await site.hosts.until("n2", `${confirm} </dev/null | grep 'needs no confirmation'`);
    await site.run("n2", section.command("thsm-node"));
    await site.expectValidZone();
  });

  step("replace the custodians, and back up the keys for them", async (site) => {
    const custodians = ["anna", "carla", "dora"];
    const section = site.section("keys/backup", "Add or replace custodians");
    section.skip("thsm node approve", "thsm backup verify");
    await createCustodians(site, custodians);
    await (await propose(site, section.command("thsm cluster change"), nodes)).ends();
    await site.statusShows("^WARNING.*custodians");
    await site.send(workstation, "*.custodian.toml", "alice", "/etc/thsm");
    const backUp = site.section("keys/backup", "Back up a key");
    await redeal(site, backUp.command("thsm key redeal", { ksk: section.command("--all") }), nodes);
    expect(await checkBackups(site, custodians)).not.to.match(/warning.*custodians/i);
    await site.statusLacks("^WARNING.*custodians");
    await site.expectValidZone();
  });

  step("destroy a key, and revive it", async (site) => {
    const KEYID = await idOf(site, "ksk");
    await site.run(
      "alice",
      site.section("keys/keys", "Destroy a key").script({ "old-zsk": "ksk" }),
    );
    await site.start("alice", "thsm sign --key ksk /etc/hostname").ends(2);
    const section = site.section("keys/keys", "Revive a destroyed key");
    expect(await site.run("alice", section.command("thsm key list"))).to.include(KEYID.slice(0, 8));
    await site.hosts.until("n1", `thsm node keep | grep ${KEYID}`);
    await site.run("n1", section.command("thsm node keep", { KEYID }));
    await site.run("alice", section.command("thsm key keep", { KEYID }));
    await site.expectSignature("ksk");
  });

  step("erase the shares of a destroyed key, and restore it as a new key", async (site) => {
    const [KEYID, FILE] = [await idOf(site, "ksk"), await backupOf(site, "ksk")];
    const publicKey = await site.hosts.on("alice", "thsm key show ksk --pem");
    await site.run(
      "alice",
      site.section("keys/keys", "Destroy a key").script({ "old-zsk": "ksk" }),
    );
    const erase = site.section("keys/keys", "Erase shares").command("thsm node erase", { KEYID });
    for (const node of nodes) {
      await site.hosts.until(node, `thsm node erase | grep ${KEYID}`);
      await site.run(node, erase, yes);
      await site.hosts.until(node, `! ls /var/lib/thsm/keys/${KEYID}*`);
    }
    const section = site.section("keys/backup", "Restore a destroyed or unrecorded key");
    await restore(site, section.command("thsm backup restore", { FILE }), ["anna", "dora"]);
    expect(await site.hosts.on("alice", "thsm key show ksk --pem")).to.equal(publicKey);
    await site.expectSignature("ksk");
  });

  step("change the deletion delay", async (site) => {
    const section = site.section("keys/keys", "Deletion delay");
    await site.run(workstation, section.command("thsm cluster change", { DAYS: "14" }));
    await join(site, nodes, `${section.command("thsm join")} cluster.bundle`);
    await site.statusShows("revived for 14 days");
    await site.expectValidZone();
  });

  step("change the PIN", async (site) => {
    const section = site.section("operate/credentials", "Change the PIN");
    await site.run("alice", section.command("thsm pin change"), [[/new PIN: $/, otherPin]]);
    await usePin(site, otherPin);
  });

  step("unlock a locked PIN", async (site) => {
    const section = site.section("operate/credentials", "Unlock a locked PIN");
    // Knot logs in when its service allows rollovers again, which would reset the count.
    await site.hosts.on("alice", "systemctl stop knot; apt-get install -y opensc");
    const logIn = "pkcs11-tool --module /usr/lib/*/pkcs11/libthsm-pkcs11.so --login -O --pin";
    const attempts = `for pin in wrong-pin-{1..10} ${otherPin}; do ${logIn} $pin; done`;
    expect(await site.start("alice", attempts).ends(1)).to.include(
      section.command("CKR_PIN_LOCKED"),
    );
    await site.run("alice", section.command("journalctl"));
    await site.run("alice", section.command("thsm pin unlock"));
    await site.run("alice", `${logIn} ${otherPin}`);
    await site.hosts.on("alice", "systemctl start knot");
    await site.expectValidZone();
  });

  step("reset a forgotten PIN", async (site) => {
    const section = site
      .section("operate/credentials", "Reset a forgotten PIN")
      .skip("thsm enroll");
    const [FILE, pin] = ["/dev/shm/passphrase", otherPin.toLowerCase()];
    await site.run(
      "alice",
      `echo '${site.paper.get("alice")}' | install -m 600 -o thsm /dev/stdin ${FILE}`,
    );
    await site.run("alice", section.command("thsm pin unlock", { FILE }), [[/new PIN: $/, pin]]);
    await usePin(site, pin);
  });

  step("seal a node with its TPM, and replace the sealing key", async (site) => {
    const seal = async (command: string): Promise<void> => {
      const terminal = site.start("n3", `${useTpm}; ${command}`);
      const passphrase = await terminal.shows(/^recovery passphrase of .*: (.*)\n/m);
      await terminal.shows(/from your paper: $/);
      terminal.type(passphrase);
      await terminal.ends();
      await site.expectValidZone();
    };
    await site.hosts.addTpm("n3");
    const first = site.section("operate/sealing", "Seal with the TPM");
    await seal(first.command("thsm node seal"));
    const section = site.section("operate/sealing", "Test and recover");
    const command = section.command("thsm node seal");
    await site.run("n3", `${useTpm}; ${command} ${section.command("--check")}`);
    await site.run("n3", `${useTpm}; ${section.command("thsm node seal --off")}`);
    await site.run("n3", `rm ${section.command("/etc/credstore")}`);
    await seal(command);
    await site.run("alice", first.command("thsm key refresh"));
    await site.expectValidZone();
  });

  step("restore the keys after two of three nodes are lost", async (site) => {
    const section = site.section("keys/backup", "Restore a key").skip("thsm key redeal");
    await site.hosts.tool("kill", "n2", "n3");
    await addHosts(site, ["n4", "n5"]);
    const add = site.section("install/install", "Create the cluster");
    const lines = await Promise.all(
      ["n4", "n5"].map((n1) => enroll(site, n1, add.command("thsm enroll node", { n1 }))),
    );
    const changes = { "--retire n1 ": "", "LINE…": lines.join(" ") };
    await site.run(workstation, section.command("thsm cluster change", changes));
    const byHand = site.section("operate/members", "Change the roster by hand");
    byHand.skip("thsm cluster change", "thsm cluster bundle", "thsm agent set");
    await join(
      site,
      ["nats1", "n1", "n4", "n5", "alice", "aud"],
      `${byHand.command("thsm join")} cluster.bundle`,
    );
    await site.hosts.until("alice", "thsm status | grep '3 of 3 work'");
    await restore(site, section.command("thsm backup restore"), ["carla", "dora"]);
    await site.run("alice", "systemctl restart knot");
    await site.expectValidZone();
    await site.expectSignature("ksk");
  });

  step("replace Knot's compromised ZSK and KSK, as the user knot", async (site) => {
    const published = (): Promise<string> =>
      site.hosts.on("alice", "knotc zone-read example.com @ DNSKEY");
    const before = (await published()).split("\n");
    await site.run("alice", site.section("guides/setup", "Pause the rollovers").script());
    const noWait = { 7200: "0" };
    await site.run(
      "alice",
      site.section("repair/emergency-rollover", "Add a new ZSK").script(noWait),
    );
    await site.run(
      "alice",
      site.section("repair/emergency-rollover", "Add a new KSK").script(noWait),
    );
    const remove = site
      .section("repair/emergency-rollover", "Remove the old keys")
      .skip("thsm knot status");
    for (const file of ["old-zsk.id", "old-ksk.id"])
      await site.run("alice", remove.script({ "old-zsk.id": file }));
    await site.expectValidZone();
    const after = (await published()).split("\n");
    expect(after).to.have.lengthOf(2);
    expect(after.filter((record) => before.includes(record))).to.deep.equal([]);
  });
});
