"""Google Cloud KMS, by its REST reference. An import job and an import each need one more look before they are ready."""

import base64
import gzip
import hashlib
import re
import struct
from functools import cache

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding

from .wire import TOKEN, Refused, Request, b64, certificate, page, pem, rsa_key, unwrap

KEY, VERSION = r"/cryptoKeys/([\w-]+)", r"/cryptoKeys/([\w-]+)/cryptoKeyVersions/(\d+)"
ROUTES = [
    ("GET", "/cryptoKeys", "ListKeys"), ("POST", "/cryptoKeys", "CreateKey"), ("GET", KEY, "GetKey"),
    ("GET", KEY + "/cryptoKeyVersions", "ListVersions"), ("POST", KEY + "/cryptoKeyVersions:import", "Import"),
    ("POST", KEY + ":updatePrimaryVersion", "UpdatePrimary"), ("PATCH", VERSION, "Update"),
    ("POST", VERSION + ":destroy", "Destroy"), ("POST", VERSION + ":restore", "Restore"),
    ("POST", "/importJobs", "CreateJob"), ("GET", r"/importJobs/([\w-]+)", "GetJob"),
]
# The SDK sends the numbers of enums.
HSM, RSA_OAEP_4096_SHA256_AES_256, ENCRYPT_DECRYPT = 2, 4, 1
STATES = {1: "ENABLED", 2: "DISABLED"}
# The purpose of each algorithm, and the bits of its material.
ALGORITHMS = {1: (1, 256), 32: (9, 256), 12: (5, 256), 13: (5, 384), 5: (5, 2048), 8: (6, 2048), 37: (6, 2048)}


class Google:
    def __init__(self) -> None:
        self.rings: dict[str, KeyRing] = {}

    def route(self, request: Request):
        assert request.headers["authorization"] == f"Bearer {TOKEN}"
        ring, rest = re.fullmatch(r"/v1/(projects/[^/]+/locations/[^/]+/keyRings/[^/]+)(.*)", request.path).groups()
        found = ((name, re.fullmatch(pattern, rest)) for method, pattern, name in ROUTES if method == request.method)
        name, match = next(it for it in found if it[1])
        return name, lambda: getattr(find(self.rings, ring), name)(request, *match.groups())

    def refusal(self, it: Refused) -> dict:
        return {"error": {"code": it.status, "status": it.code, "message": it.message}}


