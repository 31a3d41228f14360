"""Writes the seeds and the dictionary of each target into the given folder. All come from this repository, or from keys of its tests.

A function here has the name of its target, whose `run` says what the first bytes of an input mean.
"""

import base64
import hashlib
import json
import re
import struct
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from string import Template

from kmip import requests

HERE = Path(__file__).parent
ROOT = HERE.parents[3]
SEPARATOR = b"~|~"
# No edit, and one of each kind.
EDITS = [b"", *(bytes([kind, 0, 0, 40, 1]) for kind in range(6))]
# The formats of chaos/e2e/inputs, with the cheapest encryption, and the empty passphrase.
CONVERSIONS = {
    "rsa.p8": "pkcs8 -topk8 -nocrypt -in cloud.key -outform DER",
    "rsa.p1": "rsa -in cloud.key -traditional -outform DER",
    "rsa.spki": "pkey -in cloud.key -pubout -outform DER",
    "ec.p8": "pkcs8 -topk8 -nocrypt -in app.key -outform DER",
    "ec.sec1": "ec -in app.key -outform DER",
    "ec.pbkdf2": "pkcs8 -topk8 -in app.key -iter 1 -passout pass: -outform DER",
    "ec.scrypt": "pkcs8 -topk8 -in app.key -scrypt -scrypt_N 2 -scrypt_r 1 -passout pass: -outform DER",
    "x25519.p8": "pkey -in all_software_x25519.1.peer -outform DER",
    "certificate.der": "x509 -in app.pem -outform DER",
    "trusted.pem": "x509 -in ca.pem -addtrust serverAuth -trustout",
    "request.pem": "req -new -key app.key -subj /CN=app",
    "revoked.pem": "ca -gencrl -config ca.cnf -name ca -cert ca.pem -keyfile ca.key -md sha256 -crldays 1",
    "chain.p7": "crl2pkcs7 -nocrl -certfile ca.pem -certfile app.pem -outform DER",
    "streamed.p7": "cms -sign -stream -nodetach -in ca.cnf -signer app.pem -inkey app.key -outform DER",
    "plain.p12": "pkcs12 -export -in app.pem -inkey app.key -passout pass: -nomac -keypbe NONE -certpbe NONE",
    "locked.p12": "pkcs12 -export -nocerts -inkey app.key -passout pass: -iter 1",
    "without-mac.p12": "pkcs12 -export -nocerts -inkey app.key -passout pass: -iter 1 -nomac",
}

Seeds = Iterator[bytes]


def parts(*all_parts: bytes) -> bytes:
    return SEPARATOR.join(all_parts)


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def text_of(*patterns: str) -> str:
    return "\n".join(path.read_text() for pattern in patterns for path in sorted(ROOT.glob(pattern)))


def lines_of(name: str) -> list[str]:
    return [line for line in (HERE / name).read_text().splitlines() if line and not line.startswith("#")]


@cache
def stored() -> dict[str, bytes]:
    """The files that release 0.1.0 has left for the tests of compatibility, and their conversions."""
    with tarfile.open(ROOT / "chaos/releases/0.1.0/stored.tar.xz") as archive:
        members = (member for member in archive if member.isfile() and "/node" not in member.name)
        found = {Path(member.name).name: file.read() for member in members if (file := archive.extractfile(member))}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "ca.cnf").write_text("[ca]\ndatabase = /dev/null\n")
        for name in "cloud", "app":
            key = Path(folder, name)
            key.touch(0o600)
            key.write_bytes(found[f"{name}.key"])
            subprocess.run(["ssh-keygen", "-p", "-N", "", "-f", key], check=True, capture_output=True)
            found[f"{name}.ssh"] = key.read_bytes()
        for name, command in CONVERSIONS.items():
            for needed in found.keys() & command.split():
                Path(folder, needed).write_bytes(found[needed])
            found[name] = subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True).stdout
    return found


def kmip() -> Seeds:
    return requests(lines_of("kmip.txt"), stored())


