/** @module `thsm doctor`: what is wrong on this machine, and what to type. It reads, asks, and changes nothing. */
import { dirname, resolve } from "node:path";
import type { Command } from "commander";
import { HsmError } from "../../errors.js";
import { readCluster } from "../../identity/cluster.js";
import { readConfig } from "../../identity/settings-file.js";
import { provisioner } from "../../deployment/nats-permissions.js";
import { oneLine } from "../../client/index.js";
import { print, type GlobalOptions } from "../context.js";
import { lookAtCluster } from "./cluster-view.js";
import { lookAtRoom, lookAtSecrets, lookAtSettings } from "./files.js";
import { lookAtNatsServer } from "./nats-server.js";
import { asOwner, ownerOf, type Owner } from "./owner.js";
import { lookAtPin, readPin } from "./pin.js";
import { DaemonFile, findPlaces, MemberFile, type Place } from "./places.js";
import { lookAtProcesses } from "./processes.js";
import { askDaemon, askNode, loadModule, trySigning } from "./programs.js";
import { Round, type DoctorFinding } from "./round.js";
import { lookAtServers, type Login } from "./servers.js";

interface DoctorFlags {
  readonly verbose?: boolean;
  readonly pinFile?: string;
  readonly sign?: string;
  readonly module?: string;
}

export function addDoctorCommand(program: Command): void {
  program
    .command("doctor")
    .description("diagnose problems on this machine and suggest a command for each")
    .argument(
      "[paths...]",
      "configuration files, or directories that contain them (default: /etc/thsm, /etc/nats)",
    )
    .option("--verbose", "also list the checks that were run")
    .option(
      "--pin-file <file>",
      "check the PIN in this file, such as Knot's pin-source (default: pinSource in client.toml)",
    )
    .option("--sign <key>", "make a test signature with this key; it is recorded in the audit log")
    .option("--module <file>", "path of the PKCS#11 module (default: the installed one)")
    .addHelpText(
      "after",
      `
Checks every component that is configured on this machine: file owners and
modes, free disk space, certificates, clocks, NATS servers and their
permissions, streams, nodes, the daemon, the PKCS#11 module, core dumps and
swap. Each finding has a code, a description and a suggested command. See
docs/errors.md, “Doctor findings”.

Run it as root, or as the user who owns the files. It changes nothing, and
connects only to the cluster's own servers.

Examples:
  thsm doctor
  thsm doctor --pin-file pin.txt --sign example.org /etc/thsm/client.toml

Exit codes:
  0  no findings; nothing is printed
  1  usage error
  2  no Threshold HSM configuration was found
  3  at least one finding`,
    )
    .action(async (paths: string[], flags: DoctorFlags) => {
      const options = program.opts<GlobalOptions>();
      const named = options.config === undefined ? paths : [options.config, ...paths];
      const round = await examine(named, flags);
      const { findings, looked } = round;
      const seen = flags.verbose === true ? looked.map((what) => `checked: ${what}`) : [];
      const lines = [...seen, ...findings.map(formatDoctorFinding)];
      if (options.json === true || lines.length > 0) {
        print(options, { version: 1, findings, looked }, lines.join("\n"));
      }
      process.exitCode = findings.length === 0 ? 0 : 3;
    });
}

function formatDoctorFinding({ code, text, command }: DoctorFinding): string {
  return `${code}  ${oneLine(text)}\n    ${oneLine(command)}`;
}

async function examine(named: readonly string[], flags: DoctorFlags): Promise<Round> {
  const places = await findPlaces(named);
  if (places.length === 0) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `found no readable Threshold HSM configuration in ${named.join(", ") || "/etc/thsm and /etc/nats"}: run this command as root, specify a file, or see docs/install.md`,
    );
  }
  const round = new Round();
  const members: Member[] = [];
  // One after the other: each is looked at with the eyes of its owner.
  for (const place of places) {
    if (place.kind === "server") await lookAtNatsServer(round, place.path);
    if (place.kind === "daemon") await lookAtDaemon(round, place.path);
    if (place.kind === "module") await loadModule(round, flags.module);
    if (place.kind !== "member") continue;
    const member = await lookAtMember(round, place, flags);
    if (member !== undefined) members.push(member);
  }
  // All would see the same: who sees most is asked.
  const order = ["auditor", "operator", "client"];
  const rank = ({ login }: Member): number => order.indexOf(login.role);
  const [watcher] = members.filter((one) => rank(one) >= 0).toSorted((a, b) => rank(a) - rank(b));
  if (watcher !== undefined) {
    await asOwner(watcher.owner, () => lookAtCluster(round, watcher.path));
  }
  return round;
}

