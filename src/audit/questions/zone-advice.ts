/** @module What each finding of `thsm audit zone` means, and what to do about it. docs/reference/errors.md is generated from it. */
import type { Advice } from "../checks/advice.js";
import type { ZoneFinding } from "./zone.js";

export const zoneAdvice: Readonly<Record<ZoneFinding["code"], Advice>> = {
  ZONE_SIGNATURE_NOT_RECORDED: {
    meaning: "The zone has an RRSIG whose signature is not in the audit log.",
    advice:
      "Add the archive with `--archive`, or the exports of earlier rotations with `--with`. If it may date from a gap (`AUDIT_EVICTED`), sign the zone again and repeat the check. Check whether another signer made the signature, for example before the key was imported. Name an offline KSK or another provider's key with `--foreign-keys`. If a valid signature by one of the cluster's keys remains unexplained, treat the key as compromised.",
  },
  ZONE_SIGNATURE_WRONG: {
    meaning:
      "The zone has an RRSIG whose signature is recorded, but does not verify under the public key.",
    advice:
      "Sign the RRset again, because validators reject this signature. Run `thsm audit verify` to identify the client that recorded it.",
  },
};
