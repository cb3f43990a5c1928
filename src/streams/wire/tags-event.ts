/** @module THSM_KEY: a client turns round tags on for all later ECDSA dealings of the cluster. Nothing turns them off. */
import { Equals } from "../../base/validation/validators.js";
import { formatVersion, IsName, IsTime, IsVersion } from "./fields.js";

export class TagsRequired {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("tags-required") readonly type = "tags-required";
  @IsName() readonly client!: string;
  @IsTime() readonly time!: string;
}
