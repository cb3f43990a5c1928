/**
 * @module What the configuration files of all who log in to NATS have in common: nodes, clients, auditors, operators,
 * and the provisioner.
 */
import { Setting } from "../setting.js";
import { Equals, IsOptional } from "../validators.js";
import { IsPath } from "./settings-file.js";

export class LoginSettings {
  @Setting("the format of this file: 1")
  @Equals(1)
  readonly version!: number;

  @Setting("path of cluster.toml, which says who is who")
  @IsPath()
  readonly cluster!: string;

  @Setting("path of the NKey seed that logs in to NATS")
  @IsPath()
  readonly loginFile!: string;

  @Setting("path of the certificate for NATS servers with TLS")
  @IsOptional()
  @IsPath()
  readonly tlsCert?: string;

  @Setting("path of the certificate's key")
  @IsOptional()
  @IsPath()
  readonly tlsKey?: string;
}
