/** @module Signing limits as nodes, clients and auditors check them, without a cluster. */
import { expect } from "chai";
import type { GenerateKeyOptions } from "../../src/client/api.js";
import { checkKeyOptions } from "../../src/client/keygen/key-proposal.js";
import { policyMismatch } from "../../src/keys/guard-terms.js";
import { limitsViolation } from "../../src/keys/limits.js";
import { silentLogger } from "../../src/base/log.js";
import { KeyDirectory } from "../../src/node/keys/key-directory.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { requireWithinLimits } from "../../src/node/signing/policy.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { readKeyEvent, readRequest } from "../../src/streams/wire/open.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import { formatSubject } from "../../src/streams/wire/subjects.js";
import { audited } from "../audit/audited.js";
import { HistoryBuilder } from "../audit/history.js";
import { signRequest } from "../support/requests.js";
import {
  day,
  forbiddenRequests,
  limitedProposal,
  limitsFor,
  requestFor,
  rrset,
  zone,
} from "./limited-requests.js";
import { cluster, keyOf } from "./members.js";
import { event, keyId, refreshedKey } from "./refreshed-key.js";

const clock = { now: Date.now(), toleranceMs: 30_000 };

function afterRefresh(first: object, later: object = first): KeyDirectory {
  const ignored = new IgnoredMessages(silentLogger);
  const directory = new KeyDirectory({ cluster, node: "n3", ignored, onChange() {} });
  for (const message of refreshedKey(1, 0, first, later)) directory.apply(message);
  return directory;
}

function parsed(fields: object): SignRequest {
  const body = signRequest({ client: "alice", key: keyId, inputs: ["00"], ...fields });
  const { client, session, rid } = body;
  const subject = formatSubject({ kind: "request", client, session, rid });
  return readRequest(signMessage(keyOf(client), "THSM_REQ", subject, body));
}

