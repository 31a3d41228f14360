"""Makes one of everything that a cluster stores. Add each new kind of thing here, so that the next release has it."""

import json
import os
import re
import time
from collections.abc import Callable
from typing import Any

import probes
from harness import ROOT, Cluster, Failed, documents, prerequisite, share
from kmip.core import enums
from kmip.pie import objects
from probes import answer, b64, member, output, refusal
from programs import sha256

CIPHERS = ["aes-256-gcm", "chacha20-poly1305", "aes-128-gcm", "xchacha20-poly1305", "aes-256-gcm-siv"]
MACS = ["hmac-sha-256", "hmac-sha-384", "hmac-sha-512"]
SIGNERS = ["ed25519", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "rsa-3072", "rsa-4096", "ml-dsa-65"]
SIGNERS += ["ecdsa-secp256k1", "ml-dsa-44", "ml-dsa-87"]
KEMS = {"ml-kem-768": 1088, "ml-kem-1024": 1568}
RECEIVERS = [f"rsa-oaep-{bits}{digest}" for bits in (2048, 3072, 4096) for digest in ("", "-sha-1")]
ALGORITHMS = [*CIPHERS, *MACS, *SIGNERS, *RECEIVERS, *KEMS, "x25519", "ecdh-p256", "ecdh-p384", "ecdh-p521"]
# The HSM of `conclaved dev` offers no others, and imports none.
IN_HSM = ["aes-256-gcm", *MACS]
OPENSSL_KINDS = {"ec": "EC -pkeyopt ec_paramgen_curve:P-256", "rsa": "RSA -pkeyopt rsa_keygen_bits:2048"}
FAR = time.strftime("%Y-%m-%dT00:00:00Z", time.gmtime(time.time() + 3000 * 86_400))
ISSUER = "https://issuer.invalid"


