"""Azure Key Vault and Managed HSM, by their REST reference and the specification of BYOK."""

import base64
import itertools
import json
import os
import re
import time

from cryptography.hazmat.primitives import hashes, serialization

from .wire import TOKEN, Refused, Request, page, rsa_key, unwrap

ROUTES = [
    ("GET", r"/keys", "ListKeys"), ("GET", r"/deletedkeys", "ListDeletedKeys"),
    ("GET", r"/keys/([\w-]+)/versions", "ListVersions"), ("GET", r"/keys/([\w-]+)/?", "GetKey"),
    ("GET", r"/deletedkeys/([\w-]+)", "GetDeletedKey"), ("POST", r"/deletedkeys/([\w-]+)/recover", "Recover"),
    ("PUT", r"/keys/([\w-]+)", "Import"), ("PATCH", r"/keys/([\w-]+)/(\w+)", "Update"), ("DELETE", r"/keys/([\w-]+)", "Delete"),
]
KEK = "conclave-kek"


class Azure:
    def __init__(self) -> None:
        self.vaults: dict[str, Vault] = {}

    def route(self, request: Request):
        assert request.headers["authorization"] == f"Bearer {TOKEN}" and request.query["api-version"]
        found = ((name, re.fullmatch(pattern, request.path)) for method, pattern, name in ROUTES if method == request.method)
        name, match = next(it for it in found if it[1])
        return name, lambda: getattr(self.vaults[request.host], name)(request, *match.groups())

    def refusal(self, it: Refused) -> dict:
        return {"error": {"code": it.code, "message": it.message}}


class Vault:
    def __init__(self, host: str) -> None:
        self.host, self.kek = host, rsa_key("azure", 3072)
        # The versions of each key, the oldest first.
        self.keys: dict[str, list[dict]] = {}
        self.deleted: dict[str, list[dict]] = {}
        self.clock = itertools.count(int(time.time()) - 100_000)
        self.add(KEK, b"", "RSA-HSM")

    def add(self, name: str, material: bytes, kty: str = "oct-HSM", tags: dict | None = None) -> dict:
        it = {"kid": f"https://{self.host}/keys/{name}/{os.urandom(16).hex()}", "material": material, "kty": kty, "tags": tags or {},
              "attributes": {"enabled": True, "created": next(self.clock)}}
        self.keys.setdefault(name, []).append(it)
        return it

    def ListKeys(self, request: Request) -> dict:
        return self.paged(request, list(self.keys.items()), lambda it: {**properties(it[1][-1]), "kid": f"https://{self.host}/keys/{it[0]}"})

    def ListDeletedKeys(self, request: Request) -> dict:
        return self.paged(request, list(self.deleted.items()), lambda it: {**properties(it[1][-1]), "recoveryId": f"https://{self.host}/deletedkeys/{it[0]}"})

    def ListVersions(self, request: Request, name: str) -> dict:
        return self.paged(request, sorted(self.keys.get(name, []), key=lambda it: it["kid"]), properties)

    def GetKey(self, _, name: str) -> dict:
        it = find(self.keys, name)[-1]
        if not it["attributes"]["enabled"]:
            raise Refused(403, "Forbidden", "Operation get is not allowed on a disabled key.")
        modulus = self.kek.public_key().public_numbers().n.to_bytes(self.kek.key_size // 8)
        public = {"n": base64.urlsafe_b64encode(modulus).decode().rstrip("="), "e": "AQAB", "key_ops": ["import"]} if name == KEK else {}
        return {"key": {"kid": it["kid"], "kty": it["kty"], **public}, "attributes": it["attributes"], "tags": it["tags"]}

    def GetDeletedKey(self, _, name: str) -> dict:
        return {"key": {"kid": find(self.deleted, name)[-1]["kid"]}}

    def Import(self, request: Request, name: str) -> dict:
        if name in self.deleted:
            raise Refused(409, "Conflict", "the key is deleted, and can be recovered")
        key = request.json()["key"]
        blob = json.loads(decode(key["key_hsm"]))
        assert re.fullmatch("[0-9a-zA-Z-]{1,127}", name) and blob["schema_version"] == "1.0.0" and key["key_ops"]
        assert blob["header"] == {"kid": self.keys[KEK][-1]["kid"], "alg": "dir", "enc": "CKM_RSA_AES_KEY_WRAP"}
        material = unwrap(self.kek, hashes.SHA1(), decode(blob["ciphertext"]))
        if key["kty"] == "oct-HSM":
            assert len(material) == 32 and "managedhsm" in self.host
        else:
            private = serialization.load_der_private_key(material, None)
            assert (key["kty"], key.get("crv")) == (("EC-HSM", f"P-{private.key_size}") if hasattr(private, "curve") else ("RSA-HSM", None))
        self.add(name, material, key["kty"], request.json()["tags"])
        return self.GetKey(request, name)

    def Update(self, request: Request, name: str, version: str) -> dict:
        assert request.json().keys() == {"attributes"}
        next(it for it in find(self.keys, name) if it["kid"].endswith(version))["attributes"].update(request.json()["attributes"])
        return {}

    def Delete(self, _, name: str) -> dict:
        self.deleted[name] = find(self.keys, name)
        return self.keys.pop(name) and {}

    def Recover(self, _, name: str) -> dict:
        self.keys[name] = find(self.deleted, name)
        return self.deleted.pop(name) and {}

    def paged(self, request: Request, items: list, show) -> dict:
        items, token = page(items, request.query.get("$skiptoken"), 25)
        link = token and f"https://{self.host}{request.path}?api-version={request.query['api-version']}&$skiptoken={token}"
        return {"value": [show(it) for it in items], "nextLink": link}


def properties(version: dict) -> dict:
    return {name: version[name] for name in ("kid", "attributes", "tags")}


def find(keys: dict, name: str) -> list[dict]:
    if name not in keys:
        raise Refused(404, "KeyNotFound", f"there is no key {name}")
    return keys[name]


def decode(text: str) -> bytes:
    assert re.fullmatch(r"[\w-]+", text), "base64url without padding"
    return base64.urlsafe_b64decode(text + "==")
