/**
 * @module The settings shared by everything that logs in to NATS: nodes, clients, auditors, operators and the
 * provisioner.
 */
import { Setting } from "../base/validation/setting.js";
import { Equals, IsOptional } from "../base/validation/validators.js";
import { IsPath } from "./settings-file.js";

export class LoginSettings {
  @Setting("file format version; must be 1")
  @Equals(1)
  readonly version!: number;

  @Setting("path of cluster.toml, which lists the servers, members and tokens")
  @IsPath()
  readonly cluster!: string;

  @Setting("path of the NKey seed for logging in to NATS")
  @IsPath()
  readonly loginFile!: string;

  @Setting("path of the TLS client certificate; required if the NATS servers use TLS")
  @IsOptional()
  @IsPath()
  readonly tlsCert?: string;

  @Setting("path of the private key for tlsCert")
  @IsOptional()
  @IsPath()
  readonly tlsKey?: string;
}
