import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { Authority } from "../../src/deployment/tls.js";
import { expiringFiles, serverExpiries } from "../../src/streams/connection/certificates.js";

describe("the check of a NATS server's certificate", () => {
  it("survives a server that sends its greeting and then stalls", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-certificates-"));
    const server = createServer((socket) => socket.write("INFO {}\r\n")).listen(0, "127.0.0.1");
    const hungUp = new Promise((resolve) => {
      server.on("connection", (socket) =>
        socket.on("error", resolve).on("close", resolve).resume(),
      );
    });
    after(async () => {
      server.close();
      await rm(dir, { recursive: true });
    });
    await once(server, "listening");
    const { cert, key } = Authority.create("test").pem;
    const [certFile, keyFile] = [join(dir, "cert.pem"), join(dir, "key.pem")];
    await writeFile(certFile, cert);
    await writeFile(keyFile, key);
    const { port } = server.address() as AddressInfo;
    const files = { caFile: certFile, certFile, keyFile };
    expect(await serverExpiries([`tls://127.0.0.1:${port}`], files, 300)).to.deep.equal([]);
    // An error that nobody waits for comes when the socket closes.
    await hungUp;
    await turn();
  });
});

describe("a CA certificate that is valid for thirty years", () => {
  it("is reported as expiring during the last tenth of its validity", async () => {
    const dir = await mkdtemp(join(tmpdir(), "thsm-certificates-"));
    const [file, now] = [join(dir, "ca.pem"), Date.now.bind(Date)];
    await writeFile(file, Authority.create("test").pem.cert);
    const warningsAfter = (days: number): Promise<string[]> => {
      Date.now = () => now() + days * 86_400_000;
      return expiringFiles({ caFile: file, certFile: file, keyFile: "" });
    };
    try {
      expect(await warningsAfter(27 * 365 - 10)).to.deep.equal([]);
      expect((await warningsAfter(27 * 365 + 10)).join()).to.match(/^CA .* replace the CA[^,]*$/);
    } finally {
      Date.now = now;
      await rm(dir, { recursive: true });
    }
  });
});
