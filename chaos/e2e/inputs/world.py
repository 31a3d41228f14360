"""The cluster that all tests share, and its keys, rules and clean files. Each of them is made when a test first needs it."""

# The environment of the linters lacks `cryptography`.
# mypy: disable-error-code="import-not-found"

import base64
import itertools
import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, cached_property
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import PrivateFormat
from harness import ROOT, Cluster, Done, Failed, dev_cluster, run, share, until_exit
from producers import PASSPHRASE, Authority, der, ec_key, jwk, jwt, load, openssl, private

ISSUER, TRUST_DOMAIN = "https://issuer.invalid", "spiffe://example.org"
APPROVERS = ("ann", "ben", "cay")
MESSAGE = b"a message\n"
NEXT_YEAR = time.strftime("%Y-%m-%dT00:00:00Z", time.gmtime(time.time() + 300 * 86_400))
# The nodes with these addresses never start.
NEW_NODE = "--api 127.0.0.1:7658 --peer 127.0.0.1:7659"
PLAN = "--node kms1=127.0.0.1:7658:7659 --admin ops --custodian alice,bob --hsm software"
UNLOCK = "--passphrase-file passphrase"
NODE_FILES = {
    "tls.ca": "cluster/ca.pem",
    "tls.cert": "node.pem",
    "tls.key": "own.key",
    "tls.crl": "empty.crl",
    "console.cert": "node.pem",
    "console.key": "own.key",
    "web.certificates.ca": "cluster/ca.pem",
}


def said(done: Done) -> str:
    return (done.stdout + done.stderr).decode(errors="replace")


class Refused(Failed):
    def __init__(self, line: str, done: Done) -> None:
        super().__init__(f"`{line}` ends with {done.returncode}: {said(done)}")
        self.done = done


