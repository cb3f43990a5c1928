/**
 * @module A node's report in the form of release 0.6.0. During a rolling upgrade, both releases must read each other's:
 * suspensions, restores and the restart of the next node all depend on which shares a node can use.
 */
import { validatedKnown } from "../../base/validation/validate.js";
import { Matches } from "../../base/validation/validators.js";
import { maxListedKeys, NodeReport, type NodeHealthReport } from "./beats.js";
import { capabilities } from "./capabilities.js";
import { IsList, MayBeAbsent } from "./fields.js";
import { mostFindings } from "./finding.js";

const code = "ERR_INVALID_MESSAGE";
const longestFault = 500;

/** The fields that differ from those of `NodeReport`. */
class PackedFields {
  /** `version hash` */
  @MayBeAbsent() @Matches(/^\d{1,9} [0-9a-f]{64}$/) readonly roster?: string;
  @IsList(/^[0-9a-f]{32}$/, 0, maxListedKeys, 32) readonly missing!: string[];
  /** In the order of `missing`. */
  @IsList(/^[a-z-]{1,40}$/, 0, maxListedKeys, 40) readonly causes!: string[];
  /** `code stops text` */
  @IsList(/^[a-z-]{1,40} [a-z]{1,16} \S/, 0, mostFindings, longestFault) readonly faults!: string[];
}

/** Clients of that release also wait for the capabilities before they make a key. */
export function toOlderMessages(report: NodeHealthReport): object[] {
  const { rosterVersion, rosterHash, isSealed, unusable, findings, ...same } = report;
  return [
    { skills: [...capabilities, isSealed === true ? "sealed-secret" : "plain-secret"] },
    {
      ...same,
      roster: rosterHash && `${rosterVersion} ${rosterHash}`,
      missing: unusable.map(({ key }) => key),
      causes: unusable.map(({ cause }) => cause),
      faults: findings.map((one) => `${one.code} ${one.stops} ${one.text}`.slice(0, longestFault)),
    },
  ];
}

/** The result lacks `isSealed`. @throws HsmError `ERR_INVALID_MESSAGE` */
export function fromOlderReport(plain: unknown): NodeReport {
  const { roster, missing, causes, faults } = validatedKnown(PackedFields, plain, code);
  const [version, rosterHash] = roster?.split(" ") ?? [];
  const findings = faults.map((line) => {
    const [kind = "", stops, ...words] = line.split(" ");
    const stream = kind.startsWith("stream-") ? /^\w+/.exec(words[0] ?? "")?.[0] : undefined;
    return { code: kind, stops, text: words.join(" "), stream };
  });
  const unusable = missing.map((key, i) => ({ key, cause: causes[i] }));
  const rosterVersion = version && Number(version);
  return validatedKnown(
    NodeReport,
    { ...Object(plain), rosterVersion, rosterHash, unusable, findings },
    code,
  );
}
