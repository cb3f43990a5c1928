/** @module The doctor's check of the link to NATS, and whether its commands are complete. */
import { expect } from "chai";
import {
  chain,
  edit,
  restore,
  shellQuote,
  commandOf,
  comment,
} from "../../src/diagnosis/host/fix-commands.js";
import { DoctorRun } from "../../src/diagnosis/host/doctor-run.js";
import { linkFault, probeLink } from "../../src/diagnosis/host/nats/link.js";
import { socketFix } from "../../src/diagnosis/host/token/login.js";
import { currentUser } from "../../src/process/users.js";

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

  it("keep a quoted path that contains # intact when commands are chained", () => {
    expect(chain(shellQuote("a    # b"), "c")).to.equal("'a    ''# b' && c");
  });

  it("say where to find a file that must be copied", () => {
    expect(commandOf(restore(currentUser(), "/absent/ca.pem"))).to.include("your backup");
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
