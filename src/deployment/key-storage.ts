/** @module Sizes the streams of a new cluster, and THSM_KEY for the expected number of zones. */
import type { ClusterPlan } from "./cluster-plan.js";
import { defaultMaxBytes } from "./nats-config.js";
import type { CommonSettings } from "./server-settings.js";
import { HsmError } from "../base/errors.js";
import { bytesPerShare, limitsFor, reserve } from "../streams/layout/settings.js";

/** Holds two signings of a million delegations, with the most bytes that a signature takes. */
const logBytes = 16 * 2 ** 30;
const defaultZones = 30;
const plannedMonths = 144;
/** With `--zones`, a `--storage` that allows fewer rollovers is refused. */
const leastMonths = 60;
/** Two archiving auditors store one each day. The size is rounded up, which also covers renewed certificates. */
const receipts = { perMonth: 61, bytes: 2500, bytesPerNode: 300 } as const;
const mebibyte = 1 << 20;

/** Returns the settings, and a sentence on how long they last. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function sizeForZones(
  { zones, storage }: { readonly zones?: number; readonly storage?: number },
  nodes: number,
): Pick<ClusterPlan, "natsBytes" | "keyStorage"> & { readonly forecast: string } {
  const count = zones ?? defaultZones;
  // Each zone starts with two keys, and rolls one of them every month.
  const rollover = (count * nodes * bytesPerShare) / (1 - reserve);
  // The daemons refresh the other key every third month.
  const monthly =
    (4 * rollover) / 3 +
    (receipts.perMonth * (receipts.bytes + nodes * receipts.bytesPerNode)) / (1 - reserve);
  const needed = Math.ceil((2 * rollover + plannedMonths * monthly) / mebibyte) * mebibyte;
  const most = Math.floor((storage ?? Infinity) / 2 / mebibyte) * mebibyte;
  if (zones !== undefined && most < rollover * (2 + leastMonths)) {
    const text = `${zones} zones need ${needed / mebibyte} MiB for THSM_KEY: specify a --storage of at least twice that`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const usual = limitsFor(storage ?? defaultMaxBytes).keys;
  const bytes = Math.max(Math.min(needed, most), usual);
  const years = Math.max(0, bytes - 2 * rollover) / monthly / 12;
  const forecast = `THSM_KEY holds ${Math.floor(bytes / mebibyte)} MiB, which lasts ${count} zones with monthly rollovers about ${years.toFixed(1)} years. To enlarge it, run thsm agent set --key-storage.`;
  if (storage === undefined) return { natsBytes: logBytes + bytes, keyStorage: bytes, forecast };
  return { natsBytes: storage, ...(bytes > usual && { keyStorage: bytes }), forecast };
}

/** Halves the default size until the disk has room for the streams and their mirrors. Similar disks thus get the same size. */
export function fittedStorage(
  { storage, keyStorage = 0 }: CommonSettings,
  freeBytes: number,
): number | undefined {
  if (storage !== logBytes + keyStorage) return storage;
  let bytes = logBytes;
  while (bytes > defaultMaxBytes && 2 * (bytes + keyStorage) > freeBytes) bytes /= 2;
  return bytes + keyStorage;
}
