/**
 * @module `thsm cluster rebuild` and `thsm cluster bundle`. The roster decides who is a member. It lacks the servers
 * and the certificate requests, so these come from the hosts' public files and bundles. `thsm join` checks each host's own.
 */
import { resolve } from "node:path";
import { bundleName, parseBundle, serversIn, type BundleFile } from "../../deployment/bundle.js";
import { describeTerms, historyLines } from "../../deployment/bundle-text.js";
import { ofRole, productionPlan, type ClusterPlan } from "../../deployment/cluster-plan.js";
import { serversOf } from "../../deployment/nats-files.js";
import { fillDirectory } from "../../deployment/new-directory.js";
import { readParts, type PublicPart } from "../../deployment/public-part.js";
import {
  addedMember,
  isPartOf,
  operatorNames,
  requireAuthorities,
  withOwnMembers,
} from "../../deployment/workstation.js";
import { readCluster, type Cluster, type Member } from "../../identity/cluster.js";
import type { Roster } from "../../identity/roster.js";
import { proposalFor } from "../../identity/roster-change.js";
import { readText } from "../../identity/settings-file.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";
import { oneLine } from "../../base/util/one-line.js";
import { refuse } from "../refuse.js";
import { joinEverywhere, synced, writeBundle, type RosterResult } from "./change.js";
import { newestOf } from "./proposal.js";

interface Sources {
  readonly bundles: readonly BundleFile[];
  /** From lines and public files. */
  readonly parts: readonly PublicPart[];
}

/**
 * Also takes members' certificate requests from `files`. A bundle replaces only the request of the member `owner`.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`
 */
export async function refreshBundle(
  dir: string,
  files: readonly string[],
  owner?: string,
): Promise<RosterResult> {
  const workstation = await synced(dir);
  const { plan, parts: held, rosters } = workstation;
  requireAuthorities(plan, held);
  const sources = await readSources(files, rosters);
  if (ofRole(sources.parts, "server").length > 0)
    refuse("to replace a NATS server, use thsm cluster change");
  const { members } = newestOf(rosters);
  const offered = partsOf(members, sources);
  if (owner !== undefined && offered.every(({ name }) => name !== owner))
    refuse(`--for: these files have no certificate request of a member ${owner}`);
  const found = partsOf(
    members,
    sources,
    held.filter(({ name }) => name !== owner),
  );
  for (const { name, tlsRequest } of offered) {
    if (found.some((one) => one.name === name && one.tlsRequest !== tlsRequest))
      printWarning(
        `kept another certificate request of ${name}. If the bundle comes from that member, specify --for ${name}`,
      );
  }
  const parts = [...new Map([...held, ...found].map((part) => [part.name, part])).values()];
  return await writeBundle({ ...workstation, parts }, []);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`; in both cases no files are left behind */
export async function rebuildWorkstation(
  out: string,
  clusterFile: string,
  files: readonly string[],
): Promise<RosterResult> {
  const dir = resolve(out);
  const cluster = await readCluster(clusterFile);
  const { rosters, members } = cluster;
  const newest = newestOf(rosters);
  const sources = await readSources(files, rosters);
  const former = members.filter(
    ({ role, name }) => role === "operator" && operatorNames.test(name),
  );
  const staying = members.filter((one) => !former.includes(one));
  const hosts = [...serversFrom(sources), ...partsOf(staying, sources)];
  const given = planFrom(dir, cluster, sources);
  const result = await fillDirectory(dir, async () => {
    const { plan, parts } = await withOwnMembers(given, hosts, members);
    const next = newest.preview(
      proposalFor(newest, {
        byHand: true,
        add: parts.filter(({ name }) => name === plan.operator).flatMap(addedMember),
        retire: former.flatMap(({ name, retired }) => (retired ? [] : name)),
      }),
    );
    return await writeBundle({ plan, parts, rosters: [...rosters, next] }, [
      `${joinEverywhere}. Signing stops meanwhile`,
    ]);
  });
  const bundle = parseBundle(await readText(result.bundle), result.bundle);
  const lines = [...historyLines(bundle.cluster.rosters), ...describeTerms(bundle)];
  printMessage(
    ["Check these lines, which come from the files that you gave:", ...lines.map(oneLine)].join(
      "\n  ",
    ),
  );
  return result;
}

async function readSources(files: readonly string[], rosters: readonly Roster[]): Promise<Sources> {
  const bundles: BundleFile[] = [];
  const parts: PublicPart[] = [];
  for (const source of files) {
    // A line is no file, and `readParts` explains a file that cannot be read.
    const text = await readText(source).catch(() => "");
    if (text.includes('"thsm-bundle"')) {
      const { file, cluster } = parseBundle(text, source);
      if (cluster.rosters[0]?.hash !== rosters[0]?.hash)
        refuse(`${source} belongs to another cluster: its roster 1 differs`);
      bundles.push(file);
      continue;
    }
    for (const part of await readParts([source])) {
      if (part.role !== "server" && !newestOf(rosters).members.some((one) => isPartOf(part, one)))
        refuse(
          `the roster has no ${part.role} ${part.name} with these keys. Use a newer roster, or add the member with thsm cluster change`,
        );
      parts.push(part);
    }
  }
  return { bundles, parts };
}

/** A bundle only fills gaps, so that one host's copy cannot replace the requests of the others. */
function partsOf(
  members: readonly Member[],
  { bundles, parts }: Sources,
  held: readonly PublicPart[] = [],
): PublicPart[] {
  const known = [...parts, ...held, ...bundles.flatMap((one) => one.parts)];
  // Of the retired members, only a node can return.
  return members
    .filter(({ role, retired }) => role === "node" || !retired)
    .flatMap((one) => known.find((part) => isPartOf(part, one)) ?? []);
}

/** The servers of the first bundle. A server's own public file replaces its entry there. */
function serversFrom({ bundles: [bundle], parts }: Sources): PublicPart[] {
  const own = ofRole(parts, "server");
  if (bundle === undefined) {
    if (own.length > 0) return [...own];
    refuse(`specify a host's ${bundleName}, or the public files of all NATS servers`);
  }
  const listed = serversIn(bundle);
  const other = own.find(({ name }) => listed.every((one) => one.name !== name));
  if (other !== undefined) refuse(`the bundle has no NATS server named ${other.name}`);
  return listed.map((one) => own.find(({ name }) => name === one.name) ?? one);
}

