"""The work of real callers in Vault's API, as `load --operation mixed` has it in Conclave's own."""

from __future__ import annotations

import base64
import http.client
import json
import random
import ssl
from collections.abc import Sequence
from pathlib import Path

from processes import Unmeasured

KEYS = 1000
PRINCIPALS = 16
REQUESTS = 10_007
PLAINTEXT = base64.b64encode(bytes(range(32))).decode()
OPERATIONS = ("encrypt", "decrypt", "encrypt", "decrypt", "datakey/plaintext")


def write(file: Path, address: str, ca: Path, mount: str, tokens: Sequence[str]) -> Path:
    """Writes whole requests, with a zero byte between them. The keys `mixed-1` and so on must exist.

    Vault ignores the context of a key that is not derived, so each message has associated data of its own instead.
    """
    connection = http.client.HTTPSConnection(address, timeout=30, context=ssl.create_default_context(cafile=ca))
    places = range(1, KEYS + 1)
    keys = random.Random(1).choices(places, [1 / place for place in places], k=REQUESTS)
    requests = []
    for turn, key in enumerate(keys):
        operation, token = OPERATIONS[turn % len(OPERATIONS)], tokens[turn % len(tokens)]
        bound = {"associated_data": base64.b64encode(b"order=%d" % turn).decode()}
        body = {} if operation.startswith("datakey") else {"plaintext": PLAINTEXT, **bound}
        if operation == "decrypt":
            connection.request("POST", f"/v1/{mount}/encrypt/mixed-{key}", json.dumps(body), {"X-Vault-Token": token})
            answer = json.load(connection.getresponse())
            if "errors" in answer:
                raise Unmeasured(f"{address} does not encrypt: {answer['errors']}")
            body = {"ciphertext": answer["data"]["ciphertext"], **bound}
        text = json.dumps(body)
        head = f"POST /v1/{mount}/{operation}/mixed-{key} HTTP/1.1\r\nHost: {address}\r\nX-Vault-Token: {token}\r\n"
        requests.append(f"{head}Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}")
    connection.close()
    file.write_bytes("\0".join(requests).encode())
    return file
