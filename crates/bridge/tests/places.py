"""One place in each cloud, as its owner sees it. So one test can run in all three."""

import base64
import os
from pathlib import Path

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding

from fakes import Clouds, aws, azure, google
from fakes.wire import Refused, b64, pem, seal, unseal


class AtAws:
    cloud = "aws"

    def __init__(self, clouds: Clouds, name: str, _: Path) -> None:
        self.aws, self.region = clouds.aws, name
        self.options = ["--aws", f"{aws.ACCOUNT}/{name}", "--trust-bridge", "app"]

    def call(self, operation: str, name: str = "", **data) -> dict:
        key = {"KeyId": self.key(name)["Arn"]} if name else {}
        return self.aws.call(self.region, operation, **key, **data)

    def key(self, name: str) -> dict:
        return self.aws.record(self.region, f"alias/conclave-{name}")

    def count(self) -> int:
        return len(self.call("ListKeys", Limit=1000)["Keys"])

    def materials(self, name: str) -> list[bytes]:
        key = self.key(name)
        if private := key.get("_private_key"):
            return [private.private_bytes(serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())]
        return [key["_hmac_key"]] if "_hmac_key" in key else [it["bytes"] for it in key["materials"].values()]

    def current(self, name: str) -> bytes:
        return self.key(name)["_symmetric_key"]

    def encrypt(self, name: str, plaintext: bytes):
        return self.call("Encrypt", name, Plaintext=b64(plaintext))["CiphertextBlob"]

    def decrypt(self, name: str, sealed) -> bytes:
        return base64.b64decode(self.call("Decrypt", name, CiphertextBlob=sealed)["Plaintext"])

    def add_other(self, name: str) -> None:
        self.call("CreateAlias", AliasName=f"alias/{name}", TargetKeyId=self.call("CreateKey")["KeyMetadata"]["KeyId"])

    def bring(self, name: str, material: bytes, **more) -> None:
        job = self.call("GetParametersForImport", name, WrappingAlgorithm="RSAES_OAEP_SHA_256", WrappingKeySpec="RSA_4096")
        public = serialization.load_der_public_key(base64.b64decode(job["PublicKey"]))
        wrapped = public.encrypt(material, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
        self.call("ImportKeyMaterial", name, ImportToken=job["ImportToken"], EncryptedKeyMaterial=b64(wrapped), **more)

    def add_version(self, name: str, claims: int = 0) -> None:
        label = {"KeyMaterialDescription": f"Conclave version {claims}"} if claims else {}
        self.bring(name, os.urandom(32), ImportType="NEW_KEY_MATERIAL", ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE", **label)

    def disable(self, name: str) -> None:
        self.call("DisableKey", name)

    def end_waiting_period(self, name: str) -> None:
        assert self.key(name)["KeyState"] == "PendingDeletion"
        self.aws.end_waiting_period(self.region, self.key(name)["Arn"])


class AtAzure:
    cloud = "azure"

    def __init__(self, clouds: Clouds, name: str, directory: Path) -> None:
        host = f"{name}.managedhsm.azure.net"
        self.vault = clouds.azure.vaults[host] = azure.Vault(host)
        (directory / "kek.pem").write_text(pem(self.vault.kek.public_key()))
        self.options = ["--azure", host, "--trust-key", directory / "kek.pem"]

    def versions(self, name: str) -> list[dict]:
        return azure.find(self.vault.keys, f"conclave-{name}")

    def count(self) -> int:
        return len(self.vault.keys) + len(self.vault.deleted) - 1

    def materials(self, name: str) -> list[bytes]:
        return [it["material"] for it in self.versions(name)]

    def current(self, name: str) -> bytes:
        return self.materials(name)[-1]

    def encrypt(self, name: str, plaintext: bytes):
        it = self.versions(name)[-1]
        return seal(it["kid"], usable(it, it["attributes"]["enabled"]), plaintext)

    def decrypt(self, name: str, sealed) -> bytes:
        it = next(it for it in self.versions(name) if it["kid"] == sealed[0])
        return unseal(usable(it, it["attributes"]["enabled"]), sealed[1])

    def add_other(self, name: str) -> None:
        self.vault.add(name, bytes(32))

    def add_version(self, name: str, claims: int) -> None:
        self.vault.add(f"conclave-{name}", bytes(32), tags={**self.versions(name)[0]["tags"], "conclave-version": str(claims)})

    def disable(self, name: str) -> None:
        self.versions(name)[-1]["attributes"]["enabled"] = False

    def end_waiting_period(self, name: str) -> None:
        del self.vault.deleted[f"conclave-{name}"]


class AtGoogle:
    cloud = "google"

    def __init__(self, clouds: Clouds, name: str, directory: Path) -> None:
        path = f"projects/acme/locations/europe-west1/keyRings/{name}"
        self.ring = clouds.google.rings[path] = google.KeyRing(path)
        (directory / "roots.pem").write_text(google.roots())
        self.options = ["--google", f"acme/europe-west1/{name}", "--trust-roots", directory / "roots.pem"]

    def key(self, name: str) -> dict:
        return self.ring.keys[f"conclave-{name}"]

    def count(self) -> int:
        return len(self.ring.keys)

    def materials(self, name: str) -> list[bytes]:
        return [it["material"] for it in self.key(name)["versions"]]

    def current(self, name: str) -> bytes:
        return self.key(name)["primary"]["material"]

    def encrypt(self, name: str, plaintext: bytes):
        it = self.key(name)["primary"]
        return seal(it["name"], usable(it, it["state"] == "ENABLED"), plaintext)

    def decrypt(self, name: str, sealed) -> bytes:
        it = next(it for it in self.key(name)["versions"] if it["name"] == sealed[0])
        return unseal(usable(it, it["state"] == "ENABLED"), sealed[1])

    def add_other(self, name: str) -> None:
        key = self.ring.add(name)
        key["primary"] = self.ring.add_version(name, bytes(32))

    def add_version(self, name: str, claims: int) -> None:
        self.ring.add_version(f"conclave-{name}", bytes(32), importJob=f"conclave-version-{claims}-evil")

    def disable(self, name: str) -> None:
        self.key(name)["primary"]["state"] = "DISABLED"

    def end_waiting_period(self, name: str) -> None:
        for it in self.key(name)["versions"]:
            assert it["state"] == "DESTROY_SCHEDULED"
            it["state"] = "DESTROYED"


def usable(version: dict, is_enabled: bool) -> bytes:
    if not is_enabled:
        raise Refused(400, "Disabled", "the version is not enabled")
    return version["material"]


PLACES = [AtAws, AtAzure, AtGoogle]
