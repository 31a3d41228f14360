"""One row for each command and each operation of an API that changes keys or rules. `test_table.py` fails if one is missing."""

import json
import os
from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import dataclass, replace

from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding
from harness import until
from kmip.core import enums
from kmip.core.enums import ObjectType
from scenes import Scene
from sites import FOR_EVER
from ttlv import ACTIVE, T, aes, key_block, name, parameters
from vault_server import vault_with

OAEP = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
SYMMETRIC = T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY)


@dataclass(frozen=True)
class Row:
    # Begins with the name of the command or operation.
    name: str
    act: Callable
    before: tuple = ()
    # Its purpose is that some old data no longer opens.
    ends: bool = False
    # It takes several log entries, so an interruption may leave a part, which the next run completes.
    steps: bool = False
    # It names its key or object by an id.
    by_id: bool = False
    # It needs a lent key, which no region can get.
    lends: bool = False

    def __call__(self, scene: Scene):
        return self.act(scene)

    def after(self, *steps) -> "Row":
        return replace(self, before=self.before + tuple(command(it) if isinstance(it, str) else it for it in steps))


def command(line: str, **marks) -> Row:
    return Row(line, lambda it: it.command(line), **marks)


def vault(operation: str, path: str, method: str = "POST", ends: bool = False, steps: bool = False, **body) -> Row:
    def act(scene: Scene):
        return scene.vault(method, path, {name: scene.values[it[1:]] if str(it).startswith("$") else it for name, it in body.items()})

    return Row(f"vault {operation} {body or ''}", act, ends=ends, steps=steps)


def aws(operation: str, ends: bool = False, **body) -> Row:
    return Row(
        f"aws {operation}", lambda it: it.aws(operation, body), (Scene.open_aws,), ends=ends, by_id=True, lends="Material" in operation
    )


def connect(call: str, ends: bool = False, **body) -> Row:
    """A call as JSON. The commands have rows for the same methods, so these rows need not cover all."""
    return Row(f"json {call}", lambda it: it.connect(call if "/" in call else f"KeyService/{call}", body), ends=ends)


def kmip(operation: str, act: Callable, **marks) -> Row:
    """`act` gets a client, the id of the object, and all values of the scene."""

    def connected(scene: Scene):
        with scene.kmip() as client:
            return act(client, scene.values["object"], scene.values)

    return Row(f"kmip {operation}", connected, (Scene.open_kmip,), by_id=True, **marks)


def write(suffix: str, data: Callable[[Scene], bytes]):
    return lambda it: (it.home.folder / f"{it.ring}.{suffix}").write_bytes(data(it))


def register(scene: Scene) -> None:
    scene.values["data_key"] = scene.command("datakey generate {k} --register")["data_key_id"]


def give_token(scene: Scene) -> None:
    scene.tokens["holder"] = scene.home.token("app", scene.ring)


def create_credential(scene: Scene) -> None:
    scene.command(f"access credential create app --for {{ring}} {FOR_EVER} --out {os.urandom(8).hex()}.token")


def import_mount(scene: Scene) -> None:
    scene.command("key import-vault-mount transit --to {ring}", VAULT_ADDR=scene.values["vault"], VAULT_TOKEN="dummy")


def wrap_for_vault(scene: Scene) -> None:
    # On a busy machine, the node may need longer for this RSA key than a door waits.
    path, token = f"v1/{scene.ring}/wrapping_key", scene.stage.tokens["admin"]
    public = serialization.load_pem_public_key(until(lambda: scene.home.get(path, token)).json()["data"]["public_key"].encode())
    once = os.urandom(32)
    scene.values["wrapped"] = b64encode(public.encrypt(once, OAEP) + keywrap.aes_key_wrap_with_padding(once, os.urandom(32))).decode()


