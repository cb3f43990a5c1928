/** @module The parts of the doctor and of the connection's errors that need no cluster. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { createCluster } from "../../src/admin/cluster/create.js";
import { shellQuote } from "../../src/health/host/fix-commands.js";
import { examine } from "../../src/health/host/examine.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { eventsOf, fatalLineOf, noteProblems } from "../../src/health/host/services/service-log.js";
import { createIdentity } from "../../src/cli/enroll.js";
import { readPart } from "../../src/deployment/public-part.js";
import { describeFailure, explainFailure } from "../../src/streams/connection/connect-failure.js";
import { knownVulnerabilities } from "../../src/streams/connection/server-versions.js";
import { runThsm } from "../support/commands.js";
import { run } from "../support/run.js";
import { identityFingerprint } from "../../src/identity/approvals.js";

describe("the diagnostic output of the thsm commands", () => {
  it("says that NATS does not answer after a refused connection or a timeout, but not after a DNS, certificate or login error", () => {
    const errors: [code: string, message: string, kind: string, isSilent: boolean][] = [
      ["", "connection refused", "refused", true],
      ["", "timeout", "silent", true],
      ["ENOTFOUND", "getaddrinfo ENOTFOUND nats1", "lookup", false],
      ["CERT_HAS_EXPIRED", "certificate has expired", "server-certificate-dates", false],
      [
        "ERR_TLS_CERT_ALTNAME_INVALID",
        "Hostname/IP does not match",
        "server-certificate-name",
        false,
      ],
      ["", "Authorization Violation", "login", false],
      ["", "maximum connections exceeded", "connections", false],
    ];
    for (const [code, message, kind, isSilent] of errors) {
      const error = Object.assign(new Error(message), { code });
      expect(explainFailure(error).kind).to.equal(kind);
      expect(describeFailure(["s"], error).includes("does not answer")).to.equal(isSilent);
    }
  });

  it("takes a service's last error from the journal of its last run", () => {
    const started = "Started thsm-node@node.service - Threshold HSM node (node.toml).";
    const killed = "thsm-node@node.service: Main process exited, code=killed, status=9/KILL";
    const own = "thsm-node: the journal ends early (ERR_JOURNAL)";
    expect(fatalLineOf([started, own, killed])).to.equal(own);
    expect(fatalLineOf([started, own, started, killed])).to.equal(killed);
    expect(fatalLineOf([started, own, started, "Stopped thsm-node@node.service."])).to.equal(
      undefined,
    );
  });

  it("notes a service's recent refusals once each, with advice", () => {
    const line = (agoMs: number, reason: string): string =>
      JSON.stringify({
        level: 40,
        time: new Date(Date.now() - agoMs),
        event: "call-failed",
        reason,
      });
    const policy = "not this zone (ERR_REFUSED_BY_POLICY)";
    const lines = [line(3_600_000, "old (ERR_EXPIRED)"), line(2, policy), "{", line(1, policy)];
    const round = new DoctorRun();
    noteProblems(round, "thsm-pkcs11d", eventsOf(lines, 0));
    expect(round.facts.logged).to.have.length(1);
    expect(round.facts.logged[0]).to.include(policy).and.include("thsm key show");
  });

  it("does not mention a failed signing round, because the client retries the round", () => {
    const noted = (code: string): string[] => {
      const doctor = new DoctorRun();
      const line = JSON.stringify({ level: 40, time: new Date(), event: "node-refused", code });
      noteProblems(doctor, "thsm-pkcs11d", eventsOf([line], 0));
      return doctor.facts.logged;
    };
    expect(noted("ERR_ROUND_FAILED")).to.deep.equal([]);
    expect(noted("ERR_EXPIRED")).to.have.length(1);
  });

  it("mentions a node's failed self-check only until a later self-check passes", () => {
    const failed = JSON.stringify({ level: 50, time: new Date(), event: "self-check-failed" });
    const passed = JSON.stringify({ level: 30, time: new Date(), event: "self-check-passed" });
    const counts = [[failed], [failed, passed], [failed, passed, failed]].map((lines) => {
      const doctor = new DoctorRun();
      noteProblems(doctor, "thsm-node", eventsOf(lines, 0));
      return doctor.facts.logged.length;
    });
    expect(counts).to.deep.equal([1, 0, 1]);
  });

  it("has a warning or an error for a flag that would have no effect", async () => {
    const client = "enroll client a --out /dev/null/a";
    // No file exists below /dev/null, so a command that continues after its warning fails with 2.
    const none = "/dev/null/a";
    const cases = [
      [`thsm --config c ${client}`, 2, "warning: --config has no effect on thsm enroll"],
      [`thsm --quiet ${client}`, 2, "warning: --quiet hides the recovery passphrase"],
      [`thsm --config ${none} cluster provision --dir d`, 2, "warning: --dir has no effect"],
      [`thsm --config c status --as ${none}`, 2, "warning: --config has no effect"],
      [`thsm node clear n1 --as ${none} --dir d`, 2, "warning: --dir has no effect"],
      [`thsm cluster recover --as ${none} --dir ${none}`, 2, "warning: --dir has no effect"],
      [
        "thsm dev up --dir /dev/null --destroy-delay 1",
        2,
        "warning: --destroy-delay has no effect",
      ],
      [`thsm-pkcs11d --config ${none} --json`, 2, "warning: --json has no effect"],
      [
        `thsm-node --config ${none} --check --check-files`,
        2,
        "warning: --check-files has no effect",
      ],
      [`thsm-node --config ${none} --check --accept-history`, 1, "cannot be used with --check"],
      [`thsm --config ${none} pin unlock --new-pin-source f`, 2, "needs --recovery-source"],
      [`thsm --config ${none} node erase --yes`, 2, "--yes needs a key id"],
      [`thsm --config ${none} key show k --pem --ds example.com`, 1, "cannot be used with"],
      [`thsm audit verify --as ${none} --offline d --server s`, 1, "cannot be used with"],
    ] as const;
    for (const [line, exitCode, expected] of cases) {
      const [name = "", ...words] = line.split(" ");
      const program = fileURLToPath(new URL(`../../programs/${name}.js`, import.meta.url));
      const { code, stdout, text } = await (name === "thsm"
        ? runThsm(words)
        : run(process.execPath, [program, ...words]));
      expect(text, line).to.include(expected);
      expect([code, stdout.length], line).to.deep.equal([exitCode, 0]);
    }
  }).timeout(120_000);

  it("quotes the paths in suggested shell commands", () => {
    expect(shellQuote("/etc/thsm/a.toml")).to.equal("/etc/thsm/a.toml");
    expect(shellQuote("a b'; c")).to.equal(`'a b'\\''; c'`);
  });

  it("advises upgrading an old nats-server by way of 2.14", () => {
    expect(knownVulnerabilities("2.10.27")).to.include("2.14.10 before");
    expect(knownVulnerabilities("2.14.8")).not.to.include("before");
  });

  it("matches a new cluster's fingerprints, and reports a missing CA key", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-desk-"));
    try {
      const pinSource = join(dir, "pin");
      await writeFile(pinSource, "1234567812345678\n", { mode: 0o600 });
      const members = [
        { role: "node", name: "n1" },
        { role: "node", name: "n2" },
        { role: "node", name: "n3" },
        { role: "client", name: "alice", pinSource },
        { role: "auditor", name: "aud" },
        { role: "server", name: "s", host: ["127.0.0.1"] },
      ] as const;
      const made = await Promise.all(
        members.map((one) => createIdentity({ ...one, out: join(dir, one.name) })),
      );
      const { identity = "" } = await readPart(made[0]?.publicPart ?? "");
      expect(made[0]?.identity).to.equal(identityFingerprint(identity));
      const out = join(dir, "cluster");
      const token = [{ name: "dns", clients: ["alice"] }];
      const flags = { out, name: "zones", token, port: 4222, syncAlways: true };
      const cluster = await createCluster(
        made.map(({ publicPart }) => publicPart),
        flags,
      );
      expect(cluster.members[4]?.fingerprint).to.equal(made[4]?.fingerprint);

      for (const name of ["provisioner", "workstation"])
        await rm(join(out, name), { recursive: true });
      await rm(join(out, "ca", "ca.key"));
      const { findings } = await examine([out], { sign: "ksk" });
      expect(findings.map(({ code }) => code)).to.deep.equal(["FILE_MISSING", "UNCHECKED"]);
    } finally {
      await rm(dir, { recursive: true });
    }
  }).timeout(120_000);
});