def rules() -> Seeds:
    verbs = "allow|deny|limit|require|enrol|close|admit|issuer|bind|credential|revoke"
    yield from map(str.encode, re.findall(rf"""["`']((?:{verbs}) [^"`'\n]+)""", text_of("crates/core/**/*.rs", "docs/**/*.md")))
    yield f"enrol ann SHA256:{0:043} on a".encode()
    yield f"credential ann {0:032} for a until 2027-03-01T12:00:00Z".encode()
    yield f"revoke certificate {0:064}".encode()
    yield b'deny * decrypt on a when context."a b" = "c""d" and source in fe80::/10'


def manifests() -> Seeds:
    blocks = re.findall(r"(?s)```toml\n(.*?)```", text_of("docs/**/*.md"))
    yield from (block.encode() for block in blocks if "[keys." in block)
    yield b'[keys."a/b"]\nprotection = "hsm"\nexportable = false\nrotate_every = "never"\nlabels = { a = "b" }\n[aliases]\n"a/c" = "a/b"'


def connect() -> Seeds:
    protos = text_of("proto/conclave/v1/*.proto")
    messages = dict(re.findall(r"(?ms)^message (\w+) \{(\}|.*?^\})", protos))
    samples = {"string": "a/b", "bytes": "AQI=", "bool": True, "Timestamp": "2030-01-31T12:00:00Z", "Duration": "1.5s"}

    def sample(kind: str, depth: int) -> object:
        if kind not in messages:
            return {"a": "b"} if kind.startswith("map<") else samples.get(kind.rpartition(".")[2], 1)
        fields = re.findall(r"(?m)^ +(repeated |optional )?(map<.*>|[\w.]+) (\w+) = ", messages[kind]) if depth else []
        return {name: [sample(of, depth - 1)] if label == "repeated " else sample(of, depth - 1) for label, of, name in fields}

    for service, calls in re.findall(r"(?ms)^service (\w+) \{(.*?)^\}", protos):
        for method, request in re.findall(r"rpc (\w+)\((\w+)\)", calls):
            yield parts(f"{service}/{method}".encode(), json.dumps(sample(request, 3)).encode())


def sigv4() -> Seeds:
    for vector in json.loads(text_of("crates/doors/aws/src/tests/vectors.json")).values():
        head = "\n".join([f"POST {vector['uri']}", *vector["headers"]])
        http2 = head.replace("POST ", "POST https://kms.example").replace("Host:", "X:")
        for form in head, http2, head.replace("/kms/", "/kms-xks-proxy/"):
            yield parts(form.encode(), vector["body"].encode())


def doors() -> Seeds:
    uuid = "01010101-0101-0101-0101-010101010101"
    words = {
        "account": f"{int.from_bytes(hashlib.sha256(b't').digest()[:8]) % 10**12:012}",
        "block": b64(bytes(16)),
        "csr": json.dumps(stored()["request.pem"].decode()),
        "digest": b64(b"\1" * 32),
        "id": f'"KeyId":"{uuid}"',
        "message": b64(b"\1" * 18 + b"\0\0\0\1" + bytes(81)),
        "secret": b64(b"CANARY"),
        "signature": b64(b"\1" * 64).rstrip("="),
        "uuid": uuid,
        "xks": f'"requestMetadata":{{"kmsOperation":"Encrypt","kmsRequestId":"{uuid}"}},"encryptionAlgorithm":"AES_GCM"',
    }
    operations = re.findall(r"(?m)^    (\w+) +=>", text_of("crates/doors/aws/src/operations.rs"))
    for line in lines_of("requests.txt") + [f"1 POST {operation} {{$id}}" for operation in operations]:
        algorithm, method, path, *body = Template(line).substitute(words).split(" ", 3)
        if "/" not in path:
            path = f"/\nx-amz-target:TrentService.{path}"
        elif not path.startswith("/"):
            path = f"/v1/{path}"
        for origin in range(5):
            yield bytes([int(algorithm), 2, origin]) + parts(f"{method} {path}".encode(), "".join(body).encode())