def wrap_for_aws(scene: Scene) -> None:
    key = scene.aws("CreateKey", {"Origin": "EXTERNAL"})["KeyMetadata"]["KeyId"]
    given = scene.aws("GetParametersForImport", {"KeyId": key, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"})
    wrapped = serialization.load_der_public_key(b64decode(given["PublicKey"])).encrypt(os.urandom(32), OAEP)
    scene.values |= {"lent_id": key, "import_token": given["ImportToken"], "wrapped": b64encode(wrapped).decode()}


def create_pair(client, _, values):
    curve = T.CRYPTOGRAPHIC_DOMAIN_PARAMETERS(T.RECOMMENDED_CURVE(enums.RecommendedCurve.P_256))
    common = client.template(T.CRYPTOGRAPHIC_ALGORITHM(enums.CryptographicAlgorithm.EC), curve, ACTIVE, of="COMMON_")
    values["pair"] = client("CREATE_KEY_PAIR", common).PRIVATE_KEY_UNIQUE_IDENTIFIER


def split(client, id, values):
    how = T.SPLIT_KEY_PARTS(2), T.SPLIT_KEY_THRESHOLD(2), T.SPLIT_KEY_METHOD(enums.SplitKeyMethod.XOR)
    values["parts"] = client("CREATE_SPLIT_KEY", T.OBJECT_TYPE(ObjectType.SPLIT_KEY), id, *how).all("UNIQUE_IDENTIFIER")


def derive(client, id, _):
    inputs = T.DERIVATION_PARAMETERS(parameters(hashing_algorithm=enums.HashingAlgorithm.SHA_256), T.DERIVATION_DATA(b"salt"))
    client("DERIVE_KEY", SYMMETRIC, id, T.DERIVATION_METHOD(enums.DerivationMethod.HMAC), inputs, client.template(*aes(128)))


def export(_: Scene) -> bytes:
    versions = {it: b64encode(os.urandom(32)).decode() for it in "123"}
    return json.dumps({"data": {"type": "aes256-gcm96", "keys": versions}}).encode()


MATERIAL = write("material", lambda _: os.urandom(32))
GUEST = "'allow guest user on {ring}'"
LEND = command("key import {ring}/lent --lent --material {ring}.material --format raw", steps=True, lends=True)
MINIMUMS = vault("Configure", "{ring}/keys/k/config", ends=True, min_decryption_version=3, min_encryption_version=3, deletion_allowed=True)
DELETE = vault("Delete", "{ring}/keys/k", "DELETE", ends=True)
MOUNT = vault("Enable", "sys/mounts/{ring}/mount", type="transit", description="cards")
VAULT_IMPORT = vault("Import", "{ring}/keys/new/import", ciphertext="$wrapped", auto_rotate_period="48h", allow_rotation=True)
AWS_IMPORT = aws(
    "ImportKeyMaterial",
    KeyId="{lent_id}",
    ImportToken="{import_token}",
    EncryptedKeyMaterial="{wrapped}",
    ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
)
ACTIVATE = kmip("Activate", lambda client, id, _: client("ACTIVATE", id))
COMMENT = kmip("AddAttribute", lambda client, id, _: client.add(id, T.COMMENT("old")))
PAIR = kmip("CreateKeyPair", create_pair, steps=True)
SPLIT = kmip("CreateSplitKey", split, steps=True)

ROWS = [
    command("key create {ring}/new --label team=cards --rotate-every 90d"),
    command("key label {k} team=cards --remove tier").after("key label {k} tier=1"),
    command("key rotate {k}"),
    command("key activate {ring}/new").after("key create {ring}/new --pre-active"),
    command("key suspend {k}"),
    command("key resume {k}").after("key suspend {k}"),
    command("key disable {k}", ends=True),
    command("key enable {k} --version 1").after("key disable {k} --version 1"),
    command("key deactivate {k} --version 1 --yes", ends=True),
    command("key compromise {k} --version 2", ends=True),
    command("key destroy {k} --force", ends=True),
    command("key cancel-destroy {k}").after("key destroy {k} --force"),
    command("key release-name {k}").after("key destroy {k} --force"),
    command("key import {ring}/new --material {ring}.material --format raw").after(MATERIAL),
    command("key import {k} --as-version --material {ring}.material --format raw").after(MATERIAL),
    LEND.after(MATERIAL),
    command("key remove-material {ring}/lent", lends=True).after(MATERIAL, LEND),
    command("key import-vault {ring}/new {ring}.export", steps=True).after(write("export", export)),
    Row("key import-vault-mount", import_mount, steps=True).after(lambda it: it.values.update(vault=vault_with(["new", "second"]))),
    command("key rewrap {k} --wait", steps=True).after("key set-rewrap {k} --rewrap-by-hand", register, "key rotate {k}"),
    command("key set-rewrap {k} --rewrap-by-hand"),
    command("key set-rotation {k} --every 90d"),
    command("alias set {ring}/current {k}").after("alias set {ring}/current {ring}/other"),
    command("alias delete {ring}/current").after("alias set {ring}/current {k}"),
    command("datakey generate {k} --register"),
    command("datakey register {k} --in {ring}.material").after(MATERIAL),
    command("datakey mark {data_key} compromised", ends=True, by_id=True).after(Scene.open_kmip, ACTIVATE),
    command("datakey delete {data_key} --yes", ends=True, by_id=True).after(register),
    command("access add 'deny app decrypt on {ring}'", ends=True),
    command(f"access remove {GUEST}", ends=True).after(f"access add {GUEST}"),
    command("access edit {ring} --from {ring}.rules --yes", ends=True).after(
        f"access add {GUEST}", write("rules", lambda it: f"allow clerk user on {it.ring}\n".encode())
    ),
    command("access close {ring}", ends=True).after("access add 'allow admin admin,user on {ring}'", "access add 'admit admin on {ring}'"),
    Row("access credential create", create_credential),
    command("access credential revoke app-{ring}.token", ends=True).after(give_token),
    command("access revoke {kmip}.pem", ends=True, by_id=True).after(Scene.open_kmip),
    command("access revoke guest user {ring}", ends=True).after("access grant guest user {ring}"),
    command("access grant guest user {ring}"),
    connect("CreateKey", name="{ring}/new", labels={"team": "cards"}, rotationPeriod="7776000s"),
    connect("RotateKey", name="{k}"),
    connect("DisableKey", ends=True, name="{k}"),
    connect("ResumeKey", name="{k}").after("key suspend {k}"),
    connect("ScheduleKeyDestruction", ends=True, name="{k}", force=True),
    connect("UpdateAlias", alias="{ring}/current", key="{k}").after("alias set {ring}/current {ring}/other"),
    connect("CryptoService/GenerateDataKey", key="{k}", register=True),
    # As in Vault, this leaves the settings of a key that exists.
    vault("Create", "{ring}/keys/new", type="aes256-gcm96"),
    vault("Create", "{ring}/keys/k", steps=True, type="aes256-gcm96").after(MINIMUMS, DELETE),
    vault("Encrypt", "{ring}/encrypt/new", plaintext="eA=="),
    vault("Rotate", "{ring}/keys/k/rotate"),
    MINIMUMS,
    vault("Configure", "{ring}/keys/k/config", min_decryption_version=1, auto_rotate_period="48h").after(MINIMUMS),
    vault("Trim", "{ring}/keys/k/trim", min_available_version=3).after(MINIMUMS),
    DELETE.after(MINIMUMS),
    VAULT_IMPORT.after(wrap_for_vault),
    vault("ImportVersion", "{ring}/keys/new/import_version", ciphertext="$wrapped").after(wrap_for_vault, VAULT_IMPORT, wrap_for_vault),
    MOUNT,
    vault("Tune", "sys/mounts/{ring}/mount/tune", description="mail", max_lease_ttl="1h").after(MOUNT),
    vault("Disable", "sys/mounts/{ring}/mount", "DELETE").after(MOUNT),
    aws("CreateKey", Description="cards", Tags=[{"TagKey": "team", "TagValue": "cards"}]),
    aws("DisableKey", ends=True, KeyId="{k_id}"),
    aws("EnableKey", KeyId="{k_id}").after("key disable {k}"),
    aws("ScheduleKeyDeletion", ends=True, KeyId="{k_id}"),
    aws("CancelKeyDeletion", KeyId="{k_id}").after("key destroy {k} --force"),
    AWS_IMPORT.after(wrap_for_aws),
    aws("DeleteImportedKeyMaterial", KeyId="{lent_id}").after(wrap_for_aws, AWS_IMPORT),
    aws("CreateAlias", AliasName="alias/current", TargetKeyId="{k_id}"),
    aws("UpdateAlias", AliasName="alias/current", TargetKeyId="{k_id}").after("alias set {ring}/current {ring}/other"),
    aws("DeleteAlias", AliasName="alias/current").after("alias set {ring}/current {k}"),
    aws("TagResource", KeyId="{k_id}", Tags=[{"TagKey": "team", "TagValue": "cards"}]),
    aws("UntagResource", KeyId="{k_id}", TagKeys=["tier"]).after("key label {k} tier=1"),
    aws("UpdateKeyDescription", KeyId="{k_id}", Description="cards"),
    aws("EnableKeyRotation", KeyId="{k_id}"),
    aws("DisableKeyRotation", KeyId="{k_id}").after("key set-rotation {k} --every 90d"),
    aws("RotateKeyOnDemand", KeyId="{k_id}"),
    kmip("Create", lambda client, *_: client.create(name("second"))),
    PAIR,
    kmip("Register", lambda client, *_: client.register(bytes(32))),
    kmip("Import", lambda client, *_: client("IMPORT", "17", *client.listed(ACTIVE), T.SYMMETRIC_KEY(key_block(bytes(32), *aes())))),
    kmip("Rekey", lambda client, id, _: client("REKEY", id), steps=True).after(ACTIVATE),
    kmip("RekeyKeyPair", lambda client, _, it: client("REKEY_KEY_PAIR", T.PRIVATE_KEY_UNIQUE_IDENTIFIER(it["pair"])), steps=True).after(
        PAIR
    ),
    kmip("DeriveKey", derive, steps=True).after(ACTIVATE),
    SPLIT,
    kmip("JoinSplitKey", lambda client, _, it: client("JOIN_SPLIT_KEY", SYMMETRIC, *it["parts"])).after(SPLIT),
    COMMENT,
    kmip("ModifyAttribute", lambda client, id, _: client("MODIFY_ATTRIBUTE", id, T.NEW_ATTRIBUTE(T.COMMENT("new")))).after(COMMENT),
    kmip("SetAttribute", lambda client, id, _: client("SET_ATTRIBUTE", id, T.NEW_ATTRIBUTE(T.COMMENT("new")))),
    kmip("DeleteAttribute", lambda client, id, _: client("DELETE_ATTRIBUTE", id, T.CURRENT_ATTRIBUTE(T.COMMENT("old")))).after(COMMENT),
    ACTIVATE,
    kmip("Revoke", lambda client, id, _: client.revoke(id, "KEY_COMPROMISE"), ends=True).after(ACTIVATE),
    kmip("Destroy", lambda client, id, _: client("DESTROY", id), ends=True),
]