/** Who got in. */
interface Member {
  readonly path: string;
  readonly owner: Owner;
  readonly login: Login;
}

async function lookAtMember(
  round: Round,
  { path }: Place,
  flags: DoctorFlags,
): Promise<Member | undefined> {
  let file: MemberFile | undefined;
  const edit = `$EDITOR ${path}`;
  await round.ask("SETTING_WRONG", edit, async () => {
    file = await readConfig(MemberFile, path, true);
  });
  if (file === undefined) return undefined;
  const { identityFile, loginFile, tlsKey, tlsCert, dataDir, pinAttemptsFile } = file;
  const secrets = [identityFile, loginFile, tlsKey].flatMap((one) => one ?? []);
  const role =
    dataDir !== undefined ? "node" : pinAttemptsFile === undefined ? undefined : "client";
  const owner = await ownerOf([...secrets, ...(dataDir === undefined ? [] : [dataDir])], role);
  if (owner === undefined) {
    round.find(
      "FILE_MISSING",
      `none of these files exists: ${secrets.join(", ")}`,
      `ls -l ${dirname(path)}`,
    );
    return undefined;
  }
  const custodians = (file.custodians ?? []).map((one) => resolve(dirname(path), one));
  const settings = [path, file.cluster, ...(tlsCert === undefined ? [] : [tlsCert]), ...custodians];
  const isReadable =
    (await lookAtSecrets(round, owner, secrets)) && (await lookAtSettings(round, owner, settings));
  const outbox = file.outboxDirectory ?? (pinAttemptsFile && dirname(pinAttemptsFile));
  await lookAtRoom(
    round,
    owner,
    [dataDir, outbox, file.backupDirectory].flatMap((one) => one ?? []),
  );
  if (dataDir !== undefined) await lookAtProcesses(round, "node", path);
  if (!isReadable) return undefined;
  const pinFile = dataDir === undefined ? (flags.pinFile ?? file.pinSource) : undefined;
  const pin = pinFile === undefined ? undefined : await readPin(round, pinFile);
  const secret = pinFile === undefined || pin === undefined ? undefined : { file: pinFile, pin };
  const known = file;
  return await asOwner(owner, () => lookFurther(round, path, known, owner, secret, flags.sign));
}

async function lookFurther(
  round: Round,
  path: string,
  file: MemberFile,
  owner: Owner,
  secret: { readonly file: string; readonly pin: string } | undefined,
  keyToTry: string | undefined,
): Promise<Member | undefined> {
  const { name = provisioner, loginFile, identityFile, dataDir } = file;
  let login: Login | undefined;
  await round.ask("SETTING_WRONG", `$EDITOR ${path}`, async () => {
    const cluster = await readCluster(file.cluster);
    const found = cluster.members.find((one) => one.name === name);
    if (found === undefined && name !== provisioner) {
      throw new HsmError("ERR_INVALID_CONFIG", `${file.cluster} has no member ${name}`);
    }
    const role = found?.role ?? "provisioner";
    login = { name, role, cluster, loginFile, tls: cluster.tlsOf(file) };
  });
  if (login === undefined) return undefined;
  if (dataDir !== undefined) await askNode(round, path);
  const isClient = login.role === "client" && identityFile !== undefined;
  if (isClient && secret !== undefined) {
    await lookAtPin(round, identityFile, secret.file, secret.pin);
  }
  if (!(await lookAtServers(round, login))) return undefined;
  if (isClient && keyToTry !== undefined) await trySigning(round, path, secret?.pin, keyToTry);
  return { path, owner, login };
}

async function lookAtDaemon(round: Round, path: string): Promise<void> {
  const file = await readConfig(DaemonFile, path, true).catch(() => undefined);
  const client = file && (await readConfig(MemberFile, file.client, true).catch(() => undefined));
  const owner = await ownerOf([client?.identityFile ?? path], "client");
  if (owner === undefined) return;
  await asOwner(owner, () => askDaemon(round, path, file?.socket ?? "/run/thsm/pkcs11d.sock"));
  await lookAtProcesses(round, "daemon", path);
}
