/** @module Recovers the store and changes the NATS servers with the commands of their pages, while Knot signs. */
import { expect } from "chai";
import { addHosts, admit, enroll, install, join } from "./installation.js";
import { describeSite, workstation, type Site } from "./site.js";

const nodes = ["n1", "n2", "n3"];
const members = [...nodes, "alice", "aud"];

async function updateMachines(
  site: Site,
  servers: readonly string[],
  others: readonly string[],
): Promise<void> {
  const command = site.section("operate/servers", "Update the other machines").command("thsm join");
  for (const hosts of [...servers.map((server) => [server]), others]) {
    await site.statusShows("nodes: 3 of 3 work.*servers: 3 of 3 work");
    await join(site, hosts, command);
  }
}

describeSite("the manual's procedures for NATS servers", (step) => {
  step("install a cluster with one server", (site) => install(site, nodes));

  step("recover from a lost store", async (site) => {
    const section = site.section("repair/recovery", "Recovery steps").skip("thsm node erase");
    const daemon = `${section.command("thsm-pkcs11d.socket")} ${section.command("thsm-pkcs11d.service")}`;
    await site.run("nats1", "systemctl stop thsm-nats && rm -r /var/lib/nats/jetstream");
    await site.runOn(nodes, `systemctl stop ${section.command("thsm-node@node")}`);
    await site.run("alice", `systemctl stop ${daemon}`);
    await site.run("nats1", "systemctl start thsm-nats");
    await site.run(workstation, section.command("thsm cluster provision"));
    // The hosts have no SSH server, so the test does what scp would do.
    for (const n1 of nodes) {
      const [, file = "", name] = section.command("scp", { n1 }).split(/ (?:\S+:)?/);
      await site.send(n1, file, workstation);
      await site.run(workstation, `mv THSM_KEY.ndjson ${name}`);
    }
    await site.run(workstation, section.command("thsm cluster recover n?"));
    await site.runOn(
      nodes,
      `${section.command("thsm-node --config")} && ${section.command("systemctl start")}`,
    );
    await site.run("alice", `systemctl start ${daemon}`);
    await site.expectValidZone();
  });

  step("change the common settings, and enlarge the streams", async (site) => {
    const section = site.section("operate/servers", "Change the common settings");
    await site.run("nats1", `${section.command("thsm agent set")} --retention 365d`);
    await site.run(workstation, section.command("thsm cluster change"));
    const sizes = { "200GiB": "3GiB", "2GiB": "256MiB" };
    await site.run("nats1", site.section("operate/storage", "Enlarge the streams").script(sizes));
    const adopt = `thsm cluster change ${section.command("--server-settings")}`;
    expect(await site.run(workstation, adopt)).to.match(
      /starts with .* 365d .*--key-storage 256MiB/,
    );
    await site.expectValidZone();
  });

  step("grow from one server to three", async (site) => {
    const section = site.section("operate/servers", "Grow from one server to three");
    await addHosts(site, ["nats2", "nats3"], "server");
    const lines = await Promise.all(
      [2, 3].map((n) =>
        enroll(
          site,
          `nats${n}`,
          section.command("thsm enroll", { NAME: `nats-${n}`, HOST: `nats${n}.example.net` }),
        ),
      ),
    );
    await site.run(
      workstation,
      section.command("thsm cluster change", { "LINE LINE": lines.join(" ") }),
    );
    for (const hosts of [["nats2", "nats3"], ["nats1"]])
      await join(site, hosts, section.command("thsm join"));
    await updateMachines(site, ["nats1", "nats2", "nats3"], members);
    await site.run(workstation, section.command("thsm cluster bundle"));
    // The recovery has left findings.
    await site.start("aud", section.command("thsm audit verify")).ends(0, 3);
    await site.run("nats1", `rm -r ${section.command("/var/lib/nats/jetstream")}`);
    await site.expectValidZone();
  });

  step("replace a server with one at another address", async (site) => {
    const section = site
      .section("operate/servers", "Replace a NATS server")
      .skip("thsm node approve");
    await site.hosts.tool("kill", "nats3");
    await addHosts(site, ["nats4"], "server");
    const LINE = await enroll(
      site,
      "nats4",
      section.command("thsm enroll", { NAME: "nats-3", HOST: "nats4.example.net" }),
    );
    await site.run(workstation, section.command("thsm cluster change", { LINE }));
    await join(site, ["nats4"], section.command("thsm join"));
    await updateMachines(site, ["nats1", "nats2"], members);
    await site.expectValidZone();
  });

  step("replace a machine that is server and node", async (site) => {
    const section = site.section("operate/servers", "Replace a machine that is server and node");
    await site.hosts.tool("kill", "nats2", "n2");
    await addHosts(site, ["both"], "server");
    const SERVERLINE = await enroll(
      site,
      "both",
      section.command("thsm enroll server", { nats2: "both" }),
    );
    const NODELINE = await enroll(site, "both", section.command("thsm enroll node"));
    const change = section.command("thsm cluster change", { SERVERLINE, NODELINE });
    await (
      await admit(site, "both", { change, join: section.command("thsm join") }, ["n1", "n3"])
    ).ends();
    await updateMachines(site, ["nats1", "nats4"], ["n1", "n3", "alice", "aud"]);
    await site.expectValidZone();
  });
});
