/** @module The configuration that `thsm status` takes on a workstation that is a ceremony host too. */
import { chmod, chown, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { layouts } from "../../src/deployment/layouts.js";
import { ownViewer } from "../../src/health/host-status.js";
import { needs, root } from "../support/needs.js";

const [service, admin, stranger] = [61_001, 61_002, 61_003];

needs(root).describe(
  "thsm status on a host that is both a client and the admin workstation",
  () => {
    const [start, usual] = [process.cwd(), structuredClone(layouts)];
    let dir = "";

    function viewerOf(uid: number): string | undefined {
      process.seteuid!(uid);
      try {
        return ownViewer();
      } finally {
        process.seteuid!(0);
      }
    }

    before(async () => {
      dir = await mkdtemp(join(tmpdir(), "thsm-viewer-"));
      await mkdir(join(dir, "cluster/workstation"), { recursive: true });
      await chmod(dir, 0o755);
      for (const name of ["cluster", "cluster/workstation"]) {
        await chown(join(dir, name), admin, admin);
        await chmod(join(dir, name), 0o711);
      }
      const files = {
        "client.toml": service,
        "cluster/plan.toml": admin,
        "cluster/workstation/operator.toml": admin,
        "cluster/workstation/login.nk": admin,
      };
      for (const [name, uid] of Object.entries(files)) {
        await writeFile(join(dir, name), "");
        await chown(join(dir, name), uid, uid);
      }
      for (const layout of Object.values(layouts)) Object.assign(layout, { dir });
      process.chdir(dir);
    });
    after(async () => {
      process.chdir(start);
      for (const [role, layout] of Object.entries(usual))
        Object.assign(layouts[role as keyof typeof layouts], layout);
      await rm(dir, { recursive: true });
    });

    it("uses the operator's login for the workstation's user", () => {
      expect(viewerOf(admin)).to.equal("cluster/workstation/operator.toml");
    });

    it("uses the client's login for all other users", () => {
      for (const uid of [0, service, stranger])
        expect(viewerOf(uid), `${uid}`).to.equal(join(dir, "client.toml"));
    });
  },
);
