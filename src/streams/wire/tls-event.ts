/** @module THSM_KEY: a renewed TLS certificate. The CA's signature authorises it; the operator's only names the sender. */
import { Equals, IsString, MaxLength } from "../../base/validation/validators.js";
import { formatVersion, IsName, IsTime, IsVersion } from "./fields.js";

export class TlsRenewed {
  @IsVersion() readonly version: number = formatVersion;
  @Equals("tls-renewed") readonly type = "tls-renewed";
  @IsName() readonly operator!: string;
  /** The name of the member or NATS server. */
  @IsName() readonly holder!: string;
  /** PEM. */
  @IsString() @MaxLength(16_384) readonly certificate!: string;
  @IsTime() readonly time!: string;
}
