/** @module Every file with a secret, of nodes and clients: no program starts while others can read or replace it. */
import { expect } from "chai";
import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { connect } from "../../src/client/index.js";
import { describeError } from "../../src/base/errors.js";
import { run } from "../support/run.js";
import { writeConfigs } from "../../src/deployment/cluster-files.js";
import { issueCertificates } from "../../src/deployment/cluster-certificates.js";
import { writeClusterToml } from "../../src/deployment/roster-toml.js";
import { createAllMembers } from "../../src/deployment/whole-cluster.js";
import { startRoster } from "../../src/deployment/workstation.js";
import { needs, root } from "../support/needs.js";

const nodeProgram = fileURLToPath(new URL("../../programs/thsm-node.js", import.meta.url));
const nobody = 65534;
/** Only root can give a file away. */
const foreign = "belongs to somebody else";

const spoilt: Readonly<Record<string, (file: string) => string>> = {
  "its group can read": (file) => {
    chmodSync(file, 0o640);
    return `${file} has mode 640, which gives other users access to this secret; run: chmod 600 ${file}`;
  },
  "everybody can read": (file) => {
    chmodSync(file, 0o604);
    return `${file} has mode 604, which gives other users access to this secret; run: chmod 600 ${file}`;
  },
  "everybody can replace": (file) => {
    chmodSync(dirname(file), 0o777);
    return `${dirname(file)} is world-writable; run: chmod o-w ${dirname(file)}`;
  },
  [foreign]: (file) => {
    chownSync(file, nobody, nobody);
    return `${file} belongs to uid ${nobody}, not to uid 0: run this command as the file's owner, for example with runuser -u USER`;
  },
};

describe("a secret file that", function () {
  this.timeout(120_000);
  let dir: string;

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm-secrets-"));
    const { plan, parts } = await createAllMembers({
      dir,
      folderOf: ({ name }) => name,
      name: "c",
      parties: 2,
      threshold: 2,
      token: "dns",
      hosts: ["127.0.0.1"],
      port: 4222,
      natsDir: join(dir, "nats"),
      natsStoreDir: join(dir, "store"),
      dataDir: "data",
      socket: join(dir, "socket"),
      pinSource: "pin",
      tls: true,
    });
    const write = (file: string, text: string): void =>
      writeFileSync(join(dir, file), text, { mode: 0o600 });
    const { rosters } = await startRoster(plan, parts);
    const local = { name: "c", servers: ["tls://127.0.0.1:4222"], tlsCa: "ca.pem" };
    for (const part of parts.filter(({ name }) => name === "n1" || name === "c1")) {
      await writeConfigs(plan, [part]);
      await writeClusterToml(join(dir, part.name), local, rosters);
      for (const { file, cert, caFile, ca } of await issueCertificates(dir, part, false)) {
        write(join(part.name, file), cert);
        write(join(part.name, caFile), ca);
      }
    }
    mkdirSync(join(dir, "n1/data/keys"), { recursive: true, mode: 0o700 });
    write("n1/data/secret", "0".repeat(32));
    write(`n1/data/keys/${"0".repeat(32)}.share`, "THSMKS\0\u0001".padEnd(100));
    write("c1/pin", "12345678");
    write("c1/identity.json.attempts", '{"version":1,"wrong":0}');
  });
  after(() => rmSync(dir, { recursive: true }));

  const programs: Readonly<Record<string, { files: string[]; start: () => Promise<string> }>> = {
    node: {
      files: ["identity.json", "login.nk", "key.pem", "data/secret"]
        .concat(`data/keys/${"0".repeat(32)}.share`)
        .map((file) => `n1/${file}`),
      start: async () => {
        const config = join(dir, "n1/node.toml");
        const check = [nodeProgram, "--config", config, "--check"];
        const { code, text } = await run(process.execPath, check);
        return code === 0 ? "started" : text;
      },
    },
    client: {
      files: ["identity.json", "login.nk", "key.pem", "identity.json.attempts", "pin"].map(
        (file) => `c1/${file}`,
      ),
      start: async () => {
        try {
          const client = await connect({ configFile: join(dir, "c1/client.toml") });
          await client.close();
          return "started";
        } catch (error) {
          return describeError(error);
        }
      },
    },
  };

  for (const [program, { files, start }] of Object.entries(programs)) {
    for (const [what, spoil] of Object.entries(spoilt)) {
      needs(what === foreign && root).it(
        `${what} keeps a ${program} from starting, and the error names it and what to do`,
        async () => {
          expect(await start()).to.equal("started");
          for (const file of files) {
            const path = join(dir, file);
            const told = spoil(path);
            const outcome = await start();
            chmodSync(path, 0o600);
            chmodSync(dirname(path), 0o700);
            chownSync(path, process.geteuid?.() ?? 0, process.getegid?.() ?? 0);
            // Root finds that first, when it chooses the node's user.
            const isRoots = outcome.includes(
              `every user can modify or replace ${dirname(path)}/node.toml`,
            );
            if (!isRoots) expect(outcome, file).to.contain(told);
            expect(outcome, file).to.contain("ERR_UNTRUSTED_FILE");
          }
        },
      );
    }
  }
});
