"""The small functions of the table in places.py. Each gives a path to a program and returns a result, or makes a clean file."""

# The environment of the linters lacks `cryptography`.
# mypy: disable-error-code="import-not-found"

import base64
import json
import re
import shlex
from collections.abc import Callable
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_public_key
from harness import Done, documents
from producers import OAEP, PASSPHRASE, armor, load, openssl, private, public, rsa_key, unwrap
from world import MESSAGE, NEXT_YEAR, Refused, World, said

SECRET = bytes(range(200, 232))
WHOAMI, MAC = "conclave access whoami", "mac demo/{new} --in message"

Use = Callable[[World, str], object]
Clean = Callable[[World], bytes]


def file(name: str) -> Clean:
    return lambda world: world.cli.read(name)


def fixed(data: bytes) -> Clean:
    return lambda _: data


def fill(world: World, line: str, path: str) -> str:
    """In a line, `{}` is the path, `{new}` is an unused name, and `{node}` is the --config of a node without data.

    `{imported}` and `{planned}` are the options for a copy of these authorities.
    """
    node = world.new_node() if "{node}" in line else ""
    copies = {name: world.copy_of(getattr(world, name)) for name in ("imported", "planned") if f"{{{name}}}" in line}
    return line.format(shlex.quote(path), new=world.fresh(), node=node, verifier=world.verifier, digest=world.digest, **copies)


def stdout(done: Done) -> object:
    return done.stdout


def without(*unsteady: str) -> Callable[[Done], object]:
    """The JSON of the output, without these members at any depth."""

    def steady(members: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in members.items() if name not in unsteady}

    return lambda done: [json.loads(json.dumps(found), object_hook=steady) for found in documents(done.stdout)]


def runs(line: str, result: Callable[[Done], object] = stdout) -> Use:
    return lambda world, path: result(world.call(fill(world, line, path)))


def sets(variable: str, line: str) -> Use:
    return lambda world, path: world.call(fill(world, line, ""), b"", **{variable: path}).stdout


def then(line: str, question: str) -> Use:
    """For a command that makes `{new}`. The answer to the question shows what it has made."""

    def use(world: World, path: str) -> object:
        new = world.fresh()
        world.call(fill(world, line.replace("{new}", new), path))
        answer = world.cli(question.format(new=new))
        return {member: it for member, it in answer.items() if member not in {"name", "key", "key_id"}}

    return use


def needs(prepare: Callable[[World], object], use: Use) -> Use:
    def prepared(world: World, path: str) -> object:
        prepare(world)
        return use(world, path)

    return prepared


def at_stage(stage: str, use: Use) -> Use:
    return needs(lambda world: world.handover(stage), use)


def in_profile(key: str, **others: str) -> Use:
    return lambda world, path: (
        world.call(f"{WHOAMI} --profile p", CONCLAVE_CONFIG=world.write(world.profiles(**others, **{key: path}))).stdout
    )


def check(world: World, files: dict[str, str]) -> object:
    """`conclaved check` fails unless the authority, the certificates and the keys belong together."""
    done = world.call("conclaved check --config " + world.write(world.node_toml(files).encode()))
    return done.stdout, re.findall(rb"(?:WARN|ERROR) [\w:]+ ([^=\n]*)", done.stderr)


def pin_file(world: World, path: str) -> object:
    module, variables = world.softhsm
    hsm = f"kind = 'pkcs11'\nmodule = '{module}'\ntoken = 'inputs'\npin_file = {json.dumps(path)}"
    settings = world.write(world.node_toml({"tls.key": "hsm:tls"}).replace("kind = 'software'", hsm).encode())
    return public(x509.load_pem_x509_csr(world.call(f"conclaved certificate-request --config {settings}", b"", **variables).stdout))


def locked(use: Use) -> Use:
    def lock(world: World) -> None:
        if not (world.cli.folder / "locked.key").exists():
            world.write(openssl(f"pkcs8 -topk8 -in in -passout 'pass:{PASSPHRASE}'", private(world.key)), "locked.key")

    return needs(lock, use)


def wrap(options: str, is_private_key: bool = False) -> Use:
    def use(world: World, path: str) -> object:
        world.write(public(rsa_key()), "partner.pub")
        world.write(SECRET, "secret")
        material = unwrap(world.call(fill(world, f"conclave import-job wrap --method rsa2048 {options}", path)).stdout)
        return private(load(armor("PRIVATE KEY", material))) if is_private_key else material

    return use


def wrapped_key(world: World) -> bytes:
    pem = world.fresh()
    world.job = world.cli(f"import-job create demo --method rsa2048 --out {pem}")["import_job_id"]
    return world.cli.data(f"import-job wrap --method rsa2048 --public-key {pem} --material {world.write(SECRET)}")


def import_wrapped(world: World, path: str) -> object:
    return then(f"conclave key import demo/{{new}} --algorithm hmac-sha-256 --job {world.job} --wrapped {{}}", MAC)(world, path)


def oaep_ciphertext(world: World) -> bytes:
    _ = world.receiver
    key: Any = load_pem_public_key(world.cli.read("rsa.pub"))
    return bytes(key.encrypt(MESSAGE, OAEP))


