/**
 * @module Generates the keys of a whole cluster on one machine, for `thsm dev`. In production,
 * each participant generates its own with `thsm enroll`.
 */
import { join } from "node:path";
import type { PinProtection } from "../identity/identity-file.js";
import { newPin, newRecoveryCode } from "../identity/recovery-code.js";
import type { ClusterPlan } from "./cluster-plan.js";
import { createMember, type MemberPlan } from "./member-files.js";
import type { PublicPart } from "./public-part.js";

export interface WholeClusterPlan extends Omit<ClusterPlan, "tokens"> {
  /** How many nodes, named n1, n2, … */
  readonly parties: number;
  readonly token: string;
  /** One host, or one for each server of a NATS cluster. */
  readonly hosts: readonly string[];
}

const clientName = "c1";

interface AllMembers {
  readonly plan: ClusterPlan;
  readonly parts: readonly PublicPart[];
  /** The only copy of the client's PIN and recovery passphrase. */
  readonly protection: Required<PinProtection>;
}

export async function createAllMembers({
  parties,
  hosts,
  token,
  ...plan
}: WholeClusterPlan): Promise<AllMembers> {
  const protection = { pin: newPin(), recoveryCode: newRecoveryCode() };
  const wanted: Pick<MemberPlan, "role" | "name" | "hosts" | "protection">[] = [
    ...Array.from({ length: parties }, (_, i) => ({ role: "node" as const, name: `n${i + 1}` })),
    { role: "client", name: clientName, protection },
    { role: "operator", name: "op" },
    { role: "auditor", name: "auditor" },
    ...hosts.map((host, i) => {
      const name = hosts.length === 1 ? "nats" : `nats-${i + 1}`;
      return { role: "server" as const, name, hosts: [host] };
    }),
  ];
  const parts = await Promise.all(
    wanted.map((one) =>
      createMember({ ...one, tls: plan.tls, dir: join(plan.dir, plan.folderOf(one)) }),
    ),
  );
  return { plan: { ...plan, tokens: [{ name: token, clients: [clientName] }] }, parts, protection };
}
