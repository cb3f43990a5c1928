/** @module Root's part of a name server's checks. It passes what each signer's user has found to the client's user, and back. */
import { readlink } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { codeOf, reasonOf } from "../../base/errors.js";
import { KnotSettings } from "../../knot/settings.js";
import { authorsOf, ownerOf, resolvePath } from "../../base/process/trust.js";
import { currentUser, userNamed, userOfGroup, type Owner } from "../../base/process/users.js";
import { runJob } from "../jobs/run-job.js";
import type { ConfigFile } from "./config-files.js";
import { findUsers } from "./config-users.js";
import type { DoctorRun } from "./doctor-run.js";
import { edit } from "./fix-commands.js";
import { publicly } from "./public-text.js";
import type { Client } from "./roles/client.js";
import { processesOf, readProc, type Running } from "./services/processes.js";
import { readOpenDnssec, type Application } from "./token/applications.js";
import { exportSettings, usualKnotConfig } from "./token/knot-settings.js";
import { checkApplication, type Surroundings } from "./token/login.js";
import { moduleConfigPath } from "./token/module-config.js";
import { testPin } from "./token/pin.js";
import { askBind } from "./zones/bind-zones.js";
import { checkKnot, readApexes } from "./zones/knot-zones.js";
import { listenersOf } from "./zones/listeners.js";
import { readLogFiles, readSignerLog } from "./zones/signer-log.js";
import { settingsFileOf } from "./zones/watched-zones.js";
import type { AskedSigner, Signer } from "./zones/zone-types.js";
import { checkZones, readWatch, type Watch } from "./zones/zones.js";

/** What the earlier checks have found of the token. */
export interface Token extends Pick<Surroundings, "moduleConfig" | "loaded" | "isClosed"> {
  readonly client?: (Client & { readonly user: Owner }) | undefined;
  readonly allowsSha1?: boolean | undefined;
  /** The configuration of the packaged Knot. */
  readonly installedKnot?: string | undefined;
}

/** A configuration, and the zones.toml that has named it, if one has. */
type Paths = readonly [string, ...string[]];

/** A program's logins to the token. */
interface Logins {
  readonly applications: readonly Application[];
  readonly user: Owner;
  readonly running?: Running | undefined;
}

interface Examined extends Logins {
  readonly signer: Signer;
}

/**
 * Returns the right PIN of `pinSource`, or without that file, of any application.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if `forgetZone` is not a watched zone
 */
export async function examineSigners(
  run: DoctorRun,
  files: readonly ConfigFile[],
  token: Token,
  { pinSource, forgetZone }: { readonly pinSource?: string; readonly forgetZone?: string },
): Promise<string | undefined> {
  const { client } = token;
  const failZones = (error: unknown): undefined => {
    if (forgetZone !== undefined && codeOf(error) === "ERR_INVALID_ARGUMENT") throw error;
    const text = publicly`could not check the zones, or remember them: ${reasonOf(error)}`;
    run.reportAs("zone-check-fails", "UNCHECKED", text, "thsm doctor --verbose    # as root");
  };
  const input = { client, forgotten: forgetZone };
  const watch =
    (await runJob(client?.user ?? currentUser(), readWatch, input, run).catch(failZones)) ??
    (await readWatch({ client: undefined }, run));

  const all: Examined[] = [];
  const asked: Signer[] = [];
  for (const [kind, examine] of [
    ["knot", examineKnot],
    ["bind", examineBind],
  ] as const) {
    const found = files.flatMap((one): Paths[] => (one.kind === kind ? [[one.path]] : []));
    const further = watch.settings[kind];
    if (client && further && found.every(([path]) => path !== further))
      found.push([further, settingsFileOf(client)]);
    for (const paths of found) {
      const one = await examine(run, paths, watch, token).catch(failZones);
      // The zones that a signer had must stay watched while it cannot be asked.
      asked.push(one?.signer ?? { source: paths[0], isComplete: false, zones: new Map() });
      if (one !== undefined) all.push(one);
    }
  }
  const logins: Logins[] = [...all];
  for (const { kind, path } of files) {
    const one =
      kind === "opendnssec" && (await run.check(path, () => examineOpenDnssec(run, path)));
    if (one) logins.push(one);
  }
  const pinFile = pinSource === undefined ? undefined : resolve(pinSource);
  if (
    pinFile !== undefined &&
    !logins.some((one) => one.applications.some(({ pin }) => pin === pinFile))
  )
    logins.push(guessReader(pinFile));

  let rightPin: string | undefined;
  for (const { applications, user, running } of logins) {
    for (const application of applications) {
      run.facts.hasApplication = true;
      const around = await describeSurroundings(token, running);
      const pin = await run.check(`the login of ${application.name}`, () =>
        runJob(user, checkApplication, { application, around }, run),
      );
      if (pinFile === undefined || application.pin === pinFile) rightPin = pin ?? rightPin;
    }
  }
  const watcher = client?.user ?? all[0]?.user;
  if (watcher !== undefined)
    await runJob(watcher, checkZones, { ...watch, asked }, run).catch(failZones);
  return rightPin;
}

