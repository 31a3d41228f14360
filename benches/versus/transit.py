"""Ordinary kinds of work in Vault's API. Both servers get the same requests."""

from __future__ import annotations

import base64
import http.client
import json
import os
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from processes import Unmeasured

KEYS, PAGE, VERSIONS, TENANTS = 200, 100, 25, 60
Body = dict[str, Any]


@dataclass(frozen=True)
class Work:
    """What `callers` ask for again and again: paths with their bodies, or with none for a read."""

    about: str
    callers: int
    requests: list[tuple[str, Body | None]]
    connection: str = "keep-alive"


def _random(length: int = 32) -> str:
    return base64.b64encode(os.urandom(length)).decode()


class Transit:
    """A mount of one server."""

    def __init__(self, server: tuple[str, Path], mount: str, token: str) -> None:
        self.address, self._mount, self._token = server[0], mount, token
        trust = ssl.create_default_context(cafile=server[1])
        self._connection = http.client.HTTPSConnection(self.address, timeout=30, context=trust)

    def post(self, path: str, **body: object) -> Any:
        """Returns the `data` of the answer."""
        self._connection.request("POST", f"/v1/{self._mount}/{path}", json.dumps(body), {"X-Vault-Token": self._token})
        answer = self._connection.getresponse()
        text = answer.read()
        if answer.status not in (200, 204):
            raise Unmeasured(f"{self.address} answers {answer.status} to {path}: {text[:200]!r}")
        return json.loads(text or "{}").get("data")

    def _encrypted(self, key: str, rows: list[Body]) -> list[Body]:
        made = self.post(f"encrypt/{key}", batch_input=rows)["batch_results"]
        bound = [{name: it for name, it in row.items() if name != "plaintext"} for row in rows]
        return [{"ciphertext": it["ciphertext"], **row} for it, row in zip(made, bound, strict=True)]

    def prepare(self) -> dict[str, Work]:
        """Creates the keys and the ciphertexts."""
        keys = [f"shape-{number}" for number in range(KEYS)]
        for key in (*keys, "rotated"):
            self.post(f"keys/{key}")
        self.post("keys/derived", derived=True)
        self.post("keys/ecdsa", type="ecdsa-p256")
        self.post("keys/rsa", type="rsa-2048")
        page = [{"plaintext": _random()} for _ in range(PAGE)]
        old: list[Body] = []
        for version in range(VERSIONS):
            old += self._encrypted("rotated", page[version::VERSIONS])
            self.post("keys/rotated/rotate")
        rows = [{**it, "context": _random(8)} for it in page[:TENANTS]]

        def each(path: str, **body: object) -> list[tuple[str, Body | None]]:
            return [(f"{path}/{key}", body) for key in keys]

        def batch(about: str, path: str, items: list[Body]) -> Work:
            return Work(about, 4, [(path, {"batch_input": items})])

        singles, message = each("encrypt", plaintext=_random(), associated_data=_random(12)), {"input": _random()}
        return {
            "1-caller": Work("encrypt 32 bytes", 1, singles),
            "8-callers": Work("encrypt 32 bytes", 8, singles),
            "64-callers": Work("encrypt 32 bytes", 64, singles),
            "32-kib": Work("encrypt 32 KiB", 16, [(f"encrypt/{keys[0]}", {"plaintext": _random(32 << 10)})]),
            "connections": Work("encrypt, with a new connection each", 8, singles, "close"),
            "page": batch(f"encrypt {PAGE} rows", f"encrypt/{keys[0]}", page),
            "page-versions": batch(f"decrypt {PAGE} rows of {VERSIONS} versions", "decrypt/rotated", old),
            "page-rewrap": batch(f"rewrap {PAGE} rows of {VERSIONS} versions", "rewrap/rotated", old),
            "contexts-encrypt": batch(f"encrypt {TENANTS} rows, a context each", "encrypt/derived", rows),
            "contexts-decrypt": batch(
                f"decrypt {TENANTS} rows, a context each", "decrypt/derived", self._encrypted("derived", rows)
            ),
            "data-key": Work("make a data key", 16, each("datakey/plaintext")),
            "hmac": Work("HMAC", 16, each("hmac", **message)),
            "ecdsa": Work("sign with ECDSA P-256", 16, [("sign/ecdsa", message)]),
            "rsa": Work("sign with RSA-2048", 16, [("sign/rsa", message)]),
            "read-key": Work("read a key", 16, [("keys/ecdsa", None)]),
        }

    def written(self, work: Work) -> bytes:
        """Whole requests, with a zero byte between them."""
        requests = []
        for path, body in work.requests:
            method, text = ("GET", "") if body is None else ("POST", json.dumps(body))
            lines = [f"{method} /v1/{self._mount}/{path} HTTP/1.1", f"Host: {self.address}"]
            lines += [f"X-Vault-Token: {self._token}", f"Connection: {work.connection}", f"Content-Length: {len(text)}"]
            requests.append("\r\n".join([*lines, "", text]))
        return "\0".join(requests).encode()
