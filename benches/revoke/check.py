"""Checks in an archive of the audit log that no credential was used after its revocation.

    check.py ARCHIVE VERIFIER_KEY

It uses no code of Conclave: `cryptography` checks the signature, `pymerkle` the tree, and `protobuf` reads the records.
"""

from __future__ import annotations

import base64
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet
from pymerkle import InmemoryTree

# Fields and values of `AuditRecord`, in proto/conclave/store/v1/audit.proto.
OUTCOME, CREDENTIAL_ID, REMOVED_RULES = 15, 28, 36
ALLOWED = 1
BUNDLE_LEAVES = 256


def signed_tree(archive: Path, verifier_key: str) -> tuple[int, bytes]:
    """The size and the root in the checkpoint (C2SP signed-note). The first signature is the cluster's."""
    key = Ed25519PublicKey.from_public_bytes(base64.b64decode(verifier_key.split("+", 2)[2])[1:])
    text, signatures = (archive / "checkpoint").read_bytes().split(b"\n\n")
    try:
        key.verify(base64.b64decode(signatures.split()[2])[4:], text + b"\n")
    except InvalidSignature:
        sys.exit("this key has not signed the checkpoint")
    _, size, root = text.split(b"\n")[:3]
    return int(size), base64.b64decode(root)


def leaves(archive: Path, size: int) -> Iterator[bytes]:
    """The encoded records (C2SP tlog-tiles), of a log with at most 256,000 records."""
    for first in range(0, size, BUNDLE_LEAVES):
        partial = f".p/{size - first}" if size - first < BUNDLE_LEAVES else ""
        bundle = (archive / f"tile/entries/{first // BUNDLE_LEAVES:03}{partial}").read_bytes()
        while bundle:
            end = 2 + int.from_bytes(bundle[:2], "big")
            yield bundle[2:end]
            bundle = bundle[end:]


def fields(leaf: bytes) -> dict[int, list]:
    """The values of each field, by its number."""
    found = defaultdict(list)
    for field in UnknownFieldSet(Empty.FromString(leaf)):
        found[field.field_number].append(field.data)
    return found


def check(archive: Path, verifier_key: str) -> None:
    """Prints each finding, and exits with 1 if a check fails."""
    size, root = signed_tree(archive, verifier_key)
    print(f"  cryptography: the cluster has signed a log of {size} records")
    encoded = list(leaves(archive, size))
    if InmemoryTree.init_from_entries(encoded).get_root() != root:
        sys.exit("the records do not have the signed root")
    print("  pymerkle: the records have the signed root, so no record is missing or changed")
    allowed = [(at, record) for at, record in enumerate(map(fields, encoded)) if record[OUTCOME] == [ALLOWED]]
    removed = [(at, rule.decode().split()) for at, record in allowed for rule in record[REMOVED_RULES]]
    revoked = [(at, words[2]) for at, words in removed if words[0] == "credential"]
    if not revoked:
        sys.exit("the log has no revocation")
    for revocation, id in revoked:
        uses = [at for at, record in allowed if record[CREDENTIAL_ID] == [bytes.fromhex(id)]]
        late = sum(at > revocation for at in uses)
        print(f"  protobuf: record {revocation} revokes {id[:8]}. Uses before: {len(uses) - late}. Uses after: {late}")
        if late:
            sys.exit("a use followed the revocation")


if __name__ == "__main__":
    check(Path(sys.argv[1]), sys.argv[2])
