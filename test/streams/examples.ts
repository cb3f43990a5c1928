/** @module One valid message of every kind, as it travels: what test/vectors/messages is made of. */
const id = "A".repeat(22);
const key = "0123456789abcdef".repeat(2);
const hash = "ab".repeat(32);
const time = "2026-01-02T03:04:05.678Z";
const number = "AQAB";
const chain = { n: 7, prev: hash };
const ofNode = { version: 1, key, node: "n1", proposal: hash, time, ...chain };
const byNode = { ...ofNode, party: 1 };
const byClient = { version: 1, key, client: "alice", proposal: hash, time };
const ofClient = { version: 2, client: "alice", session: id, time, ...chain };

const guard = {
  custodians: ["anna", "bert", "carla"],
  custodianKeys: ["A", "B", "C"].map((letter) => `${letter.repeat(85)}A`),
  opening: 2,
};

/** The public record of a dealing. */
const dealing = {
  version: 1,
  key,
  epoch: 0,
  client: "alice",
  token: "zones",
  label: "zsk",
  id: "01",
  algorithm: "rsa",
  scheme: "shoup",
  modulus: number,
  publicExponent: number,
  threshold: 2,
  parties: ["n1", "n2", "n3"],
  minimum: 3,
  verificationBase: number,
  verificationKeys: [number, number, number],
  encodings: ["pkcs1v15"],
  hashes: ["sha256"],
  maxInputs: 64,
  proofs: "on-failure",
  time,
} as const;

export interface Example {
  readonly subject: string;
  readonly body: Readonly<Record<string, unknown>>;
}

const keySubject = `thsm.v1.key.${key}`;
const objectSubject = `thsm.v1.key.object.alice.zones.${key}`;
const ofObject = { version: 1, object: key, client: "alice", token: "zones", time };
const clientAudit = `thsm.v1.audit.client.alice.${id}`;

