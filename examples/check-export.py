#!/usr/bin/env python3
"""Verifies an export of the audit log, without any code of Threshold HSM.

Usage: check-export.py CLUSTER.toml EXPORT [CHECKPOINT]

CLUSTER.toml and the cluster.roster-*.json beside it are trusted, so use your own copies.
CHECKPOINT is a checkpoint that you have kept. The export must have all requests that it covers.
The exit code is 0 if all checks pass, 1 after a finding, and 2 if the input cannot be checked.
It needs Python 3.11 and the package cryptography. docs/reference/formats.md defines the data.
"""

import base64
import functools
import gzip
import hashlib
import json
import sys
import tomllib
import zlib
from collections import Counter, defaultdict, namedtuple
from pathlib import Path

try:
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
except ImportError:
    print("CANNOT CHECK: install the Python package cryptography", file=sys.stderr)
    sys.exit(2)

NOT_CHECKED = """Not checked:
- whether the newest entries were removed, except requests that a given CHECKPOINT covers
- the servers' times, and the order of entries outside THSM_REQ
- the approvals of rosters, and whether a sender was retired or could use the token
- the states of keys, which dealing was in force, policies, guards and backups
- whether the shares combine to the signatures, and whether every request has a result
- the formats of other fields, accusations, and the auditors' receipts"""

STREAMS = ("THSM_KEY", "THSM_REQ", "THSM_SHARE", "THSM_AUDIT")
RECORDS = ("proposed", "redealt", "refreshed", "joint-recorded")
CURVES = {"p256": (ec.SECP256R1(), hashes.SHA256()), "p384": (ec.SECP384R1(), hashes.SHA384())}
MALFORMED = (LookupError, TypeError, ValueError, AttributeError, RecursionError)

Member = namedtuple("Member", "role name key")
Message = namedtuple("Message", "stream seq sender body hash")


class Finding(Exception):
    pass


def require(condition, text):
    if not condition:
        raise Finding(text)


def sha256(data):
    return hashlib.sha256(data).digest()