class Population:
    def __init__(self, cluster: Cluster) -> None:
        self.cli = cluster
        self.checks: list[dict[str, Any]] = []

    def make(self) -> None:
        self.cli.write("message", "one of everything\n")
        self.random("large", 200_000)
        self.allow("allow admin user,use-compromised on *")
        parts = [self.algorithms, self.states, self.names, self.imports, self.data_keys, self.rules, self.clouds, self.credentials]
        for part in [*parts, self.approvals, self.kmip, self.passkey, self.audit, self.inventory]:
            part()

    def keep(self, probe: Callable[..., Any], *arguments: object, known: object = None, survives_restore: bool = True) -> None:
        """Saves the probe's answer. If the right answer is known without the cluster, it must be that."""
        found = probe(self.cli, *arguments)
        if known is not None and (wrong := probes.difference(found, known)):
            raise Failed(f"{probe.__name__}{arguments}: {wrong}")
        self.checks.append({"probe": probe.__name__, "arguments": arguments, "answer": found, "survives_restore": survives_restore})

    def opens(self, line: str, source: str = "message") -> None:
        self.keep(output, line, known=sha256(self.cli.read(source)))

    def random(self, name: str, length: int = 32) -> str:
        return self.cli.write(name, os.urandom(length))

    def private_key(self, name: str, kind: str) -> str:
        return self.cli.write(name, self.cli.run(f"openssl genpkey -quiet -algorithm {OPENSSL_KINDS.get(kind, kind)}"))

    def allow(self, *rules: str) -> None:
        for rule in rules:
            self.cli(f"access add '{rule}'")

    def encrypt(self, key: str, version: int = 1, source: str = "message") -> str:
        """Returns the command that decrypts."""
        context = f"--context version={version}"
        ciphertext = self.cli.data(f"encrypt {key} --in {source} {context}")
        return f"decrypt {context} --in " + self.cli.write(f"{key}.{version}.{source}", ciphertext)

    def use(self, key: str, algorithm: str = "aes-256-gcm", version: int = 1) -> None:
        """Uses the primary version once, in the way of its algorithm."""
        cli, stem, which = self.cli, f"{key}.{version}", f"{key} --version {version}"
        if algorithm in CIPHERS:
            return self.opens(self.encrypt(key, version))
        if algorithm in MACS:
            return self.keep(answer, f"mac {which} --in message --verify " + cli(f"mac {key} --in message")["mac"])
        public = f"{stem}.pub".replace("/", "_")
        cli(f"key public {key} --out {public}")
        self.keep(answer, f"key public {which}")
        if algorithm in SIGNERS:
            self.keep(answer, f"verify {which} --in message --signature " + cli(f"sign {key} --in message")["signature"])
            return self.keep(probes.signs, key, known=True) if version == 1 else None
        if algorithm in RECEIVERS:
            digest = "sha1" if algorithm.endswith("sha-1") else "sha256"
            padding = f"-pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:{digest} -pkeyopt rsa_mgf1_md:{digest}"
            ciphertext = cli.run(f"openssl pkeyutl -encrypt -pubin -inkey {public} -in message {padding}")
            return self.opens(f"asymmetric-decrypt {which} --in " + cli.write(f"{stem}.oaep", ciphertext))
        if algorithm in KEMS:
            return self.keep(output, f"decapsulate {which} --in " + self.random(f"{stem}.kem", KEMS[algorithm]))
        theirs = self.private_key(
            f"{stem}.peer", "X25519" if algorithm == "x25519" else f"EC -pkeyopt ec_paramgen_curve:P-{algorithm[-3:]}"
        )
        peer = cli.write(f"{theirs}.pub", cli.run(f"openssl pkey -in {theirs} -pubout"))
        shared = cli.run(f"openssl pkeyutl -derive -inkey {theirs} -peerkey {public}")
        return self.keep(output, f"agree {which} --peer {peer}", known=sha256(shared))

    def algorithms(self) -> None:
        for algorithm in ALGORITHMS:
            for protection in ["software", "hsm"] if algorithm in IN_HSM else ["software"]:
                key = f"all/{protection}/{algorithm}"
                self.cli(f"key create {key} --algorithm {algorithm} --protection {protection} --label kind={algorithm}")
                self.use(key, algorithm)
                if not re.search("3072|4096", algorithm):
                    self.cli(f"key rotate {key}")
                    self.use(key, algorithm, 2)
        for key in ("all/software/aes-256-gcm", "all/hsm/aes-256-gcm"):
            self.opens(self.encrypt(key, 2, "large"), "large")
            self.keep(probes.round_trip, key, known=True)

    def states(self) -> None:
        cli = self.cli
        for step in ("suspend", "compromise", "disable", "deactivate", "destroy"):
            for key, version in ((f"all/{step}", ""), (f"all/{step}-version", "--version 1")):
                cli(f"key create {key}")
                old = self.encrypt(key)
                if version:
                    cli(f"key rotate {key}")
                    self.use(key, version=2)
                cli(f"key {step} {key} {version}" + (" --force --after 30d" if step == "destroy" else ""))
                if step in ("suspend", "compromise"):
                    self.opens(old)
                else:
                    self.keep(refusal, old, known=["KEY_STATE"])
                if not version:
                    self.keep(refusal, f"encrypt {key} --in message --base64", known=["KEY_STATE"])
        cli("key create all/saved")
        old = self.encrypt("all/saved")
        for step in ("destroy --force", "cancel-destroy", "enable"):
            cli(f"key {step} all/saved")
        self.opens(old)
        self.keep(answer, "key history all/saved")
        cli("key create all/pre-active --pre-active")
        cli(f"key create all/dated --activate-at {FAR}")
        cli("key create all/rotating --rotate-every 90d")

    def names(self) -> None:
        self.cli("key create all/Labelled --label gone=soon")
        self.cli("key label all/Labelled 'team=Zürich ✓' empty= --remove gone")
        for alias in ("current all/Labelled", "current all/software/aes-256-gcm", "deleted all/Labelled", "Other all/Labelled"):
            self.cli(f"alias set all/{alias}")
        self.cli("alias delete all/deleted")
        self.keep(probes.round_trip, "all/current", known=True)
        self.keep(answer, "alias list all/")

    def imports(self) -> None:
        cli = self.cli
        materials = {it: self.random(f"own.{it}") for it in ("aes-256-gcm", "hmac-sha-256", "ml-dsa-65")}
        kinds = {"ecdsa-p256": "ec", "rsa-2048": "rsa", "ed25519": "ED25519"}
        materials |= {it: self.private_key(f"own.{it}", kind) for it, kind in kinds.items()}
        for algorithm, file in materials.items():
            cli(f"key import all/imported/{algorithm} --algorithm {algorithm} --material {file}")
            self.use(f"all/imported/{algorithm}", algorithm)
        cli(f"key import all/imported/aes-256-gcm --as-version --material {self.random('own.next')}")
        self.use("all/imported/aes-256-gcm", version=2)

        cli(f"key import all/lent --lent --material {self.random('own.lent')} --until {FAR}")
        self.use("all/lent")
        cli(f"key import all/returned --lent --material {self.random('own.returned')}")
        old = self.encrypt("all/returned")
        cli("key remove-material all/returned")
        self.keep(refusal, old, known=["KEY_STATE"])

        cli("key create all/reused")
        for line in ("destroy all/reused", "release-name all/reused", "create all/reused"):
            cli(f"key {line}")
        self.use("all/reused")

        cli(f"key import all/exportable --exportable --material {self.random('own.exportable')}")
        cli("key export all/exportable --to-key all/hsm/aes-256-gcm --out exported")
        self.opens("decrypt --in exported", "own.exportable")
        export = {"data": {"type": "aes256-gcm96", "keys": {str(it): b64(os.urandom(32)) for it in (1, 3)}}}
        cli("key import-vault all/from-vault " + cli.write("vault.json", json.dumps(export)))
        job = cli("import-job create all --lifetime 7d")["import_job_id"]
        self.keep(answer, f"import-job get {job}", survives_restore=False)

    def data_keys(self) -> None:
        cli = self.cli
        for protection, policy in (("software", ""), ("hsm", "--rewrap-by-hand")):
            key = f"all/wraps-{protection}"
            cli(f"key create {key} --protection {protection} {policy}")
            for line, secret in (
                (f"generate {key} --plaintext-out", f"{protection}.dek"),
                (f"generate-pair {key} --algorithm ecdsa-p256 --public-out {protection}.pair.pub --private-out", f"{protection}.pair"),
            ):
                self.opens("decrypt --base64 --in " + cli.write(f"{secret}.wrapped", cli(f"datakey {line} {secret}")["ciphertext"]), secret)
            generated = cli(f"datakey generate {key} --register --label disk=7 --context disk=7")["data_key_id"]
            own = cli(f"datakey register {key} --in " + self.random(f"{protection}.own", 4096))["data_key_id"]
            gone = cli(f"datakey generate {key} --register")["data_key_id"]
            self.keep(output, f"datakey decrypt {generated}")
            cli(f"datakey delete {gone}")
            cli(f"key rotate {key}")
            if not policy:
                cli(f"key rewrap {key} --wait")
            self.opens(f"datakey decrypt {own}", f"{protection}.own")
            self.keep(refusal, f"datakey get {gone}", known=["DATA_KEY_NOT_FOUND"])
            self.keep(answer, f"datakey get {generated}")
            self.keep(answer, f"datakey list {key}")

    def rules(self) -> None:
        self.allow(
            "allow portal encrypt,decrypt on all when context.tenant = acme and source in 10.20.0.0/16",
            'allow portal sign on all/software/ed25519 when label.note = "a ""b"" c" and hours mon-fri 08:00-18:00 +01:00',
            "deny portal decrypt on all/lent",
            "limit portal decrypt 200/s, 50000/day on all",
            "limit admin sign 100000000/day on all",
            "allow portal operator on all",
        )
        self.cli("access remove 'allow portal operator on all'")
        self.keep(answer, "access test --as portal --context tenant=acme --source 10.20.1.1 decrypt all/current")

    def credentials(self) -> None:
        cli, text = self.cli, b64(self.cli.read("message"))
        self.allow("allow program user on all")
        for file in ("token", "revoked.token", "aws.credentials --aws", "xks.json --xks"):
            cli(f"access credential create program --for all --until {FAR} --out {file}")
        cli("access credential revoke revoked.token")
        request = {"ciphertext": probes.vault(cli, "token", "all/encrypt/from-vault", {"plaintext": text})["ciphertext"]}
        self.keep(probes.vault, "token", "all/decrypt/from-vault", request, known={"plaintext": text})
        self.keep(probes.vault, "revoked.token", "all/decrypt/from-vault", request, known=403)
        self.allow("allow program create on all")
        probes.vault(cli, "token", "all/keys/convergent", {"derived": True, "convergent_encryption": True})
        for path, request in [("encrypt/convergent", {"plaintext": text, "context": text}), ("hmac/convergent", {"input": text})]:
            self.keep(probes.vault, "token", f"all/{path}", request)
        probes.vault(cli, "token", "auth/token/create", {})
        blob = probes.aws(cli, "Encrypt", {"KeyId": "alias/current", "Plaintext": text})["CiphertextBlob"]
        self.keep(probes.aws, "Decrypt", {"CiphertextBlob": blob}, known={"Plaintext": text})

    def approvals(self) -> None:
        cli, logins = self.cli, {}
        public = cli.run(f"openssl pkey -in {self.private_key('issuer.key', 'ED25519')} -pubout -outform der")[-32:]
        keys = {"keys": [{"kid": "1", "kty": "OKP", "crv": "Ed25519", "x": probes.b64url(public)}]}
        self.allow(f"issuer {ISSUER}", "allow admin refresh on *", "allow ann user on all", "allow admin admin,user on guarded")
        cli(f"access issuer refresh {ISSUER} --from " + cli.write("issuer.json", json.dumps(keys)))
        for who in ("ann", "ben", "cay"):
            cli.run(f"ssh-keygen -q -t ed25519 -N '' -C {who} -f {who}.ssh")
            fingerprint = cli.run(f"ssh-keygen -lf {who}.ssh").split()[1].decode()
            self.allow(f"bind {who} to {ISSUER} when sub = {who}", f"enrol {who} {fingerprint} on guarded", f"admit {who} on guarded")
            logins[who] = probes.log_in(cli, ISSUER, who)
        cli("access close guarded")

        def propose(line: str, *approvers: str) -> str:
            done = cli.attempt(line)
            number = re.search(rb"proposal (\d+)", done.stdout + done.stderr)
            if not number:
                raise Failed(f"`{line}` has made no proposal")
            for who in approvers:
                cli(f"approve {number[1].decode()} --ssh-key {who}.ssh --yes {logins[who]}")
            return number[1].decode()

        for name in ("approved", "waiting"):
            cli(f"key create guarded/{name}")
        self.use("guarded/waiting")
        propose("access add 'require 2 of ann,ben,cay for export,destroy,access on guarded'", "ann", "ben")
        propose("key destroy guarded/approved --after 90d", "ann", "ben")
        cli("proposal withdraw " + propose("key destroy guarded/waiting --force --after 60d"))
        propose("key destroy guarded/waiting --force", "ann")
        self.keep(answer, "proposal list", survives_restore=False)
        cli("access revoke cay.pem")
        self.keep(probes.output_after_login, ISSUER, "ann", self.encrypt("all/current", 0), known=sha256(cli.read("message")))

    def kmip(self) -> None:
        aes, reasons = (enums.CryptographicAlgorithm.AES, 256), enums.RevocationReasonCode
        self.cli("key create admin/kmip --protection hsm")
        with probes.kmip_client(self.cli) as kmip:
            made = {it: kmip.create(*aes, name=it) for it in ("pre-active", "active", "deactivated", "compromised", "destroyed", "rekeyed")}
            for name in ("active", "deactivated", "compromised", "rekeyed"):
                kmip.activate(made[name])
            kmip.revoke(reasons.CESSATION_OF_OPERATION, made["deactivated"])
            kmip.revoke(reasons.KEY_COMPROMISE, made["compromised"], compromise_occurrence_date=self.cli.now())
            kmip.destroy(made["destroyed"])
            made["replacement"] = kmip.rekey(made["rekeyed"])
            made["secret"] = kmip.register(objects.SecretData(os.urandom(96), enums.SecretDataType.PASSWORD, name="secret"))
            made["public"], made["private"] = kmip.create_key_pair(enums.CryptographicAlgorithm.RSA, 2048)
            made["marked"] = kmip.create(*aes, name="marked")
        self.cli(f"datakey mark {made['marked'].replace('-', '')} active")
        self.cli("key rotate admin/kmip")
        self.cli("key rewrap admin/kmip --wait")
        for name, uid in made.items():
            self.keep(probes.kmip_object, uid, known="ITEM_NOT_FOUND" if name == "destroyed" else {})

    def grpc(self, method: str, request: object) -> Any:
        tls = "--cacert cluster/ca.pem --cert cluster/admin.pem --key cluster/admin.key"
        call = f"--protocol grpc --schema '{ROOT}/proto' {tls} --data @- https://{self.cli.address('ENDPOINTS')}/conclave.v1.{method}"
        return json.loads(self.cli.run(f"env HOME=. '{prerequisite('modules')}/.bin/buf' curl {call}", json.dumps(request).encode()))

    def clouds(self) -> None:
        """Calls no cloud, and plays the bridge itself."""
        cli, arn = self.cli, "arn:aws:kms:eu-central-1:123456789012:key/"
        wrapping = cli.run(f"openssl pkey -in {self.private_key('cloud.key', 'rsa')} -pubout -outform der")
        cli.run("openssl pkey -in cloud.key -pubout -out cloud.pub")
        self.allow("allow admin bridge on clouds")
        cli("cloud target add clouds/aws --aws 123456789012/eu-central-1 --trust-bridge admin --without-approvals")
        cli("cloud target add clouds/azure --azure example.vault.azure.net --trust-key cloud.pub --without-approvals")
        cli("cloud target add clouds/google --google example/europe-west1/keys")
        cli("cloud target add clouds/removed --aws 123456789012/us-east-1")
        cli("cloud target remove clouds/removed")
        cli("key create clouds/orders --exportable")
        cli("key create clouds/signer --exportable --algorithm ecdsa-p256")
        cli("cloud push clouds/orders --to clouds/aws")
        cli("cloud push clouds/signer --to clouds/azure")
        cli("cloud retire clouds/signer --from clouds/azure")

        revision = next(it["revision"] for it in cli("cloud target list")["targets"] if it["name"] == "clouds/aws")
        target = {"target": "clouds/aws", "targetRevision": revision}
        copy = self.grpc("CloudService/ListCloudKeys", {"target": "clouds/aws"})["keys"][0]["copy"]
        self.grpc("CryptoService/ExportKey", {"key": "clouds/orders", "version": 1, "publicKey": b64(wrapping), **target})
        seen = {"id": f"{arn}copy", "name": copy["name"], "state": 1, "mark": copy["mark"], "current": "material-1"}
        seen["versions"] = [{"id": "material-1", "version": 1, "state": 1}]
        report = {"key": "clouds/orders", "seen": seen, "arrived": [1], "order": copy["order"]}
        other = {"id": f"{arn}other", "name": "legacy backups", "state": 1, "algorithm": "SYMMETRIC_DEFAULT"}
        self.grpc("CloudService/ReportCloud", {"copies": [report], "others": [other], "endsRound": True, **target})
        for name in ("aws", "azure", "google"):
            # A restore ends open orders.
            self.keep(member, f"cloud list --target clouds/{name}", "keys", survives_restore=name != "azure")

    def passkey(self) -> None:
        passkey_id = b64(os.urandom(16))
        public = self.cli.run(f"openssl pkey -in {self.private_key('passkey.key', 'ec')} -pubout -outform der")
        probes.console(self.cli, "/enrol", code=self.cli("console enrol")["code"], step="passkey", id=passkey_id, key=b64(public))
        self.keep(answer, "console passkeys")
        self.keep(probes.signs_in, "admin", passkey_id, known=303)

    def audit(self) -> None:
        cli = self.cli
        start = cli("audit root")["size"]
        for person in ("forgotten", "remembered"):
            cli(f"encrypt all/current --in message --context customer={person}")
        records = documents(cli.data(f"audit list --start {start} --limit 100"))
        found = {(it["record"].get("context") or {}).get("customer"): it["sequence"] for it in records}
        cli(f"audit forget {found['forgotten']}")
        for person in ("forgotten", "remembered"):
            self.keep(answer, f"audit list --start {found[person]} --limit 1")
        self.keep(member, "audit root", "verifier_key")
        key = cli("audit root")["verifier_key"]
        cli(f"audit prove {found['remembered']} --out record.proof")
        cli("audit archive --to archive")
        for place in ("record.proof", "archive"):
            self.keep(answer, f"audit verify {place} --verifier-key {key}")
        recipient = cli("custody keygen --out backup.identity")["recipient"]
        cli(f"cluster backup --out encrypted.backup --recipient {recipient}")
        self.keep(answer, f"backup verify encrypted.backup --identity backup.identity --verifier-key {key}")
        self.keep(answer, "audit list --start 0 --limit 100")
        for who in ("alice", "bob", "carol"):
            self.keep(refusal, f"custody rehearse {share(who)}", known="no refusal")

    def inventory(self) -> None:
        for key in self.cli("key list")["keys"]:
            self.keep(answer, f"key get {key['name']}")
        self.keep(member, "access list", "rules")