/** Without a bundle, the defaults apply. Installed hosts keep their own settings in either case. */
function planFrom(
  dir: string,
  cluster: Cluster,
  { bundles: [bundle], parts }: Sources,
): ClusterPlan {
  const { name, servers, tlsCa, rosters } = cluster;
  const keys = cluster.hasKeysSection ? cluster.keys : undefined;
  const settings =
    bundle?.settings ?? rosters.findLast(({ change }) => change?.settings)?.change?.settings;
  const { port, listen, storage, syncAlways = true, keyStorage, whenFull } = bundle?.nats ?? {};
  const { monitorPort, ...defaults } = productionPlan({
    port: port ?? Number(new URL(servers[0] ?? "").port || 4222),
    listen,
    storage,
    syncAlways,
    metrics: bundle?.metrics,
    threshold: keys?.threshold ?? settings?.threshold,
    destroyDelay: settings?.destroyDelayDays,
  });
  const monitoring = bundle === undefined ? monitorPort : bundle.nats.monitorPort;
  const plan: ClusterPlan = {
    ...defaults,
    dir,
    name,
    tokens: [],
    tls: tlsCa !== undefined,
    ...(keys && {
      keys: {
        custodianThreshold: keys.custodianThreshold,
        custodians: keys.custodians,
        ...(keys.roundTags && { roundTags: true }),
      },
    }),
    ...(monitoring && { monitorPort: monitoring }),
    ...(whenFull && { whenFull }),
    ...(keyStorage && { keyStorage }),
    ...(bundle?.nats.retention && { serverSettings: { retention: bundle.nats.retention } }),
  };
  // Addresses that the plan does not list follow a replaced server.
  const isDerived = servers.join() === serversOf(plan, bundle?.parts ?? parts).join();
  return isDerived ? plan : { ...plan, servers };
}
