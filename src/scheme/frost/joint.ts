/** @module Joint dealings of Ed25519 keys. */
import { EllipticJoint } from "../elliptic/joint.js";
import type { JointScheme } from "../joint.js";
import { leadsNothing } from "../joint-plan.js";
import { edwardsGroup } from "./arithmetic.js";
import { magic, frostParty } from "./party.js";

export const frostJoint: JointScheme = new EllipticJoint({
  scheme: frostParty,
  group: edwardsGroup,
  magic,
  subsetKeys: {
    ...leadsNothing,
    recorded: () => [],
    isPiece: (_plan, _leader, _party, _commitments, piece) => piece.length === 0,
    received: () => [],
  },
});