def messages() -> Seeds:
    yield from (data[:400] for name, data in stored().items() if name.endswith((".message", ".large")))
    for edit in EDITS:
        yield from (b"m" + bytes([suite]) + parts(edit, b"aad", b"plaintext") for suite in range(1, 5))
        for number in range(3):
            yield b"s" + bytes([number]) + parts(edit, bytes(range(number + 1)), b"wrapped", b"end")
            yield b"v" + bytes([number, number]) + parts(edit, b"aad", b"plaintext")


def shares() -> Seeds:
    head = f"conclave-share-v1\ncluster: {1:032}\nset: {6:032}\ngeneration: 7\ncustodian: ann\nthreshold: 2\ncount: 3\n"
    yield f"{head}share: {bytes(range(1, 114)).hex()}\n".encode()
    for edit in EDITS:
        yield from (b"e" + edit, b"q" + parts(b"\0" + edit, b"\1"))


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    """In protobuf. At the end of a message, it replaces an earlier value."""
    return varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value


def records(golden: list[bytes]) -> Seeds:
    """Each operation, each kind of details, and the largest numbers. crates/record has the numbers of the fields."""
    key = field(1, 30) + field(10, b"payments/card-pan") + field(11, b"\7" * 16) + field(15, 1)
    released = [bytes.fromhex(json.loads(line)["leaf"]) + key for line in stored()["records.json"].splitlines()]
    yield from golden + released
    yield from (leaf + field(number, 2**64 - 1) for leaf in golden for number in (2, 3, 12, 14, 17, 18, 25, 34))
    for operation in re.findall(r"\b([A-Z]\w+),", text_of("crates/record/src/operation.rs")):
        yield from (key + field(9, operation.encode()) + field(number, b"") for number in range(42, 60))


def backups() -> Seeds:
    tables = re.findall(r'(?m)^    \w+ = "([a-z-]+)",', text_of("crates/core/src/rows.rs"))
    leaves = []
    for table, digits in map(str.split, text_of("crates/core/tests/golden/rows.txt").splitlines()):
        row = bytes.fromhex(digits)
        if table == "audit":
            leaves.append(row[12:])
        else:
            yield b"r" + bytes([tables.index(table)]) + row[3:]
    yield from (b"l\xff" + record for record in records(leaves))
    yield from (b"l\1" + parts(*leaves[start : start + 3]) for start in range(len(leaves)))
    yield "".join(
        json.dumps({"sequence": number, "leaf": leaves[number].hex(), "personal": "00"}) + "\n" for number in range(2, 6)
    ).encode()
    for piece, edit in enumerate(EDITS):
        yield from (b"d" + bytes([piece]) + edit, b"d\0" + parts(b"", edit))


def journal() -> Seeds:
    yield b"f" + bytes.fromhex(
        "01 0000000161 000000016b 000000027676 02 0000000161 000000016b 00000000 03 0000000161 0000000161 000000017a"
    )
    for size in 9, 170:
        steps = b"".join(bytes([step, step % 3, size]) for step in range(11))
        yield from (b"d" + bytes([file]) + parts(edit, steps) for file in range(4) for edit in EDITS)


def proofs() -> Seeds:
    yield from (b"\n".join([stored()["record.proof"]] * count) for count in (1, 2))
    yield f"slog\n7\n{b64(bytes(32))}\nbackup-index 1\nbackup-time-ms 1\nbackup-set {0:032}\nbackup-rows {0:064}\n".encode()
    for edit in EDITS:
        yield from (b"e\3" + edit, b"k" + edit, b"p" + struct.pack("<QQ", 3, 7) + edit)


def successions() -> Seeds:
    for edit in EDITS:
        yield from (edit, parts(b"", edit))
    yield parts(b"", b"", b"conclave-handover/1\nfrom 2\nto 3\nresult 0\naudit-key log\nthreshold 2\n")


