/**
 * @module A bundle: the one file from which every host installs its configuration. It has no secrets. The workstation
 * that writes it is not trusted, so it has only validated values, and no paths or configuration text.
 */
import { hash, X509Certificate } from "node:crypto";
import { HsmError, unlessRefused, wrapError } from "../base/errors.js";
import { Cluster, ClusterFile } from "../identity/cluster.js";
import { userNKey } from "../identity/names.js";
import type { Roster } from "../identity/roster.js";
import { codeOfHash, StartingSettings } from "../identity/roster-change.js";
import { MetricsAddress } from "../base/metrics/endpoint.js";
import { parseJson, validated } from "../base/validation/validate.js";
import {
  ArrayMinSize,
  Equals,
  IsArray,
  IsBoolean,
  IsIn,
  IsInt,
  IsObject,
  IsOptional,
  IsString,
  Matches,
} from "../base/validation/validators.js";
import { checkedPart, type PublicPart } from "./public-part.js";
import { retentionForm } from "../streams/layout/eviction.js";

/** In the workstation's cluster directory, and in each host's configuration directory. */
export const bundleName = "cluster.bundle";
const code = "ERR_INVALID_ARGUMENT";

class ServerSettings {
  @IsInt() readonly port!: number;
  @IsOptional() @Matches(/^[A-Za-z0-9:.-]{1,253}$/) readonly listen?: string | undefined;
  @IsOptional() @IsInt() readonly monitorPort?: number | undefined;
  @IsBoolean() readonly syncAlways!: boolean;
  @IsOptional() @IsInt() readonly storage?: number | undefined;
  @IsOptional() @IsInt() readonly keyStorage?: number | undefined;
  /** Absent for `refuse`. */
  @IsOptional() @IsIn(["evict"]) readonly whenFull?: "evict" | undefined;
  /** Absent for the default. */
  @IsOptional() @Matches(retentionForm) readonly retention?: string | undefined;
  /** As in the plan. */
  @IsOptional() @Equals(true) readonly isGrowing?: true | undefined;
  @Matches(userNKey) readonly provisioner!: string;
}

export class BundleFile {
  @Equals(1) readonly version: number = 1;
  @Equals("thsm-bundle") readonly type: string = "thsm-bundle";
  /** The cluster has no streams yet. */
  @IsBoolean() readonly isNew!: boolean;
  /** cluster.toml with all rosters, but without `tlsCa` and `[keys]`. */
  @IsObject() readonly cluster!: ClusterFile;
  /** A successor of the newest roster that awaits its approvals. */
  @IsOptional() @IsString() readonly proposal?: string | undefined;
  @IsObject() readonly settings!: StartingSettings;
  @MetricsAddress() readonly metrics?: string | undefined;
  @IsObject() readonly nats!: ServerSettings;
  /** The servers, and the members' certificate requests for another workstation. Only the roster says who is a member. */
  @IsArray() @ArrayMinSize(1) readonly parts!: readonly PublicPart[];
  /** The CA of the members, and that of the routes if there are several servers. Empty without TLS. */
  @IsArray() @IsString({ each: true }) readonly authorities!: readonly string[];
  /** By `name usage`. */
  @IsObject() readonly certificates!: Readonly<Record<string, string>>;
}

export interface Bundle {
  readonly file: BundleFile;
  /** Its rosters have their approvals, except those by hand. Nothing has shown yet that roster 1 is the right one. */
  readonly cluster: Cluster;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export function parseBundle(text: string, source: string): Bundle {
  try {
    const file = validated(BundleFile, parseJson(Buffer.from(unpasted(text))), code);
    const { keys } = validated(StartingSettings, file.settings, code);
    validated(ServerSettings, file.nats, code);
    for (const part of file.parts) checkedPart(part);
    for (const pem of [...file.authorities, ...Object.values(file.certificates)]) {
      // Text after the first certificate could be a second CA, which no fingerprint would show.
      if (new X509Certificate(pem).toString() !== pem)
        throw new HsmError(code, "a certificate is malformed");
    }
    const members = validated(ClusterFile, file.cluster, code);
    if (members.roster === undefined || members.tlsCa !== undefined || members.keys !== undefined) {
      throw new HsmError(code, "its cluster has no roster, or has local settings");
    }
    return { file, cluster: new Cluster(Object.assign(members, { keys }), "/") };
  } catch (cause) {
    throw wrapError(code, `${source} is not a complete bundle from thsm cluster`, cause);
  }
}

/** Undoes the wrapping and quoting of mail and chat. No string in a bundle has a line break or a no-break space. */
function unpasted(text: string): string {
  const joined = text.replaceAll("\u00a0", " ").replaceAll(/^(?:> ?)+|[\r\n]/gm, "");
  return joined.slice(joined.indexOf("{"), joined.lastIndexOf("}") + 1);
}

export function formatBundle(file: BundleFile): string {
  return `${JSON.stringify(file, undefined, 1)}\n`;
}

export function serversIn({ parts }: Pick<BundleFile, "parts">): PublicPart[] {
  return parts.filter(({ role }) => role === "server");
}

/** Administrators compare this code with each other. */
export function bundleCode(bundle: Bundle): string {
  return codeOfHash(boundProposal(bundle)?.hash ?? bundleHash(bundle));
}

/** The roster with new custodians that the bundle proposes, if its hash covers this bundle. */
export function boundProposal(bundle: Bundle): Roster | undefined {
  const { proposal } = bundle.file;
  if (proposal === undefined) return undefined;
  const next = unlessRefused(() => bundle.cluster.roster?.preview(proposal));
  return next?.change?.bundle === bundleHash(bundle) ? next : undefined;
}

/** It covers all that a host takes on trust, and survives new certificates. */
export function bundleHash({ file, cluster }: Bundle): string {
  const { settings, metrics, nats, authorities } = file;
  const meaning = [
    cluster.roster?.hash,
    cluster.servers,
    settings,
    metrics,
    nats,
    serversIn(file),
    authorities,
  ];
  return hash("sha256", `thsm/v1 bundle\0${JSON.stringify(meaning, inOrder)}`);
}

/** The order in which release 0.3.0 wrote the fields. It wrote `custodians` and `custodianThreshold` in either order. */
const fieldOrder =
  `destroyDelayDays keys threshold custodians port listen monitorPort syncAlways storage keyStorage whenFull retention isGrowing provisioner
version role name key identity login archiver hosts tlsRequest routeRequest`.split(/\s/);

/** Tools that store or format JSON may reorder its fields. */
function inOrder(_: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => rank(a) - rank(b)));
}

function rank(name: string): number {
  return fieldOrder.indexOf(name === "custodianThreshold" ? "custodians" : name);
}
