"""A keyring in which one operation runs, and the facts that a user can find out about it."""

import itertools
import json
import re
import uuid
from base64 import b64encode
from configparser import ConfigParser
from contextlib import closing, contextmanager, suppress

import requests
import ttlv
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import PATIENCE_S, Failed, documents, run
from kmip.core import enums
from programs import certify
from sites import FOR_EVER, Relay, Site, session, tls
from ttlv import T

PLAINTEXT = b64encode(b"canary").decode()
ECB = ttlv.parameters(block_cipher_mode=enums.BlockCipherMode.ECB)
FAILURES = Failed, ttlv.Refused, OSError, requests.RequestException
_numbers = itertools.count()


class Stage:
    """A home with the tokens of its administrator, of `app`, who may use all keys, and of `guest`, who has no rule."""

    def __init__(self, home: Site) -> None:
        home("access add 'allow app user on *'")
        self.home, self.tokens = home, {it: home.token(it) for it in ("admin", "app", "guest")}

    def facts(self, scenes) -> dict:
        """Returns the facts of each scene."""
        listed = {}
        for kind, command in ("keys", "key"), ("aliases", "alias"), ("rules", "access"):
            pages = documents(self.home.attempt(f"{command} list", check=True).stdout)
            listed[kind] = [it for page in pages for it in page[kind]]
        return {it: it.settings(**listed) | it.uses(self.home) for it in scenes}


