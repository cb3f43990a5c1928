/** @module The parts of the Ansible role that need no host: its style, its checks of the inventory, and its flags for Knot. */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { installed, needs } from "../../support/needs.js";
import { run, type Outcome } from "../../support/run.js";

const folder = join(packageFolder, "packaging/ansible");
const role = join(folder, "roles/threshold_hsm");
const standby = {
  signers: [
    { host: "ns1", address: "192.0.2.11" },
    { host: "ns2", address: "192.0.2.12" },
  ],
  source: "192.0.2.10",
  secondaries: ["198.51.100.1", "198.51.100.2"],
  parents: ["203.0.113.1"],
  zones: ["example.com"],
};

describe("the Ansible role", function () {
  this.timeout(300_000);
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "thsm-ansible-"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  /** Ansible refuses the non-blocking pipes of Node.js. */
  function ansible(program: string, cwd: string, ...args: string[]): Promise<Outcome> {
    const env = {
      ...process.env,
      LC_ALL: "C.UTF-8",
      ANSIBLE_HOME: dir,
      ANSIBLE_REMOTE_TMP: dir,
      ANSIBLE_ROLES_PATH: join(folder, "roles"),
    };
    const script = 'set -o pipefail; PATH=${0%/*}:$PATH; "$0" "$@" </dev/null 2>&1 | cat';
    return run("bash", ["-c", script, findProgram(program)!, ...args], { env, cwd });
  }

  const part = (name: string): object => ({
    import_role: { name: "threshold_hsm", tasks_from: name },
  });

  /** All hosts are this machine, so the tasks must change nothing outside `dir`. */
  function play(
    vars: object,
    tasks: object[],
    limit = "all",
    ...flags: string[]
  ): Promise<Outcome> {
    const all = {
      vars: {
        ansible_connection: "local",
        ansible_python_interpreter: "{{ ansible_playbook_python }}",
        thsm_repository: "unused",
        thsm_repository_key: "unused",
        ...vars,
      },
      children: {
        thsm_clients: { hosts: { ns1: {}, ns2: {} } },
        thsm_nodes: { hosts: { n1: {} } },
        thsm_workstation: { hosts: { n1: {} } },
      },
    };
    writeFileSync(join(dir, "inventory.json"), JSON.stringify({ all }));
    const plays = [{ hosts: limit, gather_facts: false, tasks }];
    writeFileSync(join(dir, "play.yml"), JSON.stringify(plays));
    return ansible("ansible-playbook", dir, "-i", "inventory.json", "play.yml", ...flags);
  }

  it("specifies each variable that has a default", () => {
    const names = (file: string, pattern: RegExp): string[] => [
      ...new Set(readFileSync(join(role, file), "utf8").match(pattern)),
    ];
    expect(names("meta/argument_specs.yml", /(?<=^ +)thsm_\w+/gm)).to.have.members(
      names("defaults/main.yml", /^thsm_\w+/gm),
    );
  });

  needs(installed("ansible-lint")).it("passes ansible-lint", async () => {
    const { code, text } = await ansible("ansible-lint", folder, "--offline", "--nocolor");
    expect(code, text).to.equal(0);
  });

  needs(installed("ansible-playbook")).describe("on the controller", () => {
    it("gives the second signer the odd serials, and needs no zone beside a catalog", async () => {
      const copy = { content: "{{ thsm_setup_flags }}", dest: `${dir}/{{ thsm_name }}` };
      const vars = { thsm_standby: { ...standby, zones: undefined, catalogs: ["a.invalid"] } };
      const { code, text } = await play(vars, [part("settings"), { copy }], "thsm_clients");
      expect(code, text).to.equal(0);
      const common =
        "--source 192.0.2.10 --secondary 198.51.100.1 --secondary 198.51.100.2 --parent 203.0.113.1 --catalog a.invalid";
      expect(["ns1", "ns2"].map((host) => readFileSync(join(dir, host), "utf8"))).to.deep.equal([
        `--token dns --listen 192.0.2.11 --peer 192.0.2.12 ${common}`,
        `--token dns --listen 192.0.2.12 --peer 192.0.2.11 --second ${common}`,
      ]);
    });

    for (const [mistake, change] of Object.entries({
      "a signer that is no client": {
        signers: [standby.signers[0], { host: "n1", address: "192.0.2.12" }],
      },
      "a host name in place of an address": { source: "source.example.net" },
      "no secondary": { secondaries: [] },
      "neither a zone nor a catalog": { zones: undefined },
    }))
      it(`refuses a standby with ${mistake}`, async () => {
        const vars = { thsm_standby: { ...standby, ...change } };
        const { code, text } = await play(vars, [part("settings"), part("check")], "n1");
        expect([code, text]).to.match(/^2,[^]*Correct thsm_standby/);
      });

    it("removes a node's recovery passphrase only once the controller has it, and logs none", async () => {
      const [thsm_recovery_file, thsm_recovery_dir] = [join(dir, "shm"), join(dir, "kept")];
      const move = (): Promise<Outcome> =>
        play(
          { thsm_recovery_file, thsm_recovery_dir },
          [part("settings"), part("recovery")],
          "n1",
          "-vvv",
          "--diff",
        );
      const passphrase = "ABCDE-FGHJK-MNPQR-STVWX\n";
      writeFileSync(thsm_recovery_file, passphrase);
      writeFileSync(thsm_recovery_dir, "not a directory");
      expect([(await move()).code, existsSync(thsm_recovery_file)]).to.deep.equal([2, true]);

      rmSync(thsm_recovery_dir);
      const { code, text } = await move();
      expect([code, existsSync(thsm_recovery_file)], text).to.deep.equal([0, false]);
      const kept = join(thsm_recovery_dir, "n1");
      expect(readFileSync(kept, "utf8")).to.equal(passphrase);
      expect(statSync(kept).mode & 0o777).to.equal(0o600);
      expect(text).not.to.include(passphrase.trim()).and.not.include(btoa(passphrase));
    });

    it("refuses to create a cluster with one node", async () => {
      const tasks = [part("settings"), { set_fact: { thsm_is_new: true } }, part("check")];
      const { code, text } = await play({ thsm_cluster_name: "zones" }, tasks);
      expect([code, text]).to.match(/^2,[^]*needs at least two hosts in the group thsm_nodes/);
    });

    for (const name of ["thsm_offer", "inventory_dir", "group_names"])
      it(`stops if another host has returned the fact ${name} before the role`, async () => {
        const forged = {
          set_fact: { [name]: "forged", cacheable: true },
          delegate_to: "ns2",
          delegate_facts: true,
        };
        const { code, text } = await play({}, [forged, part("settings")], "n1");
        expect(code, text).to.equal(2);
        expect(text).to.include(`${name} on ns2`);
      });
  });
});
