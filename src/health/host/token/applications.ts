/** @module How the DNS software on this machine is configured to log in: its module, token and PIN. */
import { existsSync } from "node:fs";
import { basename } from "node:path";
import { unescape } from "node:querystring";
import { readText } from "../../../identity/settings-file.js";
import { configFlag } from "../../../knot/control.js";
import { KnotSettings } from "../../../knot/settings.js";
import type { DoctorRun } from "../doctor-run.js";
import { edit, restartUnits, runAs, shellQuote, type Restart } from "../fix-commands.js";
import { publicly } from "../public-text.js";
import type { Pin } from "./pin.js";

export interface Application {
  readonly name: string;
  /** The command that changes these settings. */
  readonly change: string;
  readonly restart?: Restart;
  readonly module?: string;
  /** If undefined, the first token in pkcs11.conf is used. */
  readonly token?: string | undefined;
  /** The path of a PIN file, or the PIN itself. */
  readonly pin: string | Pin | undefined;
}

/** What root has found out about a Knot. */
export interface FoundKnot {
  /** A file, or the directory of a configuration database. */
  readonly configFile: string;
  /** The result of `exportSettings`. */
  readonly exported: string;
  readonly isRunning: boolean;
  /** The packages' service uses this configuration. */
  readonly isInstalled: boolean;
  /** The daemon's setting. */
  readonly allowsSha1?: boolean | undefined;
}

export interface Knot extends FoundKnot {
  readonly change: string;
  readonly restart: Restart;
  /** The command that reaches it. */
  readonly knotc: string;
  readonly settings: KnotSettings;
  /** The keystores with our module, by id. The value is undefined if the keystore's `config` is malformed. */
  readonly keystores: ReadonlyMap<string, Application | undefined>;
}

const supported = ["rsasha256", "rsasha512", "ecdsap256sha256", "ecdsap384sha384", "ed25519"];

/** Only the start of the file's name counts, because "softhsm" also contains "thsm". */
function isOurModule(module: string): boolean {
  return /^(lib)?thsm/.test(basename(module));
}

/** Knot's only PKCS#11 keystore is also checked if it uses p11-kit, or if its module may be mistyped. */
function isOurKeystore(config: string, isOnly: boolean): boolean {
  const [, module] = /^pkcs11:\S* (\S.*)$/.exec(config) ?? [];
  if (module === undefined)
    return config.includes("libthsm") || (isOnly && !/softhsm/i.test(config));
  const isAbsent = module.startsWith("/") && !existsSync(module) && !/softhsm/i.test(module);
  return isOurModule(module) || (isOnly && (isAbsent || module.includes("p11-kit")));
}

/** Checks Knot's keystores and their policies. */
export function readKnot(run: DoctorRun, found: FoundKnot): Knot {
  const { configFile, isInstalled, allowsSha1 } = found;
  run.recordCheck(`the keystores and policies in ${configFile}`);
  const settings = KnotSettings.exported(found.exported);
  const knotc = `${runAs()}knotc ${configFlag(configFile)} ${shellQuote(configFile)}`;
  const restart = restartUnits(["knot.service"], `${knotc} conf-check`);
  const change =
    configFlag(configFile) === "-c"
      ? `${edit(configFile)}    # after the last correction: ${restart.command}`
      : `${knotc} conf-begin    # then conf-set, and conf-commit`;
  const report = (problem: string): void =>
    run.report("SETTING_WRONG", `${configFile}: ${problem}`, change);
  const stores = [...settings.section("keystore")].filter(
    ([, one]) => one.get("backend") === "pkcs11",
  );
  const keystores = new Map<string, Application | undefined>();
  for (const [id, store] of stores) {
    const config = store.get("config") ?? "";
    if (!isOurKeystore(config, stores.length === 1)) continue;
    const policies = [...settings.section("policy").values()].filter((one) =>
      one.get("keystore")?.split("\n").includes(id),
    );
    if (policies.length === 0)
      run.reportRisk(
        "SETTING_WRONG",
        publicly`${configFile}: no policy has keystore: ${id}, so Knot keeps its private keys on disk`,
        change,
      );
    for (const policy of policies) {
      // Knot 3.6 deletes a zone's keys before it restores them, and a zone backup has no keys of a token.
      if (policy.get("trash-delay") === "0") {
        const problem = publicly`${configFile}: policy ${policy.get("id")} has trash-delay: 0, so knotc zone-restore destroys the keys in use: remove that setting`;
        run.reportRisk("SETTING_WRONG", problem, change);
      }
      const algorithm = policy.get("algorithm");
      if (algorithm === undefined || supported.includes(algorithm)) continue;
      const start = `policy ${policy.get("id")} has algorithm: ${algorithm}`;
      if (!algorithm.startsWith("rsasha1"))
        report(`${start}, but the token supports only ${supported.join(", ")}`);
      else if (allowsSha1 === false)
        report(
          `${start}, so the next key that Knot generates cannot sign: choose another, or set allowSha1 = true in pkcs11d.toml`,
        );
    }
    const [, uri = "", module] = /^pkcs11:(\S*) (\S.*)$/.exec(config) ?? [];
    const attribute = (name: string): string | undefined => {
      const field = uri.split(/[;?&]/).find((one) => one.startsWith(`${name}=`));
      return field && unescape(field.slice(name.length + 1));
    };
    const text = attribute("pin-value");
    const pin = text === undefined ? attribute("pin-source") : { text, source: configFile };
    if (pin === undefined)
      report(`the config of keystore ${id} must be "pkcs11:token=NAME;pin-source=FILE MODULE"`);
    keystores.set(
      id,
      module === undefined
        ? undefined
        : { name: "Knot", change, restart, module, token: attribute("token"), pin },
    );
  }
  // The packages' Knot may have nothing to do with the token.
  if (keystores.size === 0 && (stores.length > 0 || !isInstalled))
    run.note(`did not try Knot's login: ${configFile} has no keystore with libthsm-pkcs11.so`);
  return { ...found, change, restart, knotc, settings, keystores };
}

/** OpenDNSSEC's user, and one application for each of its repositories that uses our module. */
export async function readOpenDnssec(
  source: string,
): Promise<{ userName: string | undefined; applications: Application[] }> {
  const xml = (await readText(source)).replaceAll(/<!--[^]*?(-->|$)/g, "");
  const applications = xml.split("<Repository ").flatMap((repository) => {
    const [module, token, text] = ["Module", "TokenLabel", "PIN"].map((name) =>
      readElement(repository, name),
    );
    if (module === undefined || !isOurModule(module)) return [];
    const pin = text === undefined ? undefined : { text, source };
    return { name: "OpenDNSSEC", change: edit(source), module, token, pin };
  });
  return { userName: readElement(xml, "User"), applications };
}

function readElement(xml: string, name: string): string | undefined {
  const [, text] = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml) ?? [];
  return text?.replaceAll("&lt;", "<").replaceAll("&gt;", ">").replaceAll("&amp;", "&");
}