class Scene:
    """Has the key `k` with three versions and a ciphertext of each, and the key `other`."""

    def __init__(self, stage: Stage, row) -> None:
        self.stage, self.home, self.row, self.ring = stage, stage.home, row, f"ring{next(_numbers)}"
        # What the row's commands have in braces.
        self.values = {"ring": self.ring, "k": f"{self.ring}/k"}
        self.tokens = {it: stage.tokens[it] for it in ("app", "guest")}
        self.roles, self.ciphertexts, self.material = {}, {}, None
        self.pieces, self.relay = 0, None
        # Functions that find more facts: of the scene, and of the scene in a site.
        self.more_settings, self.more_uses = set(), set()
        self.add_key("k", 3)
        self.add_key("other", 1)
        for step in row.before:
            step(self)

    def add_key(self, name: str, versions: int) -> None:
        for number in range(1, versions + 1):
            self.admin(f"keys/{name}" + ("/rotate" if number > 1 else ""))
            self.keep_ciphertext(name, number)

    def admin(self, path: str, **body) -> dict:
        answer = self.home.vault(self.stage.tokens["admin"], f"{self.ring}/{path}", **body)
        assert answer.ok, answer.text
        return answer.json()["data"]

    def keep_ciphertext(self, name: str, number: int) -> None:
        self.ciphertexts[name, number] = self.admin(f"encrypt/{name}", plaintext=PLAINTEXT)["ciphertext"]

    def act(self, pieces: int = 0, timeout: str = "60s") -> bool:
        """Whether the operation has reported success. With `pieces`, a relay cuts its connection."""
        self.pieces, self.relay, self.values["timeout"] = pieces, None, timeout
        try:
            self.row.act(self)
        except FAILURES as error:
            self.error = error
            return False
        finally:
            self.pieces, self.values["timeout"] = 0, "60s"
            if self.relay:
                self.relay.close()
        return True

    def address(self, port: str) -> str:
        if not self.pieces:
            return self.home.addresses[port]
        self.relay = Relay(self.home.addresses[port], self.pieces)
        return self.relay.address

    def command(self, line: str, who: str = "admin", **variables: str):
        options = f"--timeout {self.values.get('timeout', '60s')} --endpoint {self.address('api')}"
        return self.home.run(self.home.line(f"{line.format(**self.values)} {options}", who), self.relay, **variables)

    def propose(self, line: str) -> str | None:
        """Runs a command. Returns the number of its proposal, if it needs an approval."""
        try:
            self.command(line)
        except Failed as error:
            if found := re.search(r"waits as proposal (\d+)", str(error)):
                return found[1]
            raise
        return None

    def with_approval(self, line: str) -> None:
        if number := self.propose(line):
            for who in "ciso", "dpo":
                self.command(f"approve {number} --ssh-key {{ring}}.{who} --yes", who)

    def certify(self, principal: str) -> None:
        run(f"openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {principal}.key", folder=self.home.folder)
        certify(self.home.folder, principal, f"conclave://{self.home.id}/principal/{principal}")

    def http(self, method: str, path: str, sign, body: dict | None = None):
        url, data = f"https://{self.address('web')}/{path}", json.dumps(body or {})
        with session(self.home.ca) as http:
            answer = http.request(method, url, data=None if method == "GET" else data, headers=sign(url, data), timeout=PATIENCE_S)
        if not answer.ok:
            raise Failed(f"{path}: {answer.status_code} {answer.text}")
        return answer.json() if answer.content else None

    def vault(self, method: str, path: str, body: dict | None = None):
        return self.http(method, f"v1/{path.format(**self.values)}", lambda *_: {"X-Vault-Token": self.stage.tokens["admin"]}, body)

    def connect(self, call: str, body: dict):
        headers = {"Authorization": f"Bearer {self.stage.tokens['admin']}", "Content-Type": "application/json"}
        filled = {name: it.format(**self.values) if isinstance(it, str) else it for name, it in body.items()}
        return self.http("POST", f"conclave.v1.{call}", lambda *_: headers, filled)

    def aws(self, operation: str, body: dict):
        def sign(url: str, data: str) -> dict:
            headers = {"X-Amz-Target": f"TrentService.{operation}", "Content-Type": "application/x-amz-json-1.1"}
            request = AWSRequest("POST", url, headers, data)
            SigV4Auth(self.values["aws"], "kms", "eu-central-1").add_auth(request)
            return dict(request.headers)

        return self.http("POST", "", sign, {name: it.format(**self.values) if isinstance(it, str) else it for name, it in body.items()})

    def open_aws(self) -> None:
        """AWS's clients know the keys by their ids."""
        self.command(f"access credential create admin --for {{ring}} {FOR_EVER} --aws --out {{ring}}.aws")
        file = ConfigParser()
        file.read(self.home.folder / f"{self.ring}.aws")
        self.values["aws"] = Credentials(file["default"]["aws_access_key_id"], file["default"]["aws_secret_access_key"])
        for key in self.command("key list {ring}/")["keys"]:
            self.values[f"{key['name'].split('/')[1]}_id"] = str(uuid.UUID(key["key_id"]))

    def open_kmip(self) -> None:
        """KMIP's client has the object `disk`, which is not active yet."""
        principal = self.values["kmip"] = f"{self.ring}.database"
        self.admin("keys/kmip")
        self.command("access add 'allow {kmip} user,change-data-key,delete-data-key on {ring}'")
        self.certify(principal)
        self.add_object()
        self.values |= {"object": self.object, "data_key": self.object.replace("-", "")}

    def add_object(self) -> None:
        with self.kmip() as kmip:
            self.object = kmip.create(ttlv.name("disk"), ttlv.mask("ENCRYPT", "DECRYPT", "DERIVE_KEY"))
            self.material = kmip.material(self.object)

    @contextmanager
    def kmip(self, site: Site | None = None):
        address, certificate = site.addresses["kmip"] if site else self.address("kmip"), self.home.folder / f"{self.values['kmip']}.pem"
        with closing(ttlv.Client(address, tls(site or self.home, certificate), (2, 0))) as client:
            try:
                yield client
            except AttributeError as error:
                raise Failed("the connection has ended") from error

    def reuse_names(self) -> None:
        """Ends all keys, and gives their names to new ones."""
        if self.material:
            with self.kmip() as kmip, suppress(ttlv.Refused):
                for it in kmip.locate(ttlv.name("disk")):
                    kmip("DELETE_ATTRIBUTE", it, T.CURRENT_ATTRIBUTE(ttlv.name("disk")))
            with suppress(Failed, ttlv.Refused):
                self.add_object()
        for key in self.command("key list {ring}/")["keys"]:
            if (name := key["name"].split("/", 1)[1]) in ("k", "new"):
                with suppress(Failed):
                    self.with_approval(f"key destroy {key['name']} --force")
                self.with_approval(f"key release-name {key['name']}")
                self.roles[key["key_id"]] = f"old {name}"
                self.add_key(name, 3)
        for step in self.row.before * (not self.row.by_id):
            with suppress(*FAILURES):
                step(self)

    def settings(self, keys: list, aliases: list, rules: list) -> set[str]:
        """A repeated operation may add more, and a restore skips numbers. So facts say "at least", and count versions from 1."""
        facts = {f"rule {it['text']}" for it in rules if re.search(rf"\b{self.ring}\b", it["text"])}
        for key in (it for it in keys if it["name"].startswith(f"{self.ring}/")):
            it = f"{self.roles.setdefault(key['key_id'], key['name'].split('/', 1)[1])}:"
            facts |= {f"{it} {name} {key[name]}" for name in ("name", "state", "rotation_period_seconds", "rewrap_by_hand")}
            facts |= {f"{it} label {name} = {value}" for name, value in key["labels"].items()}
            facts |= {f"{it} alias {alias['name']}" for alias in aliases if alias["key_id"] == key["key_id"]}
            facts |= {f"{it} more than {count} data keys" for count in range(sum(it["data_keys"] for it in key["versions"]))}
            for place, version in enumerate(key["versions"], 1):
                facts.add(f"{it} version {place} is {version['state']}" + " without material" * version["lacks_material"])
                facts |= {f"{it} primary version is at least {place}"} if version["number"] <= key["primary_version"] else set()
                facts |= {f"{it} version {place} has data keys"} if version["data_keys"] and place > 1 else set()
        facts = facts.union(*(find(self) for find in self.more_settings))
        return {re.sub(r"[\w+/=]{43,}|[0-9a-f-]{16,}|(?<=until )\S+Z", "ID", it.replace(self.ring, "RING")) for it in facts}

    def uses(self, site: Site) -> set[str]:
        """What callers can do in a site. Each fact about old data has the word "opens"."""
        facts = set().union(*(find(self, site) for find in self.more_uses))
        for who, token in self.tokens.items():
            for (name, number), ciphertext in self.ciphertexts.items():
                if who == "app" or name == "other":
                    answer = site.vault(token, f"{self.ring}/decrypt/{name}", ciphertext=ciphertext)
                    if answer.ok and answer.json()["data"]["plaintext"] == PLAINTEXT:
                        facts.add(f"{who} opens {name} {number}")
            if who not in self.stage.tokens:
                # A node reads no body of a revoked token, and so ends the connection.
                site.http.close()
        if site.vault(self.tokens["app"], f"{self.ring}/encrypt/k", plaintext=PLAINTEXT).ok:
            facts.add("app encrypts")
        if self.material:
            facts |= self.uses_of_kmip(site)
        elif "data_key" in self.values and site is self.home:
            facts |= {"admin opens the data key"} if site.attempt(f"datakey decrypt {self.values['data_key']}").returncode == 0 else set()
        return facts

    def uses_of_kmip(self, site: Site) -> set[str]:
        facts = set()
        with suppress(*FAILURES), self.kmip(site) as kmip:
            with suppress(ttlv.Refused):
                facts |= {"KMIP opens the object"} if kmip.material(self.object) == self.material else set()
                kmip("ENCRYPT", self.object, ECB, T.DATA(bytes(16)))
                facts.add("KMIP encrypts")
            attributes = kmip.attributes(self.object)
            facts |= {f"KMIP state {attributes.STATE}", f"KMIP comment {attributes.COMMENT}", f"KMIP links {len(attributes.all('LINK'))}"}
            facts |= {"KMIP finds it by name"} if kmip.locate(ttlv.name("disk")) == [self.object] else set()
        return facts
