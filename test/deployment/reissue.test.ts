import { sign, X509Certificate } from "node:crypto";
import { expect } from "chai";
import forge from "node-forge";
import { Authority, createTlsKey, type TlsSubject } from "../../src/deployment/tls.js";
import { acceptReissue } from "../../src/identity/reissue.js";
import { dayMs } from "../../src/base/util/durations.js";

type Asn1 = forge.asn1.Asn1;

describe("a renewed certificate", () => {
  const [ca, otherCa] = [Authority.create("ca"), Authority.create("ca")];
  const { request } = createTlsKey("s1");
  const subject: TlsSubject = { name: "s1", hosts: ["s1.example.net"], usage: "server" };
  const issue = (more: Partial<TlsSubject> = {}): string =>
    ca.certify(request, { ...subject, ...more });
  const authorities = [ca, otherCa].map(({ pem }) => new X509Certificate(pem.cert));
  const isTaken = (pem: string, nowMs = Date.now()): boolean =>
    acceptReissue(new X509Certificate(issue()), pem, authorities, nowMs) !== undefined;
  const inside = (value: Asn1 | undefined): Asn1[] => value!.value as Asn1[];
  const bytesOf = (value: Asn1): Buffer =>
    Buffer.from(forge.asn1.toDer(value).getBytes(), "binary");
  const parse = (hex: string): Asn1 => forge.asn1.fromDer(forge.util.hexToBytes(hex));

  /** What the holder of a CA's key can issue. */
  function altered(change: (fields: Asn1[]) => unknown, digest = "sha256", signer = ca): string {
    const whole = parse(new X509Certificate(issue()).raw.toString("hex"));
    const signed = inside(whole)[0]!;
    change(inside(signed));
    const bits = `\0${sign(digest, bytesOf(signed), signer.pem.key).toString("binary")}`;
    whole.value = [
      signed,
      inside(signed)[2]!,
      forge.asn1.create(forge.asn1.Class.UNIVERSAL, forge.asn1.Type.BITSTRING, false, bits),
    ];
    // OpenSSL 3.5 does not even parse some of these.
    return forge.pem.encode({ type: "CERTIFICATE", body: bytesOf(whole).toString("binary") });
  }

  it("is accepted with a new serial number and new validity dates, even dates after 2049", () => {
    expect(
      [issue(), issue({ validDays: 20_000 }), altered(() => 0)].map((pem) => isTaken(pem)),
    ).to.deep.equal([true, true, true]);
  });

  it("is refused if it has expired, or would not yet be valid on a clock that is slightly behind", () => {
    expect(isTaken(issue(), Date.now() + 826 * dayMs)).to.equal(false);
    expect(isTaken(issue(), Date.now() - 59 * 60_000)).to.equal(false);
  });

  const refused: Record<string, () => string> = {
    "another key": () => ca.certify(createTlsKey("s1").request, subject),
    "another name": () => issue({ name: "s2" }),
    "other hosts": () => issue({ hosts: ["s2.example.net"] }),
    "another usage": () => issue({ usage: "member" }),
    "the signature of another trusted CA": () => altered(() => 0, "sha256", otherCa),
    "an unknown critical extension": () =>
      altered((fields) => inside(inside(fields[7])[0]).push(parse("300b06022a030101ff04020500"))),
    "SHA-1": () => altered((fields) => (fields[2] = parse("300906072a8648ce3d0401")), "sha1"),
    "a negative serial number": () =>
      altered((fields) => (fields[1] = parse(`0210${"c1".repeat(16)}`))),
    "a date without seconds": () =>
      altered((fields) => (inside(fields[4])[1]!.value = "4901010000Z")),
    "no certificate at all": () => "text",
  };
  for (const [what, make] of Object.entries(refused))
    it(`is refused with ${what}`, () => void expect(isTaken(make())).to.equal(false));
});
