/**
 * @module The checkpoints that a node has signed. They are on disk before they are published, so the node never
 * contradicts its last checkpoint, even after a crash or when it is shown an altered stream.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { reasonOf } from "../../base/errors.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import { IsCount, MayBeAbsent } from "../../streams/wire/fields.js";
import { parseJson, validated } from "../../base/validation/validate.js";
import { Equals, IsArray, IsString, Matches, MaxLength } from "../../base/validation/validators.js";

/** A tree that was signed. */
export interface SignedHead {
  readonly size: number;
  /** Lower-case hex. */
  readonly root: string;
}

export interface CheckpointState {
  /** As at the last checkpoint. */
  readonly tree: RequestTree;
  /** The last checkpoints, oldest first. */
  readonly signed: readonly SignedHead[];
  /** Why this node has stopped signing checkpoints, or "" if it has not. */
  readonly conflict: string;
  readonly damage?: string;
}

class StateFile {
  @Equals(1) readonly version: number = 1;
  @IsCount() readonly size!: number;
  @MayBeAbsent() @IsCount() readonly skipped?: number | undefined;
  @IsArray() @Matches(/^[0-9a-f]{64}$/, { each: true }) readonly subtrees!: string[];
  /** Each element is "SIZE ROOT". */
  @IsArray() @Matches(/^\d{1,16} [0-9a-f]{64}$/, { each: true }) readonly signed!: string[];
  @IsString() @MaxLength(1000) readonly conflict!: string;
}

/** The paths of the checkpoint state and of the request hashes. */
export function checkpointFiles(dataDir: string): { state: string; requests: string } {
  return { state: join(dataDir, "checkpoints.json"), requests: join(dataDir, "requests") };
}

/** Discards the checkpoint state. The node signs no checkpoints until it has received every request again. */
export async function forgetCheckpoints(dataDir: string): Promise<void> {
  for (const path of Object.values(checkpointFiles(dataDir))) await rm(path, { force: true });
}

/** A damaged file counts as absent, because the tree can be rebuilt from the request hashes. */
export async function readCheckpointState(path: string): Promise<CheckpointState> {
  const bytes = await readIfPresent(path);
  const empty = { tree: new RequestTree(), signed: [], conflict: "" };
  if (bytes === undefined) return empty;
  try {
    const file = validated(StateFile, parseJson(bytes), "ERR_JOURNAL");
    const subtrees = file.subtrees.map((one) => Buffer.from(one, "hex"));
    const tree = new RequestTree(file.skipped, { size: file.size, subtrees });
    const signed = file.signed.map((line) => {
      const [size = "", root = ""] = line.split(" ");
      return { size: Number(size), root };
    });
    const last = signed.at(-1);
    const isWhole = last === undefined || (last.size === tree.size && last.root === hexOf(tree));
    if (!isWhole) throw new Error("the Merkle tree does not match the last signed checkpoint");
    return { tree, signed, conflict: file.conflict };
  } catch (cause) {
    return { ...empty, damage: `${path} was damaged (${reasonOf(cause)})` };
  }
}

export async function writeCheckpointState(path: string, state: CheckpointState): Promise<void> {
  const { tree, signed, conflict } = state;
  const file: StateFile = {
    version: 1,
    size: tree.size,
    skipped: tree.skipped || undefined,
    subtrees: tree.subtrees.map((one) => Buffer.from(one).toString("hex")),
    signed: signed.map(({ size, root }) => `${size} ${root}`),
    conflict,
  };
  await writeFileDurably(path, `${JSON.stringify(file)}\n`, 0o600);
}

export function hexOf(tree: RequestTree): string {
  return tree.root().toString("hex");
}