describe("signing limits", () => {
  for (const number of [8, 10, 13, 14, 15] as const) {
    it(`allow only RRsets of their zone, types and validity with algorithm ${number}`, () => {
      const [limits, good] = [limitsFor(number), requestFor(number, rrset(number))];
      expect(limitsViolation(good, limits, clock)).to.equal(undefined);
      for (const [reason, request] of forbiddenRequests(number, clock.now)) {
        expect(limitsViolation(request, limits, clock)).to.contain(reason);
      }
      const encodings = ["raw", "decrypt", "pss", "pkcs1v15-opaque"].map((encoding) => ({
        encoding,
      }));
      for (const other of [...encodings, { hash: "sha1" }, { algorithm: "other" }]) {
        expect(limitsViolation({ ...good, ...other }, limits, clock)).to.contain("signs only with");
      }
    });
  }

  it("allow only the listed record types", () => {
    const limits = { zone, algorithm: 8, types: [48] };
    const faults = [48, 1].map((type) =>
      limitsViolation(requestFor(8, rrset(8, { type })), limits, clock),
    );
    expect(faults).to.deep.equal([undefined, "the key does not sign RRsets of type A"]);
  });

  it("are exact to the second, also when the time wraps in 2038 and 2106", () => {
    for (const now of [clock.now, (2 ** 31 - 10) * 1000, (2 ** 32 - 10) * 1000]) {
      const allowed = [0, 1, day + 30, day + 31].filter((seconds) => {
        const request = requestFor(8, rrset(8, {}, seconds, now));
        return limitsViolation(request, limitsFor(8), { ...clock, now }) === undefined;
      });
      expect(allowed).to.deep.equal([1, day + 30]);
    }
  });

  it("also apply to the shares of an earlier epoch, and no refresh changes, removes or adds limits", () => {
    for (const epoch of [0, 1]) {
      const entry = afterRefresh(limitedProposal).find(keyId, epoch) ?? expect.fail("no share");
      expect(() => requireWithinLimits(parsed({}), entry, clock)).to.throw("without its data");
    }
    const without = { ...limitedProposal, limits: undefined };
    const plain = { ...without, version: 1, requires: undefined };
    for (const later of [{ ...limitedProposal, limits: { zone, algorithm: 8 } }, without, plain]) {
      expect(afterRefresh(limitedProposal, later).find(keyId)?.dealing.epoch).to.equal(0);
    }
    expect(afterRefresh(plain, limitedProposal).find(keyId)?.dealing.epoch).to.equal(0);
  });

  it("are valid only in a key proposal that lists them as a required node capability", () => {
    expect(afterRefresh({ ...limitedProposal, requires: ["seats"] }).find(keyId)).to.equal(
      undefined,
    );
    const ofVersion1 = event("alice", "proposed", { limits: limitsFor(8) });
    expect(() => readKeyEvent(ofVersion1)).to.throw('unknown property "limits"');
    const odd = [{ later: 1 }, { types: ["A"] }, { maxValidity: null }, { zone: 1 }];
    for (const limits of [null, [], ...odd.map((one) => ({ ...limitsFor(8), ...one }))]) {
      const proposal = event("alice", "proposed", { ...limitedProposal, limits });
      expect(() => readKeyEvent(proposal)).to.throw("must have a zone");
    }
  });

  it("allow a guard only if the key can still sign under both the guard and the limits", () => {
    const key = { tag: 1, flags: 257, algorithm: 8, digest: "" };
    const mismatch = (guard: object, limits: object = {}): string | undefined => {
      const fields = { ...limitedProposal, limits: { ...limitsFor(8), ...limits } };
      const { record } = afterRefresh(fields).find(keyId) ?? expect.fail("no key");
      return policyMismatch(record.proposal, { zone, key, lookAhead: day, ...guard });
    };
    expect(mismatch({})).to.equal(undefined);
    expect(mismatch({ zone: "example.net." })).to.contain("only for example.com.");
    expect(mismatch({ key: { ...key, algorithm: 10 } })).to.contain("algorithm 10");
    expect(mismatch({ lookAhead: day + 1 })).to.contain("look-ahead");
    expect(mismatch({}, { exceptTypes: [48] })).to.contain("DNSKEY");
  });

  it("make a request with malformed preimages invalid for RSA, but ignore those preimages for P-256, as release 0.2.0 does", () => {
    const longest = "00".repeat(65_536);
    expect(parsed({ preimages: [longest] }).preimages).to.deep.equal([longest]);
    for (const preimages of [null, [], ["0"], [10], [longest, "00"]]) {
      expect(() => parsed({ preimages })).to.throw("preimages must be");
      expect(parsed({ algorithm: "p256", preimages }).preimages).to.equal(undefined);
    }
  });

  const mistakes: [string, Partial<GenerateKeyOptions>][] = [
    ["need a zone", { policy: { maxValidity: day } }],
    ["expected a zone", { policy: { zone: "Example.com" } }],
    ["expected a zone like", { policy: { zone: `${"a".repeat(64)}.` } }],
    ['unknown record type "DNSKY"', { policy: { zone, types: ["DNSKY"] } }],
    ["1 to 128 record types", { policy: { zone, types: [] } }],
    ["a validity of 1", { policy: { zone, maxValidity: 0 } }],
    ["list either", { policy: { zone, types: ["A"], exceptTypes: ["CDS"] } }],
    ["only the encoding pkcs1v15", { policy: { zone, encodings: ["pkcs1v15", "raw"] } }],
    ["the hash sha256", { policy: { zone, hashes: ["sha1"] } }],
    ["cannot sign with ED25519", { policy: { zone, dnssecAlgorithm: 15 } }],
    ["allow it to sign DNSKEY", { locked: true, policy: { zone, types: ["A"] } }],
    ["not only with SHA-1", { locked: true, policy: { hashes: ["sha1"] } }],
    ["cannot be locked", { locked: true, bond: { owner: `${keyId}.1`, ends: new Date() } }],
  ];
  for (const [reason, options] of mistakes) {
    it(`are checked before a key is generated: ${reason}`, () => {
      const { length } = cluster.parties;
      const terms = {
        client: "alice",
        threshold: length,
        minimum: length,
        enrollmentMs: 1000,
        maxInputs: 64,
      };
      expect(() =>
        checkKeyOptions(terms, cluster, { token: "zones", label: "k", ...options }),
      ).to.throw(reason);
    });
  }

  it("are checked by the audit against the time of each node's answer", async () => {
    const history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session, limitedProposal);
    const now = Date.parse(history.time());
    // An honest node may take a moment after its check, or have the highest clock tolerance.
    for (const seconds of [0, day + 600])
      history.signed(session, requestFor(8, rrset(8, {}, seconds, now)));
    const offences = forbiddenRequests(8, now).flatMap(([, request]) =>
      request.kind === "sign" ? [history.signed(session, request).body.rid] : [],
    );
    history.closeSession(session);
    const { codes, findings } = await audited(history);
    expect([...new Set(codes)]).to.deep.equal(["AUDIT_SHARE_AGAINST_POLICY"]);
    expect([...new Set(findings.map(({ rid }) => rid))]).to.have.members(offences);
  });
});
