/** @module Records which entries the streams had evicted when a reader came to them. Only a reader can know that. */
import { rotatedStreams, type RotatedStream } from "../../streams/layout/eviction.js";
import { IsIn, IsInt, Min } from "../../base/validation/validators.js";

/** The entries in this range that the source lacks were evicted. It has all later ones that the stream had. */
export class EvictedRange {
  @IsIn(rotatedStreams) readonly stream!: RotatedStream;
  @IsInt() @Min(1) readonly first!: number;
  @IsInt() @Min(1) readonly last!: number;
}

/** One gap, with at most one range per stream. A live stream still had `overtakenFrom` when the reader began. */
export type Eviction = readonly (EvictedRange & { readonly overtakenFrom?: number })[];

/** Leaves out the entries up to the end of an earlier copy. If that copy lacks one, eviction is not the reason. */
export function evictionsAfter(
  earlier: Readonly<Record<RotatedStream, { last: number }>> | undefined,
  evictions: readonly Eviction[] = [],
): Eviction[] {
  return evictions
    .map((ranges) =>
      ranges.flatMap((range) => {
        const first = Math.max(range.first, (earlier?.[range.stream].last ?? 0) + 1);
        return first <= range.last ? [Object.assign({}, range, { first })] : [];
      }),
    )
    .filter((ranges) => ranges.length > 0);
}

/** 0 if there is none. */
export function lastEvicted(stream: string, evictions: readonly Eviction[] = []): number {
  return Math.max(0, ...evictions.flat().map((one) => (one.stream === stream ? one.last : 0)));
}
