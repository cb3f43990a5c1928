/** @module The checks that talk to NATS, or decode a node's files. Their arguments and results are plain data, so that they can run in another process. */
import { statusWith, UnseenStatusError, type LocalStatusOptions } from "../cluster/status.js";
import type { Standing } from "../cluster/types.js";
import { asHsmError, describeError, isDenial, type HsmError } from "../../errors.js";
import { tryLogins } from "./logins.js";
import { listNodeShares } from "./node-shares.js";
import { publishOwnReport } from "./publish.js";
import type { listTokenKeys } from "./token-keys.js";
import { findZoneKeys } from "./zone-keys.js";

interface Signatures {
  readonly logins: typeof tryLogins;
  readonly nodeShares: typeof listNodeShares;
  readonly publish: typeof publishOwnReport;
  readonly tokenKeys: typeof listTokenKeys;
  readonly zoneKeys: typeof findZoneKeys;
  readonly status: (
    options: LocalStatusOptions & { readonly configFile: string },
  ) => ReturnType<typeof statusWith>;
}

export type JobName = keyof Signatures;
export type JobInput<N extends JobName> = Parameters<Signatures[N]>[0];
export type JobResult<N extends JobName> = Awaited<ReturnType<Signatures[N]>>;

export const jobs: { readonly [N in JobName]: (input: JobInput<N>) => Promise<JobResult<N>> } = {
  logins: tryLogins,
  nodeShares: listNodeShares,
  publish: publishOwnReport,
  // The other jobs start faster without the client.
  tokenKeys: async (input) => await (await import("./token-keys.js")).listTokenKeys(input),
  zoneKeys: findZoneKeys,
  status: (options) => statusWith(options.configFile, options),
};

export interface JobFailure extends Pick<HsmError, "code" | "message"> {
  readonly isDenial: boolean;
  /** Of an `UnseenStatusError`. */
  readonly standing: Standing | undefined;
}

export function failureOf(error: unknown): JobFailure {
  const { code, message } = asHsmError(error, "ERR_INTERNAL", describeError(error));
  const standing = error instanceof UnseenStatusError ? error.standing : undefined;
  return { code, message, isDenial: isDenial(error), standing };
}
