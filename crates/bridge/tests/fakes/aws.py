"""AWS KMS, by ministack. This file adds what ministack lacks, as AWS documents it: several materials in one key, their rotation,
the last use, pages, and some refusals."""

import json
import time
from types import SimpleNamespace
from urllib.parse import parse_qs

from ministack.core.responses import request_scope
from ministack.services import kms

from .wire import Refused, Request, page, rsa_key

ACCOUNT = "123456789012"
ROLE = "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>role{0}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>" \
    "<SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"
IDENTITY = "<GetCallerIdentityResponse><GetCallerIdentityResult><Account>{0}</Account></GetCallerIdentityResult></GetCallerIdentityResponse>"

# A new wrapping key for each import would take seconds.
kms.rsa = SimpleNamespace(**{**vars(kms.rsa), "generate_private_key": lambda public_exponent, key_size: rsa_key("aws", key_size)})


class Aws:
    def __init__(self) -> None:
        self.assumed: list[str] = []
        self.aliases: dict[str, list] = {}

    def route(self, request: Request):
        if request.path == "/federation/credentials":
            assert request.headers["x-amz-sso_bearer_token"] == "portal"
            keys = {"accessKeyId": f"role{request.query['account_id']}", "secretAccessKey": "s", "sessionToken": "t", "expiration": 4 * 10**12}
            return "GetRoleCredentials", lambda: {"roleCredentials": keys}
        key_id, _, region = request.headers["authorization"].split("Credential=")[1].split("/")[:3]
        account = key_id.removeprefix("role") if key_id.startswith("role") else ACCOUNT
        if b"Action=AssumeRole" in request.body:
            self.assumed += parse_qs(request.body.decode())["RoleArn"]
            return "AssumeRole", lambda: ROLE.format(request.body.decode().split("%3A%3A")[1][:12])
        if b"Action=GetCallerIdentity" in request.body:
            return "GetCallerIdentity", lambda: IDENTITY.format(account)
        name = request.headers["x-amz-target"].removeprefix("TrentService.")
        return name, lambda: self.call(region, name, account, **request.json())

    def refusal(self, it: Refused) -> dict:
        return {"__type": it.code, "message": it.message}

    def call(self, region: str, name: str, account: str = ACCOUNT, **data) -> dict:
        with request_scope(account, region):
            return getattr(self, name, lambda data: ministack(name, data))(data)

    def record(self, region: str, key: str) -> dict | None:
        with request_scope(ACCOUNT, region):
            return kms._resolve_key(key)

    def end_waiting_period(self, region: str, key: str) -> None:
        with request_scope(ACCOUNT, region):
            key_id = kms._resolve_key(key)["KeyId"]
            for it in ministack("ListAliases", {"KeyId": key_id})["Aliases"]:
                ministack("DeleteAlias", it)
            del kms._keys[key_id]

    def ListKeys(self, data: dict) -> dict:
        return paged("Keys", ministack("ListKeys", {"Limit": 10**9})["Keys"], data, 1000)

    def ListAliases(self, data: dict) -> dict:
        if "KeyId" in data:
            # The public way takes many milliseconds with 10,000 aliases.
            found = [(name[2], key) for name, key in kms._aliases._data.items() if key == data["KeyId"]]
            return paged("Aliases", [{"AliasName": arn.rpartition(":")[2], "TargetKeyId": key} for arn, key in found], data, 100)
        if "Marker" not in data:
            self.aliases[kms.get_region()] = ministack("ListAliases", {})["Aliases"]
        return paged("Aliases", self.aliases[kms.get_region()], data, 100)

    def GetParametersForImport(self, data: dict) -> dict:
        if data["WrappingAlgorithm"].startswith("RSA_AES") and not in_state(data)["KeySpec"].startswith(("RSA", "ECC")):
            raise Refused(400, "UnsupportedOperationException", "the algorithm does not fit the key")
        return ministack("GetParametersForImport", data)

    def ImportKeyMaterial(self, data: dict) -> dict:
        key = in_state(data, "PendingImport", "Enabled")
        if key["KeySpec"] != "SYMMETRIC_DEFAULT":
            assert not data.keys() & {"ImportType", "KeyMaterialDescription", "KeyMaterialId"}
            return ministack("ImportKeyMaterial", data)
        materials, before = key.setdefault("materials", {}), dict(key)
        answer = ministack("ImportKeyMaterial", data)
        new, is_new = answer["KeyMaterialId"], data.get("ImportType", "" if materials else "NEW_KEY_MATERIAL") == "NEW_KEY_MATERIAL"
        waits = any(it["KeyMaterialState"] == "PENDING_ROTATION" for it in materials.values())
        if is_new == (new in materials) or (is_new and waits) or data.get("KeyMaterialId", new) != new:
            key.update(before)
            raise Refused(400, "IncorrectKeyMaterialException", "the material does not fit the type of the import")
        it = materials.setdefault(new, {"KeyMaterialId": new, "KeyMaterialState": "PENDING_ROTATION" if materials else "CURRENT"})
        it.update(ImportState="IMPORTED", bytes=key["_symmetric_key"], **{n: data[n] for n in data.keys() & {"KeyMaterialDescription"}})
        settle(key)
        return answer

    def DeleteImportedKeyMaterial(self, data: dict) -> dict:
        key = in_state(data, "PendingImport", "Enabled", "Disabled")
        key["materials"][data["KeyMaterialId"]].update(ImportState="PENDING_IMPORT", bytes=None)
        settle(key)
        return {}

    def RotateKeyOnDemand(self, data: dict) -> dict:
        key = in_state(data, "Enabled")
        by_state = {it["KeyMaterialState"]: it for it in key["materials"].values()}
        if "PENDING_ROTATION" not in by_state:
            raise Refused(400, "KMSInvalidStateException", "no material waits for a rotation")
        by_state["CURRENT"]["KeyMaterialState"] = "NON_CURRENT"
        by_state["PENDING_ROTATION"].update(KeyMaterialState="CURRENT", RotationDate=time.time())
        settle(key)
        return {"KeyId": key["Arn"]}

    def ListKeyRotations(self, data: dict) -> dict:
        assert data["IncludeKeyMaterial"] == "ALL_KEY_MATERIAL"
        materials = [{n: v for n, v in it.items() if n != "bytes"} for it in in_state(data).get("materials", {}).values()]
        return paged("Rotations", materials[::-1], data, 100)

    def GetKeyLastUsage(self, data: dict) -> dict:
        key = in_state(data)
        return {"KeyId": key["KeyId"], **({"KeyLastUsage": {"Operation": "Encrypt", "Timestamp": key["used"]}} if "used" in key else {})}

    def Encrypt(self, data: dict) -> dict:
        key = in_state(data, "Enabled")
        key["used"] = time.time()
        return {"CiphertextBlob": (kms._key_material_id(key), ministack("Encrypt", data)["CiphertextBlob"])}

    def Decrypt(self, data: dict) -> dict:
        key, (material, blob) = in_state(data, "Enabled"), data["CiphertextBlob"]
        if material not in key["materials"]:
            raise Refused(400, "IncorrectKeyException", "another key has made this ciphertext")
        key["_symmetric_key"] = key["materials"][material]["bytes"]
        answer = ministack("Decrypt", {"CiphertextBlob": blob})
        settle(key)
        return answer

    def EnableKey(self, data: dict) -> dict:
        return in_state(data, "Enabled", "Disabled") and ministack("EnableKey", data)

    def DisableKey(self, data: dict) -> dict:
        return in_state(data, "Enabled", "Disabled") and ministack("DisableKey", data)

    def ScheduleKeyDeletion(self, data: dict) -> dict:
        return in_state(data, "Enabled", "Disabled", "PendingImport") and ministack("ScheduleKeyDeletion", data)

    def CancelKeyDeletion(self, data: dict) -> dict:
        key, answer = in_state(data, "PendingDeletion"), ministack("CancelKeyDeletion", data)
        if key["Origin"] == "EXTERNAL" and not key.keys() & {"_symmetric_key", "_private_key", "_hmac_key"}:
            key["KeyState"] = "PendingImport"
        return answer


