/** @module THSM_KEY: the events by which a roster is proposed, approved and put in force. */
import { approvalForm, RosterStep } from "../../identity/roster.js";
import { Equals, IsOptional, IsString, Matches } from "../../base/validation/validators.js";
import { formatVersion, IsMessageHash, IsName, IsTime, IsVersion } from "./fields.js";

export class RosterProposed {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("roster-proposed") readonly type = "roster-proposed";
  @IsName() readonly operator!: string;
  /** A `RosterChange`, as JSON. */
  @IsString() readonly proposal!: string;
  @IsTime() readonly time!: string;
}

/** The node's administrator has approved a proposal on the node's console. */
export class RosterApproved {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("roster-approved") readonly type = "roster-approved";
  @IsName() readonly node!: string;
  /** The `proposalHash`. */
  @IsMessageHash() readonly roster!: string;
  @Matches(approvalForm) readonly approval!: string;
  @IsTime() readonly time!: string;
}

/** The node's administrator has rejected a proposal. */
export class RosterRejected {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("roster-rejected") readonly type = "roster-rejected";
  @IsName() readonly node!: string;
  @IsMessageHash() readonly roster!: string;
  @IsTime() readonly time!: string;
}

/** A roster that the node has accepted. `RosterTracker` decides from which of these events it is in force. */
export class RosterAdopted extends RosterStep {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("roster-adopted") readonly type = "roster-adopted";
  @IsName() readonly node!: string;
  /** The hash of the node's newest roster. */
  @IsOptional() @IsMessageHash() readonly newest?: string;
  @IsTime() readonly time!: string;
}
