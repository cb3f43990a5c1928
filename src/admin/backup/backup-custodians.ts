/** @module What `thsm backup verify` adds for an intact backup that is not for the cluster's present custodians. */
import type { RecordedBackup } from "../../client/index.js";
import { oneLine } from "../../base/util/one-line.js";

interface Judged {
  readonly key?: string;
  readonly state: string;
  readonly text: string;
  readonly warning?: string;
}

/** The state stays `good`, because scripts read it. */
export function withCustodianVerdicts<Verdict extends Judged>(
  verdicts: readonly Verdict[],
  backups: readonly RecordedBackup[],
): Verdict[] {
  const warnings = new Map(
    backups.flatMap(({ keyId, custodianWarning: text }) => (text ? [[keyId, text]] : [])),
  );
  return verdicts.map((one) => {
    const added = one.state === "good" ? warnings.get(one.key ?? "") : undefined;
    if (added === undefined) return one;
    return Object.assign({}, one, {
      text: `${one.text}; BUT see the warning about its custodians`,
      warning: [oneLine(`warning: ${added}`), one.warning ?? []].flat().join("\n"),
    });
  });
}
