#!/usr/bin/env python3
"""Writes prss.json, by a second implementation of `prss` that shares no code with src/.

Follows "ECDSA P-256" in docs/security/cryptography.md, and the encodings in
docs/reference/formats.md, with Python's standard library. Usage: python3 test/vectors/prss.py [FILE]
"""
import hashlib
import hmac
import itertools
import json
import math
import pathlib
import sys
from fractions import Fraction


# AES-256 (FIPS 197), which the standard library lacks.


def double(a):
    return (a << 1) ^ (0x11B if a & 0x80 else 0)


def substitution_box():
    powers = [1]  # of the generator 3
    while len(powers) < 255:
        powers.append(powers[-1] ^ double(powers[-1]))
    box = [0x63] * 256
    for exponent, a in enumerate(powers):
        inverse = powers[-exponent]
        for shift in range(5):
            box[a] ^= (inverse << shift | inverse >> (8 - shift)) & 0xFF
    return box


BOX = substitution_box()


def xor(a, b):
    return bytes(x ^ y for x, y in zip(a, b))


def aes256(key, block):
    schedule = key
    for i in range(8, 60):
        word = schedule[-4:]
        if i % 4 == 0:
            word = bytes(BOX[a] for a in word)
        if i % 8 == 0:
            word = xor(word[1:] + word[:1], [1 << (i // 8 - 1), 0, 0, 0])
        schedule += xor(schedule[-32:-28], word)
    state = xor(block, schedule)
    for number in range(1, 15):
        state = [BOX[state[5 * i % 16]] for i in range(16)]
        if number < 14:
            state = [
                double(c[i] ^ c[i - 3]) ^ c[i - 3] ^ c[i - 2] ^ c[i - 1]
                for c in (state[at : at + 4] for at in range(0, 16, 4))
                for i in range(4)
            ]
        state = xor(state, schedule[16 * number :])
    return state


# FIPS 197, appendix C.3
assert aes256(bytes(range(32)), bytes(range(0, 256, 17))).hex() == "8ea2b7ca516745bfeafc49904b496089"


class Curve:
    """y^2 = x^3 - 3x + b modulo p. The neutral point is None."""

    def __init__(self, name, size, p, q, G):
        self.name, self.size, self.p, self.q, self.G = name, size, p, q, G
        assert self.times(q - 1, G) == (G[0], p - G[1])

    def add(self, P, Q):
        if P is None or Q is None:
            return P or Q
        if P == Q:
            slope = (3 * P[0] ** 2 - 3) * pow(2 * P[1], -1, self.p)
        elif P[0] == Q[0]:
            return None
        else:
            slope = (Q[1] - P[1]) * pow(Q[0] - P[0], -1, self.p)
        x = (slope**2 - P[0] - Q[0]) % self.p
        return x, (slope * (P[0] - x) - P[1]) % self.p

    def times(self, scalar, P):
        result = None
        for bit in bin(scalar % self.q)[2:]:
            result = self.add(result, result)
            if bit == "1":
                result = self.add(result, P)
        return result

    def scalar(self, fraction):
        return fraction.numerator * pow(fraction.denominator, -1, self.q) % self.q

    def encode(self, *numbers):
        return b"".join(number.to_bytes(self.size, "big") for number in numbers)

    def public(self, scalar):
        return self.encode(*self.times(scalar, self.G))


P256 = Curve(
    "p256",
    32,
    2**256 - 2**224 + 2**192 + 2**96 - 1,
    0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551,
    (
        0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
        0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
    ),
)
P384 = Curve(
    "p384",
    48,
    2**384 - 2**128 - 2**96 + 2**32 - 1,
    0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFC7634D81F4372DDF581A0DB248B0A77AECEC196ACCC52973,
    (
        0xAA87CA22BE8B05378EB1C71EF320AD746E1D3B628BA79B9859F741E082542A385502F25DBF55296C3A545E3872760AB7,
        0x3617DE4A96262C6F5D9E98BF9292DC29F8F41DBD289A147CE9DA3113B5F0B8C00A60B1CE1D7E819D7A431D7C90EA0E5F,
    ),
)


def fixed(name, length):
    """Reproducible bytes, so that the vectors can be written again."""
    return hashlib.shake_256(name.encode()).digest(length)


def integer(data):
    return int.from_bytes(data, "big")


def framed_hash(*arguments):
    """H*"""
    return hashlib.sha256(b"".join(len(a).to_bytes(4, "big") + a for a in arguments)).digest()


def mac(key, data):
    return hmac.digest(key, data, "sha256")


def evaluate(coefficients, Z):
    return sum(c * Z**l for l, c in enumerate(coefficients))


def lagrange(members, i):
    return math.prod(Fraction(l, l - i) for l in members if l != i)


def sigma_of(S, t):
    if len(S) == 2 * t + 1:
        windows = [S[at : at + t + 1] for at in range(t + 1)]
        return math.lcm(*(lagrange(window, i).denominator for window in windows for i in window))
    return math.lcm(*(math.prod(l - i for l in S if l != i) for i in S))


class Dealing:
    def __init__(self, curve, k, n):
        self.curve, self.k, self.n, self.t = curve, k, n, (k - 1) // 2
        self.title = f"{curve.name}, {k} of {n}"
        f = [integer(fixed(f"{self.title} coefficient {l}", 64)) for l in range(self.t + 1)]
        # x[0] is the private key.
        self.x = [evaluate(f, i) % curve.q for i in range(n + 1)]
        sets = itertools.combinations(range(1, n + 1), self.t)
        self.K = {T: fixed(f"{self.title} subset key {list(T)}", 32) for T in sets}
        label = f"thsm/v1 {curve.name} subset key".encode()
        self.P = b"".join([*map(curve.public, self.x), *(mac(K, label) for K in self.K.values())])

    def context(self, request, S):
        label = f"thsm/v1 {self.curve.name}-prss 1".encode()
        record = framed_hash(bytes([self.k, self.n]), self.P)
        return framed_hash(label, record, request.encode(), bytes(S))

    def integers(self, T, context, name, j):
        """alpha, beta, the gammas and the deltas of one subset key."""
        width, last = (40, 5 * self.t + 4) if self.curve is P256 else (56, 7 * self.t + 6)
        seed = mac(self.K[T], context)
        blocks = b"".join(aes256(seed, name[:14] + bytes([j, c])) for c in range(last + 1))
        alpha, beta, *masks = (integer(blocks[at : at + width]) for at in range(0, len(blocks), width))
        return alpha, beta, masks[: self.t], masks[self.t :]

    def sign(self, context, S, j, digest):
        curve, q = self.curve, self.curve.q
        h = integer(digest[: curve.size]) % q
        name = hashlib.sha256(context + bytes([j]) + curve.encode(h)).digest()
        a, b, z, z_prime = (dict.fromkeys([0, *S], 0) for _ in range(4))
        for T in self.K:
            alpha, beta, gammas, deltas = self.integers(T, context, name, j)
            for Z in a:
                p_T = math.prod(l - Z for l in T)
                a[Z] += p_T * alpha
                b[Z] += p_T * beta
                z[Z] += p_T * evaluate([0, *gammas], Z)
                z_prime[Z] += p_T * evaluate([0, *deltas], Z)
        sigma = sigma_of(S, self.t)
        R = curve.times(sigma * a[0], curve.G)
        r = R[0] % q
        w = {i: (b[i] * sigma * a[i] + z[i]) % q for i in S}
        v = {i: (b[i] * h + r * b[i] * self.x[i] + z_prime[i]) % q for i in S}
        quorum = S[: self.k]
        w0, v0 = (sum(lagrange(quorum, i) * values[i] for i in quorum) for values in (w, v))
        s = curve.scalar(v0 / w0)
        assert s == curve.scalar(Fraction(h + r * self.x[0], sigma * a[0]))
        return {
            "digest": digest.hex(),
            "h": curve.encode(h).hex(),
            "R": curve.encode(*R).hex(),
            "roundMessages": [(name + curve.public(a[i])).hex() for i in S],
            "answers": [curve.encode(r, w[i], v[i]).hex() for i in S],
            "signature": curve.encode(r, s).hex(),
        }

    def tags(self, S, i, words):
        """Those of party i, for each other party."""
        text = f"thsm/v1 {self.curve.name} round tag".encode() + bytes([i]) + hashlib.sha256(words).digest()
        common = ([K for U, K in self.K.items() if i not in U and l not in U] for l in S if l != i)
        return b"".join(hashlib.sha256(b"".join(mac(K, text) for K in keys)).digest()[:16] for keys in common)

    def request(self, S, digests):
        request = fixed(f"{self.title} request {S}", 32).hex()
        context = self.context(request, S)
        inputs = [self.sign(context, S, j, digest) for j, digest in enumerate(digests)]
        sent = zip(*(one["roundMessages"] for one in inputs))
        return {
            "hash": request,
            "parties": S,
            "context": context.hex(),
            "sigma": sigma_of(S, self.t),
            "inputs": inputs,
            "tags": [self.tags(S, i, bytes.fromhex("".join(words))).hex() for i, words in zip(S, sent)],
        }


def vector(curve, k, n, quorum):
    dealing = Dealing(curve, k, n)
    usual, short, long = (fixed(f"digest {size}", size) for size in (curve.size, 20, 64))
    above_q = b"\xff" * curve.size
    return {
        "curve": curve.name,
        "k": k,
        "n": n,
        "privateKey": curve.encode(dealing.x[0]).hex(),
        "shares": [curve.encode(x).hex() for x in dealing.x[1:]],
        "subsetKeys": [{"excluded": T, "key": K.hex()} for T, K in dealing.K.items()],
        "record": dealing.P.hex(),
        # One request for each rule for sigma. A repeated digest must get another nonce.
        "requests": [
            dealing.request(quorum, [usual, usual, short]),
            dealing.request(list(range(1, n + 1)), [long, above_q]),
        ],
    }


if __name__ == "__main__":
    layouts = [(3, 5, [1, 3, 5]), (5, 7, [1, 2, 4, 5, 7])]
    vectors = [vector(curve, *layout) for curve in (P256, P384) for layout in layouts]
    path = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).with_suffix(".json")
    path.write_text(json.dumps(vectors, indent=2) + "\n")