def unbase64(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def parts_of(body):
    """Each part of a message for several keys reads as an ordinary message."""
    return [part | body for part in body.get("parts", [{}])]


def read_cluster(file):
    """Returns the cluster's name, and everyone who was ever a member, by identity key id."""
    cluster = tomllib.loads(file.read_text("utf-8"))
    roles = ("node", "client", "operator", "auditor")
    entries = [entry | {"role": role} for role in roles for entry in cluster.get(role, [])]
    stored = [json.loads(one.read_bytes()) for one in file.parent.glob(f"{file.stem}.roster-*.json")]
    for roster in cluster.get("roster", {}).get("change", []) + stored:
        entries += json.loads(roster["proposal"]).get("add", [])
    members = {}
    for entry in entries:
        raw = unbase64(entry["identity"])
        key = Ed25519PublicKey.from_public_bytes(raw)
        members[sha256(raw).hex()[:16]] = Member(entry["role"], entry["name"], key)
    return cluster["name"], members


def verify_signature(record, request, data, signature):
    """Verifies a threshold signature like any other signature of its algorithm."""
    algorithm, encoding = record["algorithm"], request["encoding"]
    if (algorithm, encoding) == ("ed25519", "eddsa"):
        Ed25519PublicKey.from_public_bytes(unbase64(record["public"])[:32]).verify(signature, data)
    elif algorithm in CURVES and encoding == "ecdsa":
        curve, digest = CURVES[algorithm]
        size = digest.digest_size
        point = b"\4" + unbase64(record["public"])[: 2 * size]
        r, s = int.from_bytes(signature[:size]), int.from_bytes(signature[size:])
        # ECDSA takes a digest of any length, but this library does not.
        data, mode = data[:size].rjust(size, b"\0"), ec.ECDSA(utils.Prehashed(digest))
        key = ec.EllipticCurvePublicKey.from_encoded_point(curve, point)
        key.verify(utils.encode_dss_signature(r, s), data, mode)
    else:
        require(algorithm == "rsa", "its algorithm or encoding is unknown to this program")
        e, n = (int.from_bytes(unbase64(record[name])) for name in ("publicExponent", "modulus"))
        if encoding in ("pkcs1v15", "pss", "checkpoint"):
            digest = getattr(hashes, request.get("hash", "sha256").upper())()
            pss = padding.PSS(padding.MGF1(digest), padding.PSS.AUTO)
            pad = pss if encoding == "pss" else padding.PKCS1v15()
            key = rsa.RSAPublicNumbers(e, n).public_key()
            key.verify(signature, data, pad, utils.Prehashed(digest))
            return
        if encoding == "pkcs1v15-opaque":
            data = b"\0\1" + (b"\0" + data).rjust((n.bit_length() + 7) // 8 - 2, b"\xff")
        else:
            require(encoding in ("raw", "decrypt"), "its encoding is unknown to this program")
        if pow(int.from_bytes(signature), e, n) != int.from_bytes(data):
            raise InvalidSignature


class Audit:
    def __init__(self, cluster_file):
        self.name, self.members = read_cluster(cluster_file)
        self.findings, self.counts = [], Counter()
        self.messages = []  # those with a valid signature
        self.leaves = []  # the message hash of each entry of THSM_REQ
        self.chains = {}  # (sender, session, n) -> message hash
        self.public_keys = {}  # key id -> its first record with a public key
        self.dealings = defaultdict(list)  # (key id, epoch) -> records
        self.requests = {}  # (client, rid) -> request
        self.answers = defaultdict(set)  # (client, rid of the first attempt) -> (party, node)
        self.covered = 0  # the size of the largest checkpoint

    def attempt(self, place, check, *arguments):
        try:
            check(*arguments)
        except Finding as finding:
            self.findings.append(f"{place}: {finding}")
        except InvalidSignature:
            self.findings.append(f"{place}: a signature is invalid")
        except MALFORMED as error:
            self.findings.append(f"{place}: it is malformed ({error!r:.80})")

    def read_stream(self, export, stream, listed, bounds):
        if bounds["first"] != 1:
            raise ValueError(f"{stream} does not start at entry 1: export it with its archive")
        plain, packed = export / f"{stream}.ndjson", export / f"{stream}.ndjson.gz"
        is_packed = packed.exists() and not plain.exists()
        data = gzip.decompress(packed.read_bytes()) if is_packed else plain.read_bytes()
        lines = data.splitlines()
        if listed != {"entries": len(lines), "sha256": sha256(data).hex()}:
            self.findings.append(f"{stream}: it differs from manifest.json")
        entries = [json.loads(line) for line in lines]
        numbers = [entry["seq"] for entry in entries]
        if len(numbers) != bounds["last"] or numbers != list(range(1, len(numbers) + 1)):
            self.findings.append(f"{stream}: entries are missing or out of order")
        for entry in entries:
            if stream == "THSM_REQ":
                self.leaves.append("")
            self.attempt(f"{stream} {entry['seq']!r}", self.read_message, stream, entry)

    def read_message(self, stream, entry):
        require("junk" not in entry, "it is junk")
        is_text = "payloadBase64url" not in entry
        payload = entry["payload"].encode() if is_text else unbase64(entry["payloadBase64url"])
        signed = b"\0".join([b"thsm/v1", stream.encode(), entry["subject"].encode(), sha256(payload)])
        kind, key_id, signature = entry["signature"].split(" ")
        message_hash = sha256(signed + unbase64(signature)).hex()
        if stream == "THSM_REQ":
            self.leaves[-1] = message_hash
        sender = self.members.get(key_id)
        require(kind == "ed25519" and sender, "its signer is in none of your cluster's files")
        sender.key.verify(unbase64(signature), signed)
        body = json.loads(payload)
        # An answer also names a client, and an accusation or a clearance also names a node.
        named = next((role for role in ("operator", "auditor", "node") if role in body), "client")
        role = "client" if body.get("type") == "misbehaviour" else named
        role = {"THSM_REQ": "client", "THSM_SHARE": "node"}.get(stream, role)
        is_author = (sender.role, sender.name) == (role, body[role])
        require(is_author, f"{sender.name} has signed it in another member's name")
        message = Message(stream, int(entry["seq"]), sender, body, message_hash)
        self.messages.append(message)
        self.index(message)

    def index(self, message):
        """STREAMS has the requests before the answers, which this relies on."""
        body = message.body
        if "n" in body:
            known = self.chains.setdefault(self.link(message, body["n"]), message.hash)
            require(known == message.hash, f"{message.sender.name} has forked its chain")
        if message.stream == "THSM_KEY" and body["type"] in RECORDS:
            self.dealings[body["key"], body["epoch"]].append(body)
            # No later dealing may change the public key. The nodes generate it after `proposed`.
            if "modulus" in body or "public" in body:
                self.public_keys.setdefault(body["key"], body)
        for part in parts_of(body):
            if message.stream == "THSM_REQ":
                self.requests.setdefault((part["client"], part["rid"]), part)
            elif message.stream == "THSM_SHARE" and "shares" in part:
                first = self.requests.get((part["client"], part["rid"]), {}).get("of", part["rid"])
                self.answers[part["client"], first].add((part["party"], body["node"]))

    def link(self, message, n):
        """A node has one chain across all streams, and a client has one for each session."""
        is_node = message.sender.role == "node"
        return message.sender.name, None if is_node else message.body["session"], n

    def check_references(self, message):
        body = message.body
        if "n" in body:
            n = body["n"]
            previous = "0" * 64 if n == 1 else self.chains.get(self.link(message, n - 1))
            require(previous, "its predecessor in the chain is missing")
            require(body["prev"] == previous, "its predecessor in the chain differs")
            self.counts["chain links"] += 1
        if message.stream == "THSM_SHARE":
            stored = self.leaves[body["reqSeq"] - 1 : body["reqSeq"]]
            require(stored == [body["request"]], "its request is missing or differs")
        elif message.stream == "THSM_AUDIT" and body["type"] == "result":
            self.check_result(body)
        elif message.stream == "THSM_AUDIT" and body["type"] in ("checkpoint", "checkpoint-tree"):
            text, line = body["note"].split("\n\n")
            message.sender.key.verify(base64.b64decode(line.split()[2])[4:], f"{text}\n".encode())
            self.check_checkpoint(text)

    def check_result(self, result):
        name, key = (result["client"], result["rid"]), result["key"]
        request = self.requests.get(name)
        require(request and request["key"] == key, "its request is missing or for another key")
        require(key in self.public_keys, "its key is missing")
        quorum, answers = set(result["quorum"]), self.answers[name]
        has_quorum = any(
            len(quorum) >= dealing["threshold"]
            and quorum <= {party for party, _ in answers & set(enumerate(dealing["parties"], 1))}
            for dealing in self.dealings[key, result["epoch"]]
        )
        require(has_quorum, "the answers of its quorum are missing")
        record = self.public_keys[key]
        for data, signature in zip(request["inputs"], result["signatures"], strict=True):
            verify_signature(record, request, bytes.fromhex(data), unbase64(signature))
            self.counts[f"{record['algorithm']} signatures"] += 1

    def check_checkpoint(self, note):
        origin, size, root = note.split("\n")[:3]
        cluster, stream, *restart = origin.split("/")
        require((cluster, stream) == (self.name, "THSM_REQ"), "it is a checkpoint of another log")
        size, skipped = int(size), int(restart[0]) - 1 if restart else 0
        require(0 <= size <= len(self.leaves), "requests that it covers are missing")
        is_same = self.root(0, size, skipped) == base64.b64decode(root)
        require(is_same, "the requests differ from this checkpoint")
        self.counts["checkpoints"] += 1
        if not restart:
            self.covered = max(self.covered, size)

    @functools.cache
    def root(self, start, end, skipped):
        """RFC 6962, section 2.1. A restarted tree begins with `skipped` empty entries."""
        if end == start:
            return sha256(b"")
        if end == start + 1:
            return sha256(b"\0" + bytes.fromhex(self.leaves[start] if start >= skipped else ""))
        middle = start + 2 ** ((end - start - 1).bit_length() - 1)
        return sha256(b"\1" + self.root(start, middle, skipped) + self.root(middle, end, skipped))


def main(cluster_file, export, checkpoint=None):
    reading = cluster_file
    try:
        audit = Audit(cluster_file)
        reading = checkpoint
        kept = checkpoint and checkpoint.read_text("utf-8")
        reading = export / "manifest.json"
        manifest = json.loads(reading.read_bytes())
        if manifest["version"] != 1:
            raise ValueError("its version is unknown to this program")
        reading = export / "bounds.json"
        bounds = json.loads(reading.read_bytes())
        if bounds.get("evictions"):
            raise ValueError("the streams had evicted entries, so the log is incomplete")
        settled = {stream: int(bounds[stream]["settled"]) for stream in STREAMS}
        for stream in STREAMS:
            reading = export / stream
            audit.read_stream(export, stream, manifest["streams"][stream], bounds[stream])
    except (OSError, EOFError, zlib.error, *MALFORMED) as error:
        reason = f"{error} is missing" if isinstance(error, KeyError) else error
        print(f"CANNOT CHECK: {reading}: {reason}", file=sys.stderr)
        return 2

    # Later entries may refer to messages that were stored after the export had ended.
    messages = [one for one in audit.messages if one.seq <= settled[one.stream]]
    for one in messages:
        audit.attempt(f"{one.stream} {one.seq}", audit.check_references, one)
    if checkpoint:
        audit.attempt(checkpoint, audit.check_checkpoint, kept)

    counts = "".join(f", {count} {what}" for what, count in sorted(audit.counts.items()))
    print(f"Verified: {len(audit.messages)} messages{counts}")
    print(f"Checkpoints cover {audit.covered} of {len(audit.leaves)} requests.")
    print(NOT_CHECKED)
    if unsettled := len(audit.messages) - len(messages):
        print(f"- anything but the senders of the {unsettled} entries after `settled` in bounds.json")
    for finding in audit.findings:
        print(f"FINDING: {finding}")
    if audit.findings:
        print(f"FAILED: {len(audit.findings)} finding(s)")
        return 1
    if not any(what.endswith(" signatures") for what in audit.counts):
        print("CANNOT CHECK: the export has no threshold signature", file=sys.stderr)
        return 2
    print("PASSED")
    return 0


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    sys.exit(main(*map(Path, sys.argv[1:])))
