/**
 * @module Writes the output files that root has named, after the command has become a service's user for good. A child
 * process keeps root's rights for that. It learns the names when it starts, so the command cannot add any later.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { basename, dirname, resolve } from "node:path";
import { HsmError, reasonOf } from "../base/errors.js";
import { writeFileDurably } from "../identity/secret-file.js";
import {
  delegate,
  removePublicFile,
  setRootWriter,
  type PublicChange,
} from "../base/process/files.js";
import { statOf } from "../base/process/trust.js";

export const rootWriterFlag = "--root-writer";

/** Absolute paths. */
interface NamedOutputs {
  readonly files: readonly string[];
  /** The directory for a request to the custodians, or empty. */
  readonly exchange: string;
}

function isNamed({ files, exchange }: NamedOutputs, path: string): boolean {
  if (dirname(path) === exchange && /^\w+-\w+\.request$/.test(basename(path))) return true;
  // The replacement would destroy a device, or a link such as /dev/stdout.
  return files.includes(path) && statOf(path)?.isFile() !== false;
}

/** Call this as root. */
export function startRootWriter(named: NamedOutputs): void {
  const child = fork(process.argv[1] ?? "", [rootWriterFlag, named.exchange, ...named.files], {
    execArgv: [],
    serialization: "advanced",
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    // After Ctrl-C, the command still removes its request. The child exits when the channel closes.
    detached: true,
  });
  const ended = once(child, "disconnect").then(
    () => ["root's writing process has exited"],
    (error: unknown) => [reasonOf(error)],
  );
  child.unref();
  child.channel?.unref();
  const ask = async (change: PublicChange): Promise<void> => {
    child.channel?.ref();
    child.send(change, () => undefined);
    const [failure]: unknown[] = await Promise.race([once(child, "message"), ended]);
    child.channel?.unref();
    if (failure !== "")
      throw new HsmError("ERR_INVALID_ARGUMENT", `cannot write ${change.path}: ${String(failure)}`);
  };
  // An answer does not name its request, so they take turns.
  let last: Promise<unknown> = Promise.resolve();
  setRootWriter((change) => {
    const path = resolve(change.path);
    if (!isNamed(named, path)) return undefined;
    const done = last.then(() => ask({ ...change, path }));
    last = done.catch(() => undefined);
    return done;
  });
}

/** The child's part. It answers each change with the reason of its failure, or with an empty text. */
export function serveAsRootWriter(): void {
  const [exchange = "", ...files] = process.argv.slice(3);
  const apply = async ({ path, content, mode }: PublicChange): Promise<void> => {
    if (!isNamed({ files, exchange }, path))
      throw new HsmError("ERR_UNTRUSTED_FILE", "root has not named it");
    // Under /tmp, the command could otherwise create the directory as a link, just after the rule has found none.
    await delegate(path, (at) =>
      content === undefined
        ? removePublicFile(at)
        : writeFileDurably(at, content, mode === undefined ? undefined : 0o644),
    );
  };
  let last: Promise<unknown> = Promise.resolve();
  process.on("message", (change: PublicChange) => {
    last = last
      .then(() => apply(change))
      .then(() => "", reasonOf)
      .then((failure) => process.send?.(failure));
  });
}
