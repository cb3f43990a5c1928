/** @module Keys on P-256, P-384 and Ed25519 in programs that know nothing of us; behind the daemon is a fake HSM. */
import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  sign as signLocally,
  verify,
} from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { Bench, buildModule, modulePath, type Outcome } from "./harness.js";

const token = "pkcs11:token=dns";

describe("elliptic-curve keys in the PKCS#11 module", function () {
  this.timeout(180_000);
  let bench: Bench;
  const document = randomBytes(3000);

  before(async () => {
    await buildModule();
    bench = new Bench();
    await bench.startDaemon();
    writeFileSync(bench.path("document"), document);
    writeFileSync(bench.path("digest"), createHash("sha256").update(document).digest());
  });
  after(() => bench.close());

  async function succeed(running: Promise<Outcome>): Promise<string> {
    const { code, stdout, stderr } = await running;
    expect(code, stdout + stderr).to.equal(0);
    // Newer releases of pkcs11-tool report an invalid signature as an error.
    expect(code, stderr).to.equal(stderr.includes("error: Invalid signature") ? 1 : 0);
    return stdout + stderr;
  }

  const keygen = (type: string, id: string): Promise<string> =>
    succeed(bench.pkcs11Tool("--keypairgen", "--key-type", type, "--id", id, "--label", id));

  async function sign(id: string, mechanism: string, input = "document"): Promise<Buffer> {
    const files = ["--input-file", bench.path(input), "--output-file", bench.path("signature")];
    await succeed(bench.pkcs11Tool("--sign", "--id", id, "-m", mechanism, ...files));
    return readFileSync(bench.path("signature"));
  }

  async function verdict(id: string, mechanism: string, input = "document"): Promise<string> {
    const files = ["--input-file", bench.path(input), "--signature-file", bench.path("signature")];
    const { code, stdout, stderr } = await bench.pkcs11Tool(
      "--verify",
      "--id",
      id,
      "-m",
      mechanism,
      ...files,
    );
    // Newer releases of pkcs11-tool report an invalid signature as an error.
    expect(code, stderr).to.equal(stderr.includes("error: Invalid signature") ? 1 : 0);
    return stdout + stderr;
  }

  async function publicKey(
    id: string,
    isP384 = false,
  ): Promise<ReturnType<typeof createPublicKey>> {
    const file = bench.path(`${id}.key`);
    const url = `${token};id=${id.replaceAll(/../g, "%$&")};type=public`;
    // pkcs11-tool 0.23 cannot export a P-384 key, even from SoftHSM2.
    await succeed(
      isP384
        ? bench.p11tool("--export", "--outfile", file, url)
        : bench.pkcs11Tool("--read-object", "--type", "pubkey", "--id", id, "-o", file),
    );
    const bytes = readFileSync(file);
    return bytes.includes("BEGIN")
      ? createPublicKey(bytes)
      : createPublicKey({ key: bytes, format: "der", type: "spki" });
  }

  it("have their mechanisms listed", async () => {
    const listed = await succeed(bench.run("pkcs11-tool", ["--module", modulePath, "-M"]));
    for (const name of ["ECDSA-KEY-PAIR-GEN", "ECDSA-SHA256", "EC-EDWARDS-KEY-PAIR-GEN", "EDDSA"]) {
      expect(listed).to.contain(name);
    }
    expect(listed).to.match(/ EDDSA, keySize=\{255,255\}.* EC F_P/);
    expect(listed).to.contain(" ECDSA, keySize={256,384}");
  });

  for (const bits of [256, 384])
    it(`of P-${bits} are made by pkcs11-tool, sign digests and documents, and OpenSSL verifies the signatures`, async () => {
      const id = `0${bits}`;
      expect(await keygen(`EC:secp${bits}r1`, id)).to.contain(`EC_POINT ${bits} bits`);
      const key = await publicKey(id, bits === 384);
      const options = { key, dsaEncoding: "ieee-p1363" } as const;
      for (const [mechanism, hash, input] of [
        ["ECDSA", "sha256", "digest"],
        ["ECDSA-SHA256", "sha256", "document"],
        ["ECDSA-SHA384", "sha384", "document"],
        ["ECDSA-SHA512", "sha512", "document"],
      ] as const) {
        expect(verify(hash, document, options, await sign(id, mechanism, input))).to.equal(true);
        expect(await verdict(id, mechanism, input)).to.contain("Signature is valid");
        const wrong = readFileSync(bench.path("signature"));
        wrong.writeUInt8(wrong.readUInt8(40) ^ 1, 40);
        writeFileSync(bench.path("signature"), wrong);
        expect(await verdict(id, mechanism, input)).to.contain("Invalid signature");
      }
    });

  it("of Ed25519 are made by pkcs11-tool, sign whole documents, and OpenSSL verifies the signatures", async () => {
    expect(await keygen("EC:edwards25519", "02")).to.contain("EC_EDWARDS");
    const key = await publicKey("02");
    expect(verify(null, document, key, await sign("02", "EDDSA"))).to.equal(true);
    expect(await verdict("02", "EDDSA")).to.contain("Signature is valid");
    // In parts, up to what a request has room for.
    for (const [length, fits] of [
      [65_535, true],
      [65_536, false],
    ] as const) {
      const long = randomBytes(length);
      writeFileSync(bench.path("long"), long);
      if (fits) expect(verify(null, long, key, await sign("02", "EDDSA", "long"))).to.equal(true);
      else {
        const files = ["--input-file", bench.path("long"), "--output-file", "/dev/null"];
        const { stderr } = await bench.pkcs11Tool("--sign", "--id", "02", "-m", "EDDSA", ...files);
        expect(stderr).to.contain("CKR_DATA_LEN_RANGE").and.contain("at least 65536 bytes");
      }
    }
  });

  for (const [type, curve, hash] of [
    ["ecdsa", "secp256r1", "SHA256"],
    ["ecdsa", "secp384r1", "SHA384"],
    ["ed25519", undefined, "SHA512"],
  ] as const) {
    it(`on ${curve ?? type} are made, listed, used and deleted by p11tool`, async () => {
      const more = curve === undefined ? [] : ["--curve", curve];
      const out = ["--outfile", bench.path("gnutls.pem")];
      const making = ["--generate-privkey", type, ...more, "--label", type, ...out, token];
      await succeed(bench.p11tool(...making));
      const key = createPublicKey(readFileSync(bench.path("gnutls.pem")));
      expect(key.asymmetricKeyType).to.equal(type === "ecdsa" ? "ec" : type);
      const url = `${token};object=${type}`;
      expect(await succeed(bench.p11tool("--list-all", url))).to.match(/EC\/ECDSA|EdDSA/i);
      expect(
        await succeed(bench.p11tool("--test-sign", "--hash", hash, `${url};type=private`)),
      ).to.contain("ok");
      await succeed(bench.p11tool("--delete", url));
    });
  }

  for (const namedCurve of ["P-256", "P-384"])
    it(`of ${namedCurve} are stored as public keys on the token, verify there, and are deleted`, async () => {
      const { publicKey: key, privateKey } = generateKeyPairSync("ec", { namedCurve });
      writeFileSync(bench.path("foreign"), key.export({ type: "spki", format: "der" }));
      const named = ["--type", "pubkey", "--id", "04", "--label", "foreign"];
      await succeed(bench.pkcs11Tool("--write-object", bench.path("foreign"), ...named));
      expect((await publicKey("04", namedCurve === "P-384")).equals(key)).to.equal(true);
      const options = { key: privateKey, dsaEncoding: "ieee-p1363" } as const;
      writeFileSync(bench.path("signature"), signLocally("sha256", document, options));
      expect(await verdict("04", "ECDSA-SHA256")).to.contain("Signature is valid");
      await succeed(bench.pkcs11Tool("--delete-object", ...named));
      expect(await succeed(bench.pkcs11Tool("--list-objects"))).not.to.contain("foreign");
    });

  it("can be restricted to CKM_ECDSA by their template, but a restriction to CKM_ECDSA_SHA256 is refused with a reason", async () => {
    const making = [
      "--keypairgen",
      "--key-type",
      "EC:secp256r1",
      "--private",
      "--allowed-mechanisms",
    ];
    expect(await succeed(bench.pkcs11Tool(...making, "ECDSA"))).to.contain(
      "Allowed mechanisms: ECDSA",
    );
    const { stderr } = await bench.pkcs11Tool(...making, "ECDSA-SHA256");
    expect(stderr).to.contain("refused the request: CKA_ALLOWED_MECHANISMS lists CKM_ECDSA_SHA256");
  });

  it("are refused on unsupported curves, and with mechanisms for other key types", async () => {
    const { stderr } = await bench.pkcs11Tool("--keypairgen", "--key-type", "EC:secp521r1");
    expect(stderr).to.contain("0x140").and.contain("algorithms 13 to 15");
    const files = ["--input-file", bench.path("digest"), "--output-file", "/dev/null"];
    await keygen("EC:secp256r1", "03");
    const wrong = await bench.pkcs11Tool("--sign", "--id", "03", "-m", "RSA-PKCS", ...files);
    expect(wrong.stderr).to.contain("CKR_KEY_TYPE_INCONSISTENT");
  });
});
