/** @module Joint dealings of Ed25519 keys. */
import { HsmError } from "../../errors.js";
import type { EllipticGroup } from "../elliptic/group.js";
import { EllipticJoint } from "../elliptic/joint.js";
import type { JointScheme } from "../joint.js";
import { leadsNothing } from "../joint-plan.js";
import { modulo } from "../math/bytes.js";
import { scalarOf } from "./attempt.js";
import { basePoint, groupOrder } from "./edwards.js";
import { availablePoints, edwardsScalars, edwardsSecrets } from "./arithmetic.js";
import { magic, frostParty } from "./party.js";

/** y = 1 */
const neutral = scalarOf(1n);

export const edwardsGroup: EllipticGroup = {
  ...edwardsScalars,
  name: "ed25519",
  base: basePoint,
  isPoint: (bytes) => availablePoints().isGenerator(bytes),
  sum(terms) {
    const points = availablePoints();
    let total = neutral;
    for (const [factor, point] of terms) {
      const reduced = modulo(factor, groupOrder);
      if (point === undefined || reduced === 0n) continue;
      const multiple = reduced === 1n ? point : points.multiply(scalarOf(reduced), point);
      if (multiple === undefined) throw new HsmError("ERR_INVALID_MESSAGE", "invalid point");
      total = points.add(total, multiple);
    }
    return Buffer.compare(total, neutral) === 0 ? undefined : total;
  },
  secrets: edwardsSecrets,
};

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
