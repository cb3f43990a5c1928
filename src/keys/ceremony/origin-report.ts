/**
 * @module The planning host's report on where the ZSKs come from. It travels beside the statements, because nodes and approvers
 * refuse a statement with an unknown line. Nobody signs it, so it may add warnings, but never removes another.
 */
import { memberName } from "../../identity/names.js";
import { validated } from "../../base/validation/validate.js";
import { Equals, IsArray, IsBoolean, IsIn, Matches } from "../../base/validation/validators.js";

const kinds = ["dealt", "imported", "redealt", "restored", "rehearsed"] as const;
const states = ["active", "destroyed", "unknown"] as const;

class ReportedExposure {
  @IsIn(kinds) readonly kind!: (typeof kinds)[number];
  @Matches(memberName) readonly client!: string;
  @IsBoolean() readonly isCertain!: boolean;
  /** The planning host asserts that this client is not a name server. */
  @IsBoolean() readonly isTrusted!: boolean;
}

export class ReportedOrigin {
  /** The key's digest, as in a statement. It covers the zone, the flags and the algorithm. */
  @Matches(/^[0-9a-f]{64}$/) readonly digest!: string;
  @IsIn(states) readonly state!: (typeof states)[number];
  @IsBoolean() readonly isGenerated!: boolean;
  @IsArray() readonly exposures!: readonly ReportedExposure[];
}

export class OriginReport {
  @Equals(1) readonly version!: number;
  @Matches(memberName) readonly client!: string;
  @Matches(/^\d{4}-\d\d-\d\d$/) readonly date!: string;
  @IsArray() readonly keys!: readonly ReportedOrigin[];
}

/** No field is free text, so a report cannot write on an approver's screen. @throws SyntaxError, HsmError `ERR_INVALID_ARGUMENT` */
export function parseOriginReport(text: string): OriginReport {
  const code = "ERR_INVALID_ARGUMENT";
  const report = validated(OriginReport, JSON.parse(text), code);
  for (const key of report.keys)
    for (const exposure of validated(ReportedOrigin, key, code).exposures)
      validated(ReportedExposure, exposure, code);
  return report;
}