def ministack(name: str, data: dict) -> dict:
    try:
        kms.handle_request("POST", "/", {"x-amz-target": f"TrentService.{name}"}, json.dumps(data), {}).send(None)
    except StopIteration as done:
        status, _, body = done.value
    answer = json.loads(body)
    if status != 200:
        raise Refused(status, answer["__type"], answer.get("message", ""))
    return answer


def in_state(data: dict, *states: str) -> dict:
    key = kms._resolve_key(data["KeyId"])
    if key is None:
        raise Refused(400, "NotFoundException", "no such key")
    if states and key["KeyState"] not in states:
        raise Refused(400, "KMSInvalidStateException", f"the key is {key['KeyState']}")
    return key


def settle(key: dict) -> None:
    materials = key["materials"].values()
    key["_symmetric_key"] = next(it["bytes"] for it in materials if it["KeyMaterialState"] == "CURRENT")
    key["Enabled"] = all(it["bytes"] for it in materials)
    key["KeyState"] = "Enabled" if key["Enabled"] else "PendingImport"
    if key["_symmetric_key"] is None:
        del key["_symmetric_key"]


def paged(name: str, items: list, data: dict, size_max: int) -> dict:
    assert data.get("Limit", 1) <= size_max
    items, marker = page(items, data.get("Marker"), data.get("Limit", 50))
    return {name: items, "Truncated": marker is not None, **({"NextMarker": marker} if marker else {})}