def register(world: World, path: str) -> object:
    done = world.call(fill(world, "conclave datakey register demo/first --format hex --in {}", path))
    return world.cli.data(f"datakey decrypt {documents(done.stdout)[0]['data_key_id']}")


def reencrypt(world: World, path: str) -> object:
    return world.cli.data("decrypt", world.call(fill(world, "conclave reencrypt --in {}", path)).stdout)


def old_list(world: World) -> bytes:
    return b"".join(json.dumps({"id": row, "ciphertext": base64.b64encode(world.ciphertext()).decode()}).encode() + b"\n" for row in (1, 2))


def migrate(world: World, path: str) -> object:
    new = world.fresh()
    world.call(fill(world, f"conclave migrate demo/first --in {{}} --out {new}", path), b"", **world.aws)
    return [(row["id"], world.cli.data("decrypt", row["new_ciphertext"].encode())) for row in documents(world.cli.read(new))]


def target(options: str) -> Use:
    def use(world: World, path: str) -> object:
        name = f"clouds/{world.fresh()}"
        world.call(fill(world, f"conclave cloud target add {name} {options}", path))
        listed = next(found for found in world.cli("cloud target list")["targets"] if found["name"] == name)
        world.cli(f"cloud target remove {name}")
        return re.findall(r"\b[0-9a-f]{64}\b", json.dumps(listed))

    return use


def login(options: str) -> Use:
    def use(world: World, path: str) -> object:
        new = world.fresh()
        world.call(fill(world, f"conclave login {options.replace('{svid}', world.svid)} --out {new}", path))
        return x509.load_pem_x509_certificate(world.cli.read(new)).subject

    return use


def edit(world: World, path: str) -> object:
    world.cli("access edit edited --yes --from " + world.write(b"allow nobody user on edited\n"))
    return world.call(fill(world, "conclave access edit edited --yes --from {}", path)).stdout


def credential(world: World) -> bytes:
    world.cli(f"access credential create program --for demo --until {NEXT_YEAR} --out {(new := world.fresh())}")
    return world.cli.read(new)


def undone(line: str) -> Use:
    """For a command that changes rules. Takes the change back, so that the next form can make it again."""

    def use(world: World, path: str) -> object:
        changes = documents(world.call(fill(world, line, path)).stdout)
        for change in changes:
            world.allow(*change["removed"])
            for rule in change["added"]:
                world.cli(f"access remove '{rule}'")
        return changes

    return use


def approve(use: Callable[[str], Use]) -> Use:
    def with_proposal(world: World, path: str) -> object:
        options = world.approver
        number = world.propose("key destroy guarded/key --force")
        try:
            use(f"conclave approve {number} --yes {options}")(world, path)
            return without("proposal_id")(world.heard[-1])
        finally:
            world.cli(f"proposal withdraw {number}")

    return with_proposal


def ssh_key(world: World) -> bytes:
    _ = world.approver
    return world.cli.read("ann.ssh")


def invitation(name: str) -> Clean:
    def clean(world: World) -> bytes:
        _ = world.planned
        return world.cli.read(f"invited/{name}.invitation")

    return clean


def enrol(options: str) -> Use:
    """The holder of the authority needs no node. Each call has its own profiles."""

    def use(world: World, path: str) -> object:
        _ = world.planned
        done = world.call(fill(world, f"conclave enrol {options}", path), CONCLAVE_CONFIG=f"{world.fresh()}/config.toml")
        return without("directory")(done), world.cli.read(documents(done.stdout)[0]["directory"] + "/ca.pem")

    return use


def enrol_node(world: World, options: str, **variables: str) -> tuple[str, bytes]:
    """Returns the new node's configuration, and the certificate and the key of its invitation."""
    new = world.fresh()
    world.call(f"conclaved enrol --config {new}.toml --data-dir {new} {options}", b"", **variables)
    return world.cli.read(f"{new}.toml").decode().replace(f"/{new}", ""), world.cli.read(f"{new}/tls/invitation.pem")


def enrol_with_pin(world: World, path: str) -> object:
    return enrol_node(world, f"{world.softhsm_invitation} --pin-file {shlex.quote(path)}", **world.softhsm[1])


def invite_later_node(world: World, path: str) -> object:
    """The invitation carries the join file, so the node must be able to read it there."""
    done = world.call(fill(world, "conclave authority invite --join-file {} --hsm software --out {new} {imported}", path))
    return enrol_node(world, documents(done.stdout)[0]["file"])[0]


def import_certificate(world: World, path: str) -> object:
    options = world.copy_of(world.imported)
    world.call(fill(world, f"conclave authority import --certificate {{}} {options}", path))
    return next(found for found in world.cli(f"authority list {options}")["certificates"] if found["name"] == "mover")


def revoke_certificate(world: World, path: str) -> object:
    """The command says what it has revoked, and then fails, because the shared node takes no revocation list."""
    try:
        return world.call(fill(world, "conclave authority revoke --certificate {} {imported}", path)).stdout
    except Refused as refusal:
        if "managed = true" not in said(refusal.done):
            raise
        return refusal.done.stdout


def report(done: Done) -> object:
    """What `conclaved` says, without times, new ids and the names of files."""
    return re.sub(r"\S*\d\.\d+Z|\S*\bn\d+\S*|node[ /]\d+", "", said(done))
