/** @module For `node --import`: makes `thsm join` look for each role in the directory that `$LAYOUTS` names, as JSON. */
import { layouts, type HostRole } from "../../src/deployment/layouts.js";

const dirs = JSON.parse(process.env["LAYOUTS"]!) as Partial<Record<HostRole, string>>;
for (const [role, layout] of Object.entries(layouts)) {
  const dir = dirs[role as HostRole] ?? dirs.node!;
  Object.assign(layout, { dir, state: `${dir}-state` });
}