export async function examineKnot(
  run: DoctorRun,
  paths: Paths,
  { saved, settings }: Pick<Watch, "saved" | "settings">,
  { allowsSha1, installedKnot }: Pick<Token, "allowsSha1" | "installedKnot">,
): Promise<Examined | undefined> {
  const [configFile] = paths;
  const processes = await processesOf("knotd", configFile, usualKnotConfig());
  const runningAs = (user: Owner | undefined): Running | undefined =>
    processes.find((one) => one.user.uid === user?.uid);
  const packaged = userNamed("knot");
  const isInstalled =
    configFile === installedKnot ||
    /^\/(etc|var\/lib)\/knot\//.test(configFile) ||
    runningAs(packaged) !== undefined;
  const [asker] = findUsers(run, paths, () => (isInstalled ? [packaged] : []));
  const exported = asker && (await runJob(asker, exportSettings, configFile, run));
  if (asker === undefined || exported === undefined) return undefined;
  // Only Knot itself, started by root, can change to the user that its configuration names.
  const [name = ""] = KnotSettings.exported(exported).get("server", "user")?.split(":") ?? [];
  const configured = (asker.uid === 0 && userNamed(name)) || asker;
  // Without that setting, it stays root.
  const other = runningAs(userNamed(name || "root"));
  const running =
    runningAs(configured) ?? (other && (await isGenuine(other, paths)) ? other : undefined);
  const user = running?.user ?? configured;
  const found = { configFile, exported, isRunning: running !== undefined, isInstalled, allowsSha1 };
  const { signer, applications } = await runJob(user, checkKnot, { found, saved, settings }, run);
  const signs = signer.zones
    .values()
    .some(({ isScheduled, keys }) => isScheduled && keys !== "elsewhere");
  if (isInstalled && running && signs) run.facts.units.set("knot.service", "UNIT");
  const read: Signer["read"] = () => runJob(user, readApexes, configFile, run);
  return {
    signer: { ...(await addProcess(run, signer, user, running)), read },
    applications,
    user,
    running,
  };
}

/** Whether a process is a Knot with root's configuration. A set-uid program can have its command line, but not its executable. */
async function isGenuine({ pid }: Running, paths: Paths): Promise<boolean> {
  const program = await readlink(`/proc/${pid}/exe`).catch(() => "");
  return /\/knotd( \(deleted\))?$/.test(program) && paths.flatMap(authorsOf).length === 0;
}

async function examineBind(
  run: DoctorRun,
  paths: Paths,
  { saved }: Watch,
  { client }: Token,
): Promise<Examined | undefined> {
  const [file] = paths;
  const packaged = userNamed("bind");
  const [user] = findUsers(run, paths, () => (dirname(file) === "/etc/bind" ? [packaged] : []));
  // A BIND that has none of our zones may be this host's resolver.
  const matters = saved.values().some((one) => one.isOurs && one.source === file);
  const signer =
    user &&
    (await runJob(user, askBind, { file, tokens: client?.cluster?.tokens ?? [], matters }, run));
  if (user === undefined || signer === undefined) return undefined;
  const processes = await processesOf("named", file, "/etc/bind/named.conf");
  const running = processes.find((one) => [0, user.uid, packaged?.uid].includes(one.user.uid));
  // Root's own file may name a log that BIND's user controls.
  const reader = user.uid === 0 ? (running?.user ?? user) : user;
  return {
    signer: await addProcess(run, signer, reader, running),
    applications: [],
    user,
    running,
  };
}

/** Only root can see a signer's sockets and its journal. */
async function addProcess(
  run: DoctorRun,
  signer: AskedSigner,
  user: Owner,
  running: Running | undefined,
): Promise<Signer> {
  if (running === undefined) return signer;
  const readLog: Signer["readLog"] = async (sinceMs) =>
    await readSignerLog(running, await runJob(user, readLogFiles, signer.logFiles, run), sinceMs);
  return { ...signer, listeners: await listenersOf(running), readLog };
}

async function examineOpenDnssec(run: DoctorRun, path: string): Promise<Logins | undefined> {
  const [reader] = findUsers(run, [path]);
  if (reader === undefined) return undefined;
  const { userName = "", applications } = await runJob(reader, readOpenDnssec, path, run);
  return { applications, user: (reader.uid === 0 && userNamed(userName)) || reader };
}

/** If a PIN file is group-readable, its application's user is that group's user. */
function guessReader(pin: string): Logins {
  const { found } = resolvePath(pin);
  const byGroup = found?.gid && (found.mode & 0o040) !== 0 ? userOfGroup(found.gid) : undefined;
  const application = { name: `the application that reads ${pin}`, change: edit(pin), pin };
  return { applications: [application], user: byGroup ?? ownerOf([pin]) ?? currentUser() };
}

async function describeSurroundings(
  { client, loaded, isClosed, ...token }: Token,
  running: Running | undefined,
): Promise<Surroundings> {
  const environment = running && (await readProc(running.pid, "environ"));
  const [, own] = /(?:^|\0)THSM_PKCS11_CONF=([^\0]+)/.exec(environment ?? "") ?? [];
  const moduleConfig = own ?? token.moduleConfig;
  // A user who can modify the pkcs11.conf that the application really uses can get its PIN anyway.
  const choosers =
    own !== undefined || moduleConfig === moduleConfigPath() ? authorsOf(moduleConfig) : [];
  // A user does not become the daemon's by writing a client.toml.
  const daemonUser =
    client && authorsOf(client.path).length === 0 ? client.user : userNamed("thsm");
  return {
    moduleConfig,
    receivers: [...choosers, daemonUser?.uid ?? 0],
    loaded,
    isClosed,
    isClientFaulty: client?.isGood === false,
    unlocks:
      client?.cluster &&
      ((text) => runJob(client.user, testPin, { identityFile: client.identityFile, text })),
    tokens: client?.cluster?.ownTokens,
  };
}