class World:
    def __init__(self, cli: Cluster) -> None:
        # For preparations and observations. The call under test goes through `call`.
        self.cli = cli
        self.numbers = itertools.count()
        self.output, self.prefix = "json", ""
        self.variables: dict[str, str] = {}
        self.heard: list[Done] = []
        self.stage = ""
        self.digest = ""
        # The newest import job.
        self.job = "0" * 32

        self.id = re.findall(r"^id = '(\w+)'", cli.read("cluster/node1.toml").decode(), re.MULTILINE)[0]
        self.authority = Authority(cli.read("cluster/ca.pem"), load(cli.read("cluster/ca.key")))
        self.key, self.signer = ec_key(), ed25519.Ed25519PrivateKey.generate()
        self.verifier = f"--verifier-key {cli('audit root')['verifier_key']}"
        self.write(MESSAGE, "message")
        self.write(PASSPHRASE.encode() + b"\n", "passphrase")
        self.write(private(self.key), "own.key")
        self.write(self.certificate("admin"), "own.pem")
        self.write(self.authority.issue(self.key, self.uri("node/1"), "127.0.0.1", "node1.conclave.localhost"), "node.pem")
        self.write(self.authority.revocation_list(), "empty.crl")
        for algorithm in ("ed25519", "ecdsa-p256", "hmac-sha-256", "ecdh-p256", "ml-kem-768"):
            cli(f"key create demo/{algorithm} --algorithm {algorithm}")
        cli("key create demo/exportable --exportable")
        self.allow("allow admin refresh on *")
        self.write(self.ciphertext(), "ciphertext")
        self.keep_history()

    def keep_history(self) -> None:
        """Comes first, because a short log is quick to verify."""
        cli = self.cli
        self.recipient = cli("custody keygen --out backup.identity")["recipient"]
        cli("backup take --out plain.backup")
        cli(f"backup take --out encrypted.backup --recipient {self.recipient}")
        cli("key create demo/later")
        self.write(cli.run("conclave audit root"), "checkpoint")
        self.write(cli.data("audit root"), "checkpoint.json")
        self.write(cli.data("audit list --start 0 --limit 100"), "records")
        cli("audit archive --to archive")
        cli("audit prove 1 --out proof")
        cli("evidence --framework soc2 --from 2020-01-01 --to 2099-01-01 --out pack.tar")

    def fresh(self) -> str:
        return f"n{next(self.numbers)}"

    def write(self, data: bytes, name: str = "") -> str:
        """All new names end as that of a framework must. For other files, the name must not matter."""
        name = self.cli.write(name or f"{self.fresh()}.toml", data)
        (self.cli.folder / name).chmod(0o600)
        return name

    def allow(self, *rules: str) -> None:
        for rule in rules:
            self.cli(f"access add '{rule}'")

    def uri(self, path: str) -> str:
        return f"conclave://{self.id}/{path}"

    def certificate(self, principal: str, key: Any = None) -> bytes:
        return self.authority.issue(key or self.key, self.uri(f"principal/{principal}"))

    @contextmanager
    def using(self, output: str = "json", prefix: str = "", **variables: str) -> Iterator[list[Done]]:
        """Changes how `call` runs the programs, and collects its calls."""
        self.output, self.prefix, self.variables, self.heard = output, prefix, variables, []
        try:
            yield self.heard
        finally:
            self.output, self.prefix, self.variables, self.heard = "json", "", {}, []

    def call(self, line: str, stdin: bytes = b"", **variables: str) -> Done:
        if line.startswith(("conclave ", "conclaved check ")):
            line += f" --output {self.output}"
        variables = self.cli.variables | {"HOME": str(self.cli.folder)} | self.variables | variables
        done = run(self.prefix + line, folder=self.cli.folder, variables=variables, stdin=stdin, check=False)
        self.heard.append(done)
        if done.returncode != 0:
            raise Refused(line, done)
        return done

    def node_toml(self, files: dict[str, str] | None = None, *, is_new: bool = False) -> str:
        """The settings of a node that never starts. A new node has no id and no members yet."""
        paths = {key: json.dumps(path) for key, path in (NODE_FILES | (files or {})).items()}
        members = "members = [{ id = 1, name = 'node1', api = '127.0.0.1:7650', peer = '127.0.0.1:7651' }]"
        return f"""# Für Tests.
[cluster]
id = '{self.id}'
admins = ['admin']
{"may_be_alone = true" if is_new else members}
[node]
{"" if is_new else "id = 1"}
data_dir = '{self.fresh()}'
[tls]
ca = {paths["tls.ca"]}
cert = {paths["tls.cert"]}
key = {paths["tls.key"]}
crl = [{paths["tls.crl"]}]
[web]
listen = '127.0.0.1:7652'
doors = ['azure']
certificates = [{{ principal = 'app', common_name = 'app', ca = {paths["web.certificates.ca"]} }}]
[console]
listen = '127.0.0.1:7653'
domain = 'conclave.localhost'
cert = {paths["console.cert"]}
key = {paths["console.key"]}
[hsm]
kind = 'software'
"""

    def new_node(self) -> str:
        return "--config " + self.write(self.node_toml(is_new=True).encode())

    def profiles(self, **files: str) -> bytes:
        files = {"ca": "cluster/ca.pem", "cert": "cluster/app.pem", "cert_key": "cluster/app.key"} | files
        lines = [f"{name} = {json.dumps(path)}\n" for name, path in files.items()]
        return f"# Für Tests.\n[profiles.p]\nendpoints = ['{self.cli.address('ENDPOINTS')}']\n{''.join(lines)}".encode()

    @cached_property
    def softhsm(self) -> tuple[str, dict[str, str]]:
        """The path of the module, and its variables. The PIN is the passphrase."""
        (self.cli.folder / "tokens").mkdir()
        settings = self.write(f"directories.tokendir = {self.cli.folder}/tokens\n".encode())
        variables = {"SOFTHSM2_CONF": str(self.cli.folder / settings)}
        run(f"softhsm2-util --init-token --free --label inputs --pin '{PASSPHRASE}' --so-pin officer", variables=variables)
        return run(f"'{ROOT}/cluster/dev/softhsm-module.sh'").stdout.decode().strip(), variables

    @cached_property
    def join_file(self) -> bytes:
        self.cli(f"cluster add --learner --name node2 {NEW_NODE} --out node2.join")
        self.cli("cluster remove node2")
        return self.cli.read("node2.join")

    def make_authority(self, line: str) -> str:
        """Returns the directory. Its key is encrypted again with one round, because the real number takes 0.15 s in each command."""
        self.cli(f"{line} {UNLOCK} --authority {(name := self.fresh())}")
        key, secret = self.cli.folder / name / "authority-1.key", f"'pass:{PASSPHRASE}'"
        key.write_bytes(openssl(f"pkcs8 -topk8 -in in -iter 1 -passin {secret} -passout {secret}", key.read_bytes()))
        return name

    @cached_property
    def imported(self) -> str:
        """The authority of the shared cluster. The node lacks `tls.managed`, so no command changes its certificates."""
        return self.make_authority("authority import --key cluster/ca.key")

    @cached_property
    def planned(self) -> str:
        """The authority of a cluster that never starts. Its invitations are in `invited`."""
        return self.make_authority(f"cluster plan {PLAN} --out invited")

    def copy_of(self, authority: str) -> str:
        """The options for a new copy, so that each command finds the same ledger."""
        shutil.copytree(self.cli.folder / authority, self.cli.folder / (name := self.fresh()))
        return f"{UNLOCK} --authority {name}"

    @cached_property
    def softhsm_invitation(self) -> str:
        line = f"authority invite --node kms1 --hsm {self.softhsm[0]} --token inputs --out {self.fresh()} {self.copy_of(self.planned)}"
        return str(self.cli(line)["file"])

    @cached_property
    def issuer_keys(self) -> bytes:
        keys = json.dumps({"keys": [jwk(self.signer.public_key()) | {"kid": "1"}]}, indent=2).encode() + b"\n"
        self.allow(f"issuer {ISSUER}", *(f"bind {who} to {ISSUER} when sub = {who}" for who in APPROVERS))
        self.cli(f"access issuer refresh {ISSUER} --from {self.write(keys)}")
        return keys

    def token(self, who: str) -> bytes:
        _ = self.issuer_keys
        now = self.cli.now()
        return jwt(self.signer, {"iss": ISSUER, "aud": self.id, "sub": who, "iat": now - 5, "exp": now + 3000})

    @cached_property
    def svid(self) -> str:
        spire = Authority.new("spire")
        key = jwk(spire.key.public_key()) | {"use": "x509-svid", "x5c": [base64.b64encode(der(spire.pem)).decode()]}
        self.allow(f"issuer {TRUST_DOMAIN}", f"bind api to {TRUST_DOMAIN} when sub = {TRUST_DOMAIN}/api")
        self.cli(f"access issuer refresh {TRUST_DOMAIN} --from " + self.write(json.dumps({"keys": [key]}).encode()))
        return self.write(spire.issue(self.key, f"{TRUST_DOMAIN}/api"))

    @cached_property
    def approver(self) -> str:
        """Returns the options for an approver of the keyring `guarded`, whose key is in `ann.ssh`."""
        for who in APPROVERS:
            token = self.token(who)
            self.write(private(ed25519.Ed25519PrivateKey.generate(), PrivateFormat.OpenSSH), f"{who}.ssh")
            fingerprint = self.cli.run(f"ssh-keygen -lf {who}.ssh").split()[1].decode()
            self.allow(f"enrol {who} {fingerprint} on guarded", f"admit {who} on guarded")
            self.cli(f"login --token-file - --out {who}.pem", token)
        self.allow("allow admin admin,user on guarded")
        self.cli("access close guarded")
        self.cli("key create guarded/key")
        number = self.propose("access add 'require 2 of ann,ben,cay for export,destroy,access on guarded'")
        for who in APPROVERS[:2]:
            self.cli(f"approve {number} --ssh-key {who}.ssh --yes --cert {who}.pem --cert-key {who}.pem")
        return "--cert ann.pem --cert-key ann.pem"

    def propose(self, line: str) -> str:
        answer = said(self.cli.attempt(line))
        if not (number := re.search(r"proposal (\d+)", answer)):
            raise Failed(f"`{line}` has made no proposal: {answer}")
        return number[1]

    def abandon_handover(self) -> None:
        if self.stage:
            self.cli("custody abandon")
        self.stage = ""

    def handover(self, stage: str) -> bytes:
        """Brings a reshare to the stage `join`, `approve` or `accept`. Returns the new identity of Alice, which is in `next.identity`."""
        if stage == self.stage:
            return self.cli.read("next.identity")
        self.abandon_handover()
        self.stage = stage
        (self.cli.folder / "next.identity").unlink(missing_ok=True)
        self.cli("custody keygen --out next.identity")
        self.cli("custody reshare --threshold 2 --custodian alice --custodian bob --custodian carol")
        if stage != "join":
            self.cli("custody join --profile alice --identity next.identity")
            for who in ("bob", "carol"):
                recipient = self.cli(f"custody keygen --out {self.fresh()}")["recipient"]
                self.cli(f"custody join --profile {who} --recipient {recipient}")
            self.digest = self.cli("custody status")["nodes"][0]["handover"]["digest"]
        if stage == "accept":
            for who in ("alice", "bob"):
                self.cli(f"custody approve {self.digest} {share(who)}")
        return self.cli.read("next.identity")

    @cached_property
    def receiver(self) -> str:
        self.cli("key create demo/rsa --algorithm rsa-oaep-2048")
        self.cli("key public demo/rsa --out rsa.pub")
        return "demo/rsa"

    @cached_property
    def aws(self) -> dict[str, str]:
        """Variables with which the cluster's own door plays AWS KMS."""
        self.allow("allow program user on demo")
        self.cli(f"access credential create program --for demo --until {NEXT_YEAR} --aws --out aws.credentials")
        secrets = {name.upper(): value for name, value in re.findall(r"(aws_\w+) = (.*)", self.cli.read("aws.credentials").decode())}
        door = dict.fromkeys(("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_KMS"), f"https://{self.cli.address('WEB')}")
        return secrets | door | {"AWS_REGION": "eu-west-1", "AWS_CA_BUNDLE": "cluster/ca.pem", "AWS_EC2_METADATA_DISABLED": "true"}

    def ciphertext(self) -> bytes:
        return self.cli.data("encrypt demo/first --in message")


@cache
def shared() -> World:
    os.umask(0o077)
    return World(until_exit(dev_cluster()))
