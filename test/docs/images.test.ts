import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";

const read = (file: string): string => readFileSync(join(packageFolder, file), "utf8");

describe("compose/Containerfile", () => {
  it("names the pinned nats-server", () => {
    const version = /^nats_server_version=v(.+)/m.exec(read("packaging/nats-server.pin"))?.[1];
    expect(read("compose/Containerfile")).to.include(`/nats:${version}\n`);
  });
});
