/** @module The doctor's checks of server.conf and of the link to NATS, and whether its commands are complete. */
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import {
  chain,
  copy,
  edit,
  shellQuote,
  commandOf,
  comment,
} from "../../src/diagnosis/host/fix-commands.js";
import { DoctorRun } from "../../src/diagnosis/host/doctor-run.js";
import { linkFault, probeLink } from "../../src/diagnosis/host/nats/link.js";
import { socketFix } from "../../src/diagnosis/host/token/login.js";
import { ServerConfig, settingFaults } from "../../src/diagnosis/host/nats/nats-settings.js";
import { currentUser } from "../../src/process/users.js";
import { renderNatsConfig, type NatsUser } from "../../src/deployment/nats-config.js";
import { remedy } from "../../src/diagnosis/remedies.js";

const user = (name: string): NatsUser => ({ name, nkey: createUser().getPublicKey() });

describe("thsm doctor's check of the NATS server.conf", () => {
  const generated = renderNatsConfig({
    serverName: "s",
    host: "0.0.0.0",
    port: 4222,
    tls: { cert: "server.crt", key: "server.key", ca: "ca.crt" },
    storeDir: "/store",
    nodes: ["n1", "n2"].map(user),
    clients: [user("alice")],
    operators: [user("op")],
    auditors: [user("aud")],
    archivers: [user("archiver")],
    provisioner: user("provisioner").nkey,
  });

  function faults(old: string | RegExp, text: string, hosts = ["nats.example.net"]): string[] {
    const config = new ServerConfig("server.conf", generated.replace(old, text));
    return settingFaults(config, hosts, 2 ** 20);
  }

  it("accepts the generated file, higher limits, and a loopback address for local members", () => {
    expect(faults("", "")).to.deep.equal([]);
    expect(faults(/$/, 'max_subs: 0\nwrite_deadline: "10s"\nping_interval: 2m\n')).to.deep.equal(
      [],
    );
    expect(faults("0.0.0.0", "127.0.0.1", ["localhost", "127.0.0.1"])).to.deep.equal([]);
  });

  it("names each setting that keeps the members from working", () => {
    const cases = [
      ["0.0.0.0", "127.0.0.1", "listens only on 127.0.0.1"],
      ["max_payload: 524288", "max_payload: 512K", "max_payload: 512K"],
      ["max_connections: 256", "max_connections = 3", "max_connections: 3"],
      [/$/, "max_subs 5\n", "max_subs: 5"],
      [/$/, "max_pending: 1MB\n", "max_pending: 1MB"],
      [/$/, 'write_deadline: "2ms"\n', "write_deadline: 2ms"],
      [/$/, "authorization { timeout: 0.001 }\n", "timeout: 0.001"],
      [/32M, max_file: \d+/, "32M, max_file: 1K", "max_file: 1K"],
      [
        /max_file: \d+/,
        "max_file: 100M",
        "100M, which is less than the sum of the accounts' limits",
      ],
      [/^tls \{/m, "tls {\n  handshake_first: true", "handshake_first"],
      [/^tls \{[^}]*\}/m, "", "no tls section"],
      [/jetstream \{ max_mem: 32M.*/, "", "JetStream for the account"],
      ['"thsm.v1.beat.n2"', '# "thsm.v1.beat.n2"', "node n2 to use thsm.v1.beat.n2"],
      [/# node n1[^]*?\} \}/, "", "no user for node n1"],
    ] as const;
    for (const [old, text, expected] of cases) {
      const found = faults(old, text);
      expect(found, expected).to.have.length(1);
      expect(found[0]).to.include(expected);
    }
  });
});

describe("thsm doctor's check of the network link to a NATS server", () => {
  const times = (...slow: number[]): number[] => [...slow, ...Array<number>(15).fill(30)];

  it("distinguishes loss and delay from a good link and from a server that is down", () => {
    expect(linkFault(times(1030))).to.equal(undefined);
    expect(linkFault([Infinity, Infinity, Infinity])).to.equal(undefined);
    expect(linkFault(times(1030, 1030, Infinity))?.text).to.include("loses packets: 3 of 18");
    expect(linkFault([800, 810, 820])?.text).to.include("takes 800 ms");
  });

  it("does not mistake its own wait for a processor for lost packets", async () => {
    const faultAfter = (stallMs: number) => {
      let count = 0;
      return probeLink(
        async () => (++count < 13 ? 1 : 1001),
        () => (count < 13 ? 0 : stallMs),
      );
    };
    expect(await faultAfter(1000)).to.equal("unchecked");
    expect(await faultAfter(0))
      .to.have.property("text")
      .that.includes("loses packets: 8 of 20");
  });
});

describe("the repair commands that thsm doctor suggests", () => {
  async function commandsAfter(...files: string[]): Promise<string[]> {
    const run = new DoctorRun();
    await run.withRestart("restart it", async () => {
      for (const file of files)
        run.report("SETTING_WRONG", file, chain(edit(file), comment("set x")));
    });
    return run.findings.map(({ command }) => command);
  }

  it("restart a service only after the last of the suggested edits", async () => {
    expect(await commandsAfter("/a")).to.deep.equal(["${EDITOR:-vi} /a && restart it    # set x"]);
    expect((await commandsAfter("/a", "b"))[0]).to.equal(
      "${EDITOR:-vi} /a    # set x; after the last correction: restart it",
    );
  });

  it("postpone a restart if another check finds a fault, but not if it only advises hardening", async () => {
    const run = new DoctorRun();
    await run.withRestart("restart it", async () => run.report("SETTING_WRONG", "a", edit("/a")));
    run.report("SWAP", "swap", "swapoff -a");
    expect(run.findings[0]?.command).to.match(/a && restart it$/);
    run.report("PIN_LOCKED", "locked", "thsm pin unlock");
    expect(run.findings[0]?.command).to.match(/a +# after the last correction: restart it$/);
  });

  it("check the syntax of server.conf before a restart", () => {
    expect(remedy("editServers", false)).to.match(
      /^\$\{EDITOR:-vi\} \S+ && nats-server -t -c \S+ && systemctl /,
    );
  });

  it("keep a quoted path that contains # intact when commands are chained", () => {
    expect(chain(shellQuote("a    # b"), "c")).to.equal("'a    ''# b' && c");
  });

  it("say where to find a file that must be copied", () => {
    expect(commandOf(copy(currentUser(), "cluster/n1/ca.pem", "/absent/ca.pem"))).to.include(
      "workstation",
    );
  });

  it("fix the daemon's socket mode in pkcs11d.toml, or in the systemd socket unit if systemd creates the socket", () => {
    const [configFile, unit] = ["/absent/pkcs11d.toml", "thsm-pkcs11d"];
    const cure = (socketMode: string, isActivated: boolean): string =>
      commandOf(
        socketFix(
          {
            service: { program: "thsm-pkcs11d", configFile, unit, running: [] },
            reader: currentUser(),
            config: { socket: "s", client: "c", socketMode, allowSha1: false },
            clientFile: undefined,
            isActivated,
          },
          currentUser(),
        )[1],
      );
    expect(cure("0600", false)).to.match(/^sed .*"0660".*toml && systemctl restart thsm-pkcs11d$/);
    expect(cure("0660", false)).to.equal("systemctl restart thsm-pkcs11d");
    expect(cure("0600", true)).to.match(/^systemctl edit thsm-pkcs11d\.socket && /);
  });
});