def files() -> Seeds:
    names = [*CONVERSIONS, "app.key", "ca.pem", "ann.ssh", "ann.ssh.pub", "issuer.json", "alice.identity", "alice.share", "token"]
    point = dict.fromkeys("xyd", b64(b"\1" * 32))
    numbers = dict.fromkeys(["n", "e", "d", "p", "q", "dp", "dq", "qi"], "AQAB")
    keys = [
        {"kty": "EC", "crv": "P-256"} | point,
        {"kty": "OKP", "crv": "X25519"} | point,
        {"kty": "RSA"} | numbers,
        {"kty": "oct", "k": "AQAB"},
    ]
    joined = stored()["ca.pem"] + stored()["certificate.der"]
    without_length = b"\x30\x80" + stored()["plain.p12"][4:] + bytes(2)
    for data in [*(stored()[name] for name in names), *(json.dumps(key).encode() for key in keys), joined, without_length]:
        yield from (b"o" + bytes([reader]) + data for reader in range(6))
        yield from (b"m\0" + data, b"m\2" + base64.encodebytes(data))
    blocks = {"trusted.pem": b"\2\2", "revoked.pem": b"\3\0", "request.pem": b"\4\0"}
    for name, start in (blocks | dict.fromkeys(["ann.ssh", "app.ssh", "cloud.ssh"], b"\0\1")).items():
        yield b"a" + start + base64.b64decode(stored()[name].split(b"-----")[2])
    offer = b64(bytes(range(20)))
    yield f"fHello\r\n> conclave-region-offer:{offer[:9]}=\r\n> {offer[9:]}\r\nBye".encode()
    for kind, use in (0, "sig"), (1, "jwt-svid"), (1, "x509-svid"):
        public = [{"kid": "k", "use": use, "x5c": ["AQAB"]} | key | {"d": None, "k": None} for key in keys]
        yield b"j" + bytes([kind]) + json.dumps({"keys": public}).encode()
    yield b"j\0" + stored()["issuer.json"]
    yield b"n" + parts(b"3233", b"17", b"413", b"61", b"53")
    for text in "> one\r\n\r\n  zwölf\rthree\n", b64(bytes(range(20))), bytes(range(20)).hex():
        yield from (b"t\x08" + text.encode(charset) for charset in ("utf-8", "utf-16", "utf-16-be"))


# With the sources whose texts make the dictionary.
TARGETS: dict[Callable[[], Seeds], list[str]] = {
    kmip: ["doors/kmip/src/**/*"],
    rules: ["core/src/rules/*"],
    manifests: ["manifest/src/parse", "types/src/algorithm", "core/src/rules/*"],
    sigv4: ["doors/aws/src/signature"],
    doors: ["doors/a*/src/**/*", "doors/vault/src/*", "doors/kit/src/**/*"],
    connect: ["doors/json/src/*"],
    messages: [],
    shares: ["crypto/src/share_file"],
    backups: ["record/src/**/*", "core/src/rows"],
    journal: [],
    proofs: ["client/src/proof", "crypto/src/audit"],
    successions: ["crypto/src/succession"],
    files: ["input/src/*"],
}


def main(out: Path) -> None:
    for target, sources in TARGETS.items():
        folder = out / target.__name__ / "seeds"
        folder.mkdir(parents=True, exist_ok=True)
        for number, seed in enumerate(target()):
            (folder / str(number)).write_bytes(seed)
        words = set(re.findall(r'"[\w ./:=#-]{2,32}"', text_of(*(f"crates/{source}.rs" for source in sources)), re.ASCII))
        words |= {f'"{word}"' for word in (SEPARATOR.decode(), 2**32 - 1, 2**63 - 1, 2**64 - 1, r"\xc3\xa9", r"\xff" * 9 + r"\x01")}
        folder.with_name("dictionary").write_text("\n".join(sorted(words)) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
