/** @module What `systemctl show` tells of a unit. */

export const properties = [
  "Id",
  "InvocationID",
  "MainPID",
  "ExecMainStatus",
  "ExecStart",
  "User",
  "Group",
  "MemoryDenyWriteExecute",
  "NextElapseUSecRealtime",
  "DropInPaths",
  "FragmentPath",
  "LoadState",
  "ActiveState",
  "UnitFileState",
  "Result",
  "Unit",
  "ExecMainExitTimestampMonotonic",
  "ActiveEnterTimestampMonotonic",
] as const;

export type Unit = Readonly<Partial<Record<(typeof properties)[number], string>>>;