class KeyRing:
    def __init__(self, name: str) -> None:
        self.name, self.keys, self.jobs = name, {}, {}
        # Tests replace it to lie.
        self.attest = attestation

    def add(self, name: str, **fields) -> dict:
        self.keys[name] = {"name": f"{self.name}/cryptoKeys/{name}", "createTime": "2024-01-01T00:00:00Z", "purpose": ENCRYPT_DECRYPT,
                           "versionTemplate": {"algorithm": 1}, "labels": {}, "versions": [], "primary": None, **fields}
        return self.keys[name]

    def add_version(self, name: str, material: bytes, **fields) -> dict:
        key = self.keys[name]
        key["versions"].append({"name": f"{key['name']}/cryptoKeyVersions/{len(key['versions']) + 1}", "state": "ENABLED", "material": material, **fields})
        return key["versions"][-1]

    def ListKeys(self, request: Request) -> dict:
        return paged("cryptoKeys", list(self.keys.values()), request)

    def GetKey(self, _, name: str) -> dict:
        return shown(find(self.keys, name))

    def CreateKey(self, request: Request) -> dict:
        name, key = request.query["cryptoKeyId"], request.json()
        assert re.fullmatch(r"[\w-]{1,63}", name) and request.query["skipInitialVersionCreation"] == "true" and key["importOnly"]
        assert key["versionTemplate"]["protectionLevel"] == HSM and ALGORITHMS[key["versionTemplate"]["algorithm"]][0] == key["purpose"]
        assert all(re.fullmatch("[a-z0-9_-]{1,63}", it) for pair in key["labels"].items() for it in pair)
        if name in self.keys:
            raise Refused(409, "ALREADY_EXISTS", f"the key {name} exists")
        return shown(self.add(name, **key))

    def ListVersions(self, request: Request, name: str) -> dict:
        versions = find(self.keys, name)["versions"]
        answer = paged("cryptoKeyVersions", versions[::-1], request)
        for it in versions:
            it["state"] = it["state"].replace("PENDING_IMPORT", "ENABLED")
        return answer

    def CreateJob(self, request: Request) -> dict:
        name = request.query["importJobId"]
        assert re.fullmatch(r"[\w-]{1,63}", name) and request.json() == {"importMethod": RSA_OAEP_4096_SHA256_AES_256, "protectionLevel": HSM}
        if name in self.jobs:
            raise Refused(409, "ALREADY_EXISTS", f"the job {name} exists")
        self.jobs[name] = {"name": f"{self.name}/importJobs/{name}", "state": "PENDING_GENERATION"}
        return self.jobs[name]

    def GetJob(self, _, name: str) -> dict:
        job, key = find(self.jobs, name), rsa_key("google", 4096)
        self.jobs[name] = {**job, "state": "ACTIVE", "publicKey": {"pem": pem(key.public_key())}, "attestation": self.attest(job["name"], key)}
        return job

    def Import(self, request: Request, name: str) -> dict:
        asked, key = request.json(), find(self.keys, name)
        assert self.jobs[asked["importJob"].removeprefix(f"{self.name}/importJobs/")]["state"] == "ACTIVE"
        assert asked["algorithm"] == key["versionTemplate"]["algorithm"]
        material = unwrap(rsa_key("google", 4096), hashes.SHA256(), base64.b64decode(asked["wrappedKey"]))
        bits = serialization.load_der_private_key(material, None).key_size if key["purpose"] in (5, 6) else len(material) * 8
        assert bits == ALGORITHMS[asked["algorithm"]][1]
        if into := asked.get("cryptoKeyVersion"):
            version = self.version(name, into.rpartition("/")[2], "DESTROYED")
            assert version["material"] == material, "only the same material can come back"
        else:
            version = self.add_version(name, material)
        version.update(state="PENDING_IMPORT", importJob=asked["importJob"])
        return shown(version)

    def UpdatePrimary(self, request: Request, name: str) -> dict:
        key = find(self.keys, name)
        assert key["purpose"] == ENCRYPT_DECRYPT
        key["primary"] = self.version(name, request.json()["cryptoKeyVersionId"], "ENABLED")
        return shown(key)

    def Update(self, request: Request, name: str, number: str) -> dict:
        assert request.query["updateMask"] == "state"
        return self.version(name, number, "ENABLED", "DISABLED").update(state=STATES[request.json()["state"]]) or {}

    def Destroy(self, _, name: str, number: str) -> dict:
        return self.version(name, number, "ENABLED", "DISABLED").update(state="DESTROY_SCHEDULED") or {}

    def Restore(self, _, name: str, number: str) -> dict:
        return self.version(name, number, "DESTROY_SCHEDULED").update(state="DISABLED") or {}

    def version(self, name: str, number: str, *states: str) -> dict:
        it = find(self.keys, name)["versions"][int(number) - 1]
        if it["state"] not in states:
            raise Refused(400, "FAILED_PRECONDITION", f"the version is {it['state']}")
        return it


@cache
def issued(name: str, issuer: str) -> str:
    return pem(certificate(name, rsa_key(name), rsa_key(issuer), issuer))


def roots() -> str:
    return issued("maker", "maker") + issued("owner", "owner")


def attestation(resource: str, key, changes: dict[int, bytes] | None = None, signer: str = "partition", owner: str = "owner") -> dict:
    """In the format CAVIUM_V2. `changes` replaces attributes of the private key."""
    modulus = key.public_key().public_numbers().n.to_bytes(key.key_size // 8)
    both = {0x102: b"0" * 64 + hashlib.sha256(resource.encode()).hexdigest().encode(), 0x120: modulus, 0x163: b"\1"}

    def encode(attributes: dict[int, bytes]) -> bytes:
        data = b"".join(struct.pack(">II", name, len(value)) + value for name, value in attributes.items())
        return struct.pack(">III", 7, len(attributes), len(data)) + data

    public, private = encode({0: b"\2", 0x162: b"\1", **both}), encode({0: b"\3", 0x162: b"\0", **both, **(changes or {})})
    body = struct.pack(">HHHH", 1, 3, 8, 8 + len(public)) + public + private
    signed = struct.pack(">IIII", 0, 3, 32 + len(body) + 256, len(body)) + bytes(16) + body
    chains = {"caviumCerts": [issued("partition", "card"), issued("card", "maker")], "googlePartitionCerts": [issued("partition", owner)]}
    content = gzip.compress(signed + rsa_key(signer).sign(signed, padding.PKCS1v15(), hashes.SHA256()))
    return {"format": "CAVIUM_V2_COMPRESSED", "content": b64(content), "certChains": chains}


def shown(it: dict) -> dict:
    return {name: shown(value) if name == "primary" else value for name, value in it.items() if name not in ("versions", "material") and value}


def paged(name: str, items: list[dict], request: Request) -> dict:
    items, token = page(items, request.query.get("pageToken"), min(int(request.query["pageSize"]), 1000))
    return {name: [shown(it) for it in items], "nextPageToken": token or ""}


def find(things: dict, name: str):
    if name not in things:
        raise Refused(404, "NOT_FOUND", f"{name} was not found")
    return things[name]
