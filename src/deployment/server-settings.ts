/**
 * @module The settings that all NATS servers should share. Their home is servers.toml on the workstation. The bundle
 * takes them to a new server. An installed server changes only by `thsm agent set`, because the workstation is not
 * trusted, and a bundle may be outdated.
 */
import { retentionForm, whenFullModes, type WhenFull } from "../streams/layout/eviction.js";
import { IsIn, IsInt, IsOptional, Matches, Min } from "../base/validation/validators.js";
import { defaultRetention, retentionMsOf } from "./agent-config.js";
import { defaultMaxBytes } from "./nats-config.js";

export const serverSettingsFile = "servers.toml";

/** As in agent.toml. An absent value is unknown. */
export type CommonSettings = Readonly<ServerSettingsFile>;

export class ServerSettingsFile {
  @IsOptional() @IsIn(whenFullModes) readonly whenFull?: WhenFull | undefined;
  @IsOptional() @Matches(retentionForm) readonly retention?: string | undefined;
  @IsOptional() @IsInt() @Min(1 << 20) readonly storage?: number | undefined;
  /** 0 if nothing is set aside. */
  @IsOptional()
  @IsInt()
  @Min(0)
  readonly keyStorage?: number | undefined;
}

interface RunningServer extends CommonSettings {
  readonly server: string;
}

type Name = keyof CommonSettings;
const names: readonly Name[] = ["whenFull", "retention", "storage", "keyStorage"];

/** The known values, of which a later layer's prevail. */
export function commonSettings(...layers: readonly (CommonSettings | undefined)[]): CommonSettings {
  const entries = names.flatMap((name) => layers.map((layer) => [name, layer?.[name]] as const));
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/** For agent.toml, plan.toml and a bundle, which omit the defaults. */
export function withDefaults(...layers: readonly (CommonSettings | undefined)[]): CommonSettings {
  return commonSettings(
    { whenFull: "refuse", retention: defaultRetention, storage: defaultMaxBytes, keyStorage: 0 },
    ...layers,
  );
}

export function isComplete(settings: CommonSettings = {}): boolean {
  return names.every((name) => settings[name] !== undefined);
}

/** The values that most of the cluster's `count` servers have, so that no single one of three decides. */
export function agreedSettings(running: readonly CommonSettings[], count: number): CommonSettings {
  const agreed = (name: Name): CommonSettings | undefined =>
    running.find(
      (one) =>
        2 * running.filter((other) => meaning(other, name) === meaning(one, name)).length > count,
    );
  return commonSettings(Object.fromEntries(names.map((name) => [name, agreed(name)?.[name]])));
}

/** Heartbeats are unsigned, so they may strengthen the audit log's protection, but only a flag weakens it. */
export function stricter(saved: CommonSettings, running: CommonSettings): CommonSettings {
  const larger = (name: Name): CommonSettings =>
    Number(meaning(saved, name)) > Number(meaning(running, name)) ? saved : running;
  return {
    whenFull: running.whenFull === "evict" ? saved.whenFull : running.whenFull,
    retention: larger("retention").retention,
    storage: larger("storage").storage,
    keyStorage: larger("keyStorage").keyStorage,
  };
}

function meaning(settings: CommonSettings, name: Name): unknown {
  const { retention } = settings;
  return name === "retention" && retention ? retentionMsOf({ retention }) : settings[name];
}

/** As `thsm agent set` and `thsm cluster change` take them. */
export function settingFlags(settings: CommonSettings, only: readonly Name[] = names): string {
  return only
    .flatMap((name) => {
      const value = settings[name];
      if (!value) return [];
      const isRound = typeof value === "number" && value % 2 ** 20 === 0;
      const flag = name.replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`);
      return `--${flag} ${isRound ? `${value / 2 ** 20}MiB` : value}`;
    })
    .join(" ");
}

/** A sentence for each server that differs from `common`, which `source` has. */
export function differingServers(
  running: readonly RunningServer[],
  common: CommonSettings,
  source: string,
): string[] {
  return running.flatMap((own) => {
    const differing = names.filter(
      (name) =>
        own[name] !== undefined &&
        common[name] !== undefined &&
        meaning(own, name) !== meaning(common, name),
    );
    if (differing.length === 0) return [];
    const [has, wanted] = [own, common].map(
      (one) => settingFlags(one, differing) || "no --key-storage",
    );
    return `NATS server ${own.server} has ${has}, but ${source} has ${wanted}. Correct the server with thsm agent set, or the setting of new servers with thsm cluster change`;
  });
}
