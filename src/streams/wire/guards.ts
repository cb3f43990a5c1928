/** @module THSM_KEY: the events that deliver approvers' statements, and the nodes' receipts for them. */
import { IsCount, IsList, IsMessageHash, IsText } from "./fields.js";
import { ClientEvent, NodeEvent } from "./key-event.js";

export const maxStatementBytes: number = 32 * 1024;
export const maxApprovers = 16;
export const maxSshSignatureLength = 1024;

/** `proposal` is the hash of the key's `proposed` event. */
export class StatementSubmitted extends ClientEvent {
  @IsText(maxStatementBytes) readonly text!: string;
  /**
   * The approvers' signatures, as `ssh-keygen -Y sign` writes them. A new guard has those of the present approvers and of
   * the new ones.
   */
  @IsList(/^[ -~\n]+$/, 1, 2 * maxApprovers, maxSshSignatureLength) readonly approvals!: string[];
}

export class StatementVetoed extends ClientEvent {
  @IsText(maxStatementBytes) readonly text!: string;
  @IsText(maxSshSignatureLength) readonly veto!: string;
}

export class SkrExpected extends ClientEvent {
  /** The statement's id. */
  @IsMessageHash() readonly statement!: string;
}

export class SkrWritten extends SkrExpected {
  /** The latest expiration of a bundle in the SKR, as a Unix timestamp. */
  @IsCount() readonly signedUntil!: number;
}

/** `proposal` is the hash of the `statement-submitted` event, or of the veto that ended the statement. */
export class StatementReceipt extends NodeEvent {
  /** The statement's id. */
  @IsMessageHash() readonly statement!: string;
}

export class GuardContinued extends StatementReceipt {
  /** Digest of the key's vetoes, which include all that the node has stored. */
  @IsMessageHash() readonly vetoes!: string;
}