export const examples: Readonly<Record<string, Example>> = {
  request: {
    subject: `thsm.v1.req.alice.${id}.${id}`,
    body: {
      version: 1,
      kind: "sign",
      client: "alice",
      session: id,
      seq: 1,
      rid: id,
      key,
      epoch: 0,
      algorithm: "rsa",
      scheme: "shoup",
      parties: [1, 3],
      encoding: "pss",
      hash: "sha256",
      inputs: ["00ff"],
      salts: ["aa"],
      expires: time,
      attempt: 2,
      of: id,
    },
  },
  shares: {
    subject: `thsm.v1.share.n1.alice.${id}.${id}`,
    body: {
      version: 1,
      kind: "shares",
      node: "n1",
      party: 1,
      client: "alice",
      session: id,
      rid: id,
      key,
      epoch: 0,
      shares: [number],
      proofs: [number],
      request: hash,
      reqSeq: 3,
      time,
      ...chain,
    },
  },
  refusal: {
    subject: `thsm.v1.share.n1.alice.${id}.${id}`,
    body: {
      version: 1,
      kind: "refusal",
      node: "n1",
      party: 1,
      client: "alice",
      session: id,
      rid: id,
      key,
      epoch: 0,
      code: "ERR_EXPIRED",
      reason: "too late",
      request: hash,
      reqSeq: 3,
      time,
      ...chain,
    },
  },
  proposed: { subject: keySubject, body: { ...dealing, type: "proposed" } },
  ready: { subject: keySubject, body: { ...byNode, type: "ready", sealingKey: "A".repeat(43) } },
  accepted: { subject: keySubject, body: { ...byNode, type: "accepted" } },
  rejected: {
    subject: keySubject,
    body: { ...byNode, type: "rejected", code: "ERR_INTERNAL", reason: "no room" },
  },
  erased: { subject: keySubject, body: { ...byNode, type: "erased" } },
  activated: {
    subject: keySubject,
    body: { ...byClient, type: "activated", accepted: [1, 2, 3], session: id, rid: id },
  },
  abandoned: { subject: keySubject, body: { ...byClient, type: "abandoned", reason: "silence" } },
  destroyed: { subject: keySubject, body: { ...byClient, type: "destroyed", reason: "rolled" } },
  relabelled: {
    subject: keySubject,
    body: { ...byClient, type: "relabelled", label: "other", id: "0a0b" },
  },
  "public-relabelled": {
    subject: keySubject,
    body: { ...byClient, type: "public-relabelled", label: "other", id: "0a0b" },
  },
  "public-removed": { subject: keySubject, body: { ...byClient, type: "public-removed" } },
  "backed-up": {
    subject: keySubject,
    body: { ...byClient, type: "backed-up", backup: hash, ...guard },
  },
  bound: {
    subject: keySubject,
    body: { ...byClient, type: "bound", owner: `${key}.1`, ends: time },
  },
  "let-go": { subject: keySubject, body: { ...byClient, type: "let-go", ends: time } },
  kept: { subject: keySubject, body: { ...byClient, type: "kept" } },
  undestroyable: { subject: keySubject, body: { ...byClient, type: "undestroyable" } },
  revived: { subject: keySubject, body: { ...byClient, type: "revived", after: hash } },
  "erasure-scheduled": {
    subject: keySubject,
    body: { ...ofNode, type: "erasure-scheduled", id: hash, seconds: 604_800 },
  },
  closed: { subject: keySubject, body: { ...ofNode, type: "closed", id: hash } },
  "node-settings": {
    subject: `thsm.v1.key.${"0".repeat(32)}`,
    body: {
      ...ofNode,
      type: "node-settings",
      key: "0".repeat(32),
      proposal: "0".repeat(64),
      members: ["other/eve", "zones/alice", "zones/bob"],
      destroyDelaySeconds: 604_800,
    },
  },
  "redeal-proposed": {
    subject: keySubject,
    body: {
      ...byClient,
      type: "redeal-proposed",
      threshold: 2,
      parties: ["n1", "n3", "n4"],
      identities: ["A", "B", "C"].map((letter) => letter.repeat(43)),
      lost: ["n2"],
      reason: "a dead disk",
      sealingKey: "A".repeat(43),
      expires: time,
    },
  },
  "redeal-wished": {
    subject: keySubject,
    body: {
      ...byClient,
      type: "redeal-wished",
      threshold: 2,
      parties: ["n1", "n3", "n4"],
      identities: ["A", "B", "C"].map((letter) => letter.repeat(43)),
      lost: ["n2"],
      reason: "two sites are gone",
      sealingKey: "A".repeat(43),
      expires: time,
      ...guard,
      restores: hash,
    },
  },
  "redeal-vouched": {
    subject: keySubject,
    body: {
      ...byClient,
      type: "redeal-vouched",
      custodian: "A".repeat(86),
      signature: "A".repeat(86),
    },
  },
  "redeal-known": { subject: keySubject, body: { ...byClient, type: "redeal-known" } },
  "redeal-seen": { subject: keySubject, body: { ...ofNode, type: "redeal-seen" } },
  "redeal-approved": { subject: keySubject, body: { ...ofNode, type: "redeal-approved" } },
  "redeal-vetoed": { subject: keySubject, body: { ...ofNode, type: "redeal-vetoed" } },
  "redeal-released": { subject: keySubject, body: { ...ofNode, type: "redeal-released" } },
  "redeal-ended": {
    subject: keySubject,
    body: { ...byClient, type: "redeal-ended", reason: "Ctrl-C" },
  },
  redealt: {
    subject: keySubject,
    body: {
      ...dealing,
      type: "redealt",
      redeal: hash,
      epoch: 1,
      parties: ["n1", "n3", "n4"],
      expires: time,
    },
  },
  "redealt-ready": {
    subject: keySubject,
    body: { ...byNode, type: "redealt-ready", sealingKey: "A".repeat(43) },
  },
  "redealt-accepted": { subject: keySubject, body: { ...byNode, type: "redealt-accepted" } },
  "redealt-rejected": {
    subject: keySubject,
    body: { ...byNode, type: "redealt-rejected", code: "ERR_INTERNAL", reason: "no room" },
  },
  "redealt-activated": {
    subject: keySubject,
    body: { ...byClient, type: "redealt-activated", session: id, rid: id },
  },
  "zone-known": { subject: keySubject, body: { ...byNode, type: "zone-known" } },
  "redealt-confirmed": { subject: keySubject, body: { ...byNode, type: "redealt-confirmed" } },
  "redealt-erased": { subject: keySubject, body: { ...byNode, type: "redealt-erased" } },
  "refresh-proposed": {
    subject: keySubject,
    body: { ...byClient, type: "refresh-proposed", dealers: [1, 3], expires: time },
  },
  "refresh-known": { subject: keySubject, body: { ...byClient, type: "refresh-known" } },
  "refresh-ready": {
    subject: keySubject,
    body: { ...ofNode, type: "refresh-ready", sealingKey: "B".repeat(42) + "A" },
  },
  "refresh-refused": {
    subject: keySubject,
    body: { ...ofNode, type: "refresh-refused", reason: "no share" },
  },
  "refresh-dealt": {
    subject: keySubject,
    body: { ...ofNode, type: "refresh-dealt", commitments: [number] },
  },
  "refresh-ended": {
    subject: keySubject,
    body: { ...byClient, type: "refresh-ended", reason: "Ctrl-C" },
  },
  refreshed: {
    subject: keySubject,
    body: {
      ...dealing,
      type: "refreshed",
      refresh: hash,
      epoch: 1,
      verificationRoot: number,
      expires: time,
    },
  },
  "refreshed-accepted": { subject: keySubject, body: { ...byNode, type: "refreshed-accepted" } },
  "refreshed-rejected": {
    subject: keySubject,
    body: {
      ...byNode,
      type: "refreshed-rejected",
      code: "ERR_ROUND_FAILED",
      reason: "a wrong piece",
      missing: [1],
      wrong: [3],
    },
  },
  "refreshed-activated": {
    subject: keySubject,
    body: { ...byClient, type: "refreshed-activated", session: id, rid: id },
  },
  "refreshed-confirmed": { subject: keySubject, body: { ...byNode, type: "refreshed-confirmed" } },
  "refreshed-erased": { subject: keySubject, body: { ...byNode, type: "refreshed-erased" } },
  "reshare-proposed": {
    subject: keySubject,
    body: {
      ...byClient,
      threshold: 2,
      parties: ["n1", "n3"],
      identities: ["A", "B"].map((letter) => letter.repeat(43)),
      reason: "n2 leaves",
      expires: time,
      ...guard,
      type: "reshare-proposed",
    },
  },
  "joint-proposed": {
    subject: keySubject,
    body: {
      ...byClient,
      dealers: [1, 3],
      redeal: hash,
      expires: time,
      ...guard,
      type: "joint-proposed",
    },
  },
  "joint-known": { subject: keySubject, body: { ...byClient, type: "joint-known" } },
  "joint-ready": {
    subject: keySubject,
    body: {
      ...ofNode,
      sealingKey: "B".repeat(42) + "A",
      subsetKeys: ["A".repeat(43)],
      commitmentHash: hash,
      proof: number,
      type: "joint-ready",
    },
  },
  "joint-dealt": {
    subject: keySubject,
    body: { ...ofNode, view: hash, commitments: [number], proof: number, type: "joint-dealt" },
  },
  "joint-refused": {
    subject: keySubject,
    body: { ...ofNode, reason: "no sub-share", blames: ["n2"], type: "joint-refused" },
  },
  "joint-ended": {
    subject: keySubject,
    body: { ...byClient, reason: "Ctrl-C", type: "joint-ended" },
  },
  "joint-recorded": {
    subject: keySubject,
    body: {
      ...dealing,
      purpose: "refresh",
      joint: hash,
      transcript: hash,
      epoch: 1,
      type: "joint-recorded",
    },
  },
  "joint-accepted": {
    subject: keySubject,
    body: { ...byNode, envelope: hash, type: "joint-accepted" },
  },
  "joint-rejected": {
    subject: keySubject,
    body: { ...byNode, code: "ERR_EXPIRED", reason: "too late", type: "joint-rejected" },
  },
  "joint-activated": {
    subject: keySubject,
    body: { ...byClient, session: id, rid: id, type: "joint-activated" },
  },
  "joint-confirmed": {
    subject: keySubject,
    body: { ...byNode, proof: number, type: "joint-confirmed" },
  },
  "joint-erased": { subject: keySubject, body: { ...byNode, holds: [hash], type: "joint-erased" } },
  "object-stored": {
    subject: objectSubject,
    body: {
      ...ofObject,
      type: "object-stored",
      class: "certificate",
      label: "www",
      id: "0a0b",
      value: "AAAA",
      subject: "AAAA",
      issuer: "AAAA",
      serialNumber: "AAAA",
      application: "AAAA",
      objectId: "AAAA",
    },
  },
  "object-described": {
    subject: objectSubject,
    body: {
      ...ofObject,
      type: "object-described",
      url: "AAAA",
      subjectKeyHash: "AAAA",
      issuerKeyHash: "AAAA",
      keyHashMechanism: 544,
      publicKeyInfo: "AAAA",
      category: 2,
      javaDomain: 1,
      startDate: "20260101",
      endDate: "20270101",
    },
  },
  "object-relabelled": {
    subject: objectSubject,
    body: { ...ofObject, type: "object-relabelled", label: "other", id: "0c" },
  },
  "object-removed": { subject: objectSubject, body: { ...ofObject, type: "object-removed" } },
  deal: {
    subject: `thsm.v1.deal.n1.${key}`,
    body: {
      version: 1,
      key,
      epoch: 0,
      client: "alice",
      node: "n1",
      party: 1,
      proposal: hash,
      sealingKey: "A".repeat(43),
      enc: "A".repeat(43),
      ciphertext: "AAAA",
    },
  },
  skills: {
    subject: "thsm.v1.beat.n1",
    body: { version: 1, node: "n1", boot: id, skills: ["seats"], time },
  },
  "share-gaps": {
    subject: "thsm.v1.beat.n1",
    body: {
      version: 1,
      node: "n1",
      boot: id,
      cluster: key,
      grants: ["0123abcd"],
      lifetimeMs: 120_000,
      lag: 0,
      missing: [key],
      causes: ["damaged"],
      unrecorded: [],
      faults: ["consumer-missing nothing its consumer on THSM_DEAL does not exist"],
      time,
    },
  },
  beat: {
    subject: "thsm.v1.beat.n1",
    body: {
      version: 1,
      node: "n1",
      boot: id,
      beat: 1,
      queued: 0,
      activeKeys: 2,
      software: "0.1.0",
      signed: 12,
      time,
    },
  },
  "session-opened": {
    subject: clientAudit,
    body: { ...ofClient, type: "session-opened", token: "zones", application: "knotd 1" },
  },
  "session-closed": {
    subject: clientAudit,
    body: { ...ofClient, type: "session-closed", requests: 3 },
  },
  result: {
    subject: clientAudit,
    body: {
      ...ofClient,
      type: "result",
      rid: id,
      key,
      epoch: 0,
      quorum: [1, 3],
      signatures: [number],
      culprits: ["n2"],
      suspects: ["n4"],
      evidence: [hash],
      elapsedMs: 12,
    },
  },
  failure: {
    subject: clientAudit,
    body: { ...ofClient, type: "failure", rid: id, key, code: "ERR_DEADLINE", reason: "late" },
  },
  "node-started": {
    subject: "thsm.v1.audit.node.n1",
    body: { version: 1, type: "node-started", node: "n1", boot: id, time, ...chain },
  },
  checkpoint: {
    subject: "thsm.v1.audit.node.n1.checkpoint",
    body: {
      version: 1,
      type: "checkpoint",
      node: "n1",
      size: 1,
      note: `test/THSM_REQ\n1\n${"A".repeat(43)}=\n\n\u2014 test/n1 ${"A".repeat(91)}=\n`,
      time,
      ...chain,
    },
  },
  inconsistent: {
    subject: "thsm.v1.audit.node.n1",
    body: {
      version: 1,
      type: "inconsistent",
      node: "n1",
      seq: 7,
      reason: "another entry 7 than before",
      time,
      ...chain,
    },
  },
  ignored: {
    subject: "thsm.v1.audit.node.n1",
    body: {
      version: 1,
      type: "ignored",
      node: "n1",
      counts: ["ERR_INVALID_MESSAGE 3"],
      time,
      ...chain,
    },
  },
  misbehaviour: {
    subject: "thsm.v1.audit.blame.alice.n2",
    body: {
      version: 1,
      type: "misbehaviour",
      client: "alice",
      node: "n2",
      verdict: "culprit",
      code: "wrong-share",
      text: "node n2 gave two different shares of the same inputs",
      party: 2,
      key,
      rid: id,
      evidence: [hash],
      messages: [{ stream: "THSM_SHARE", subject: "s", payload: "{}", signature: "ed25519" }],
      time,
    },
  },
  "node-cleared": {
    subject: "thsm.v1.audit.operator.op.n2",
    body: {
      version: 1,
      type: "node-cleared",
      operator: "op",
      node: "n2",
      reason: "new disk",
      time,
    },
  },
  rotated: {
    subject: "thsm.v1.audit.operator.op",
    body: {
      version: 1,
      type: "rotated",
      operator: "op",
      letGo: ["THSM_REQ 1200 2000", "THSM_SHARE 3600 6000"],
      manifest: hash,
      time,
    },
  },
};
