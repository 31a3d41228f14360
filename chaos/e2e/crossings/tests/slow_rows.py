"""The rows that run only with ALL_TESTS=yes: apply, approvals, logins, the console, the PKCS#11 module, clouds, and the audit log."""

import html
import json
import os
import re
import shlex
import sys
import time
from base64 import urlsafe_b64encode
from hashlib import sha256

import pkcs11_program
from browser import Browser
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from harness import Failed, run
from rows import GUEST, Row, command, give_token, write
from scenes import Scene
from sites import Site

SIGNERS = {it: Ed25519PrivateKey.generate() for it in ("old", "new")}
ISSUER = "https://{ring}.invalid"
AS_PERSON = "--cert {ring}.person.pem --cert-key {ring}.person.key"
CHILD_TTL_S = 1_800


def watch(find):
    """A step after which the scene also has the facts that `find` returns."""
    return lambda scene: scene.more_settings.add(find)


def fact(text: str, holds):
    return watch(lambda scene: {text} if holds(scene) else set())


def manifest(scene: Scene) -> bytes:
    text = """
        rules = ["deny app decrypt on RING"]
        keys."RING/k" = { rotate_every = "90d", labels = { team = "cards" } }
        keys."RING/new" = {}
        aliases = { "RING/current" = "RING/k" }
    """
    return text.replace("RING", scene.ring).encode()


# Approvals


def propose_destruction(requester: str = ""):
    """A step after which the destruction of `k` lacks one approval."""

    def step(scene: Scene) -> None:
        for who in "ciso", "dpo", "lead":
            scene.home.run(f"ssh-keygen -q -t ed25519 -N '' -f {scene.ring}.{who}")
            key = run(f"ssh-keygen -lf {scene.ring}.{who}", folder=scene.home.folder).stdout.split()[1].decode()
            scene.command(f"access add 'enrol {who} {key} on {{ring}}'")
        for line in (
            "add 'allow admin admin,user,export on {ring}'",
            "add 'allow app user on {ring}'",
            "add 'admit * on {ring}'",
            "close {ring}",
        ):
            scene.command(f"access {line}")
        third = "{ring}.person" if "passkey" in scene.values else "lead"
        scene.with_approval(f"access add 'require 2 of ciso,dpo,{third} for destroy,access on {{ring}}'")
        scene.values["proposal"] = scene.propose(f"key destroy {{k}} --force {requester}")
        scene.command("approve {proposal} --ssh-key {ring}.dpo --yes", "dpo")
        scene.values["statement"] = statement(scene)
        fact("the proposal waits", statement)(scene)

    return step


def statement(scene: Scene) -> str | None:
    listed = scene.home("proposal list", "ciso")["proposals"]
    return next((it["statement"] for it in listed if str(it["proposal_id"]) == scene.values["proposal"]), None)


# Logins


def base64url(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def jwt(scene: Scene, key: str) -> str:
    now = int(time.time())
    claims = {"iss": ISSUER.format(**scene.values), "aud": "shop", "sub": "api", "iat": now, "exp": now + 3_600}
    signed = ".".join(base64url(json.dumps(it).encode()) for it in ({"alg": "EdDSA", "kid": key}, claims))
    return f"{signed}.{base64url(SIGNERS[key].sign(signed.encode()))}"


def trust_issuer(scene: Scene) -> None:
    for name, it in SIGNERS.items():
        key = {"kid": name, "kty": "OKP", "crv": "Ed25519", "x": base64url(it.public_key().public_bytes_raw())}
        (scene.home.folder / f"{name}.jwks").write_text(json.dumps({"keys": [key]}))
    for rule in f"issuer {ISSUER} for shop", f"bind app to {ISSUER} when sub = api", "allow admin refresh on *":
        scene.command(f"access add '{rule}'")
    scene.command(f"access issuer refresh {ISSUER} --from old.jwks")


def logins(scene: Scene, site: Site) -> set[str]:
    return {f"the {it} signer opens a login" for it in SIGNERS if site.vault("", "auth/jwt/login", role="app", jwt=jwt(scene, it)).ok}


def log_in(scene: Scene) -> None:
    (scene.home.folder / f"{scene.ring}.jwt").write_text(jwt(scene, "old"))
    line = f"login --token-file {scene.ring}.jwt --out {scene.ring}.login --web {scene.address('web')} --timeout {scene.values['timeout']}"
    scene.home.run(scene.home.line(line, "me"), scene.relay)


def is_logged_in(scene: Scene) -> bool:
    return scene.home.attempt(f"key get {scene.ring}/other --cert {scene.ring}.login --cert-key {scene.ring}.login").returncode == 0


def auth(scene: Scene, path: str, token: str, **body) -> str | None:
    answer = scene.http("POST", f"v1/auth/{path}", lambda *_: {"X-Vault-Token": token}, body)
    return answer and answer["auth"]["client_token"]


def token_for(holder: str, parent: str):
    return lambda it: it.tokens.update({holder: auth(it, "token/create", it.tokens[parent])})


def is_renewed(scene: Scene) -> bool:
    answer = scene.home.get("v1/auth/token/lookup-self", scene.values["token"])
    return answer.ok and answer.json()["data"]["ttl"] > CHILD_TTL_S + 60


# The console


def open_browser(scene: Scene) -> None:
    scene.certify(f"{scene.ring}.person")
    scene.command("access add 'allow {ring}.person admin on {ring}'")
    scene.values |= {"browser": Browser(scene.home, f"{scene.ring}.person"), "code": "none"}


def get_code(scene: Scene) -> None:
    scene.values["code"] = scene.command(f"console enrol {AS_PERSON}")["code"]


def add_passkey(scene: Scene) -> None:
    scene.values["browser"].add_passkey(scene.values["code"], scene.address("console"))


def sign_in(scene: Scene) -> None:
    scene.values["browser"].sign_in(scene.address("console"))


def passkeys(scene: Scene) -> list[dict]:
    return scene.home(f"console passkeys --principal {scene.ring}.person")["passkeys"]


def form(name: str, path: str, fields, ends: bool = False, read=lambda _: None) -> Row:
    """The field `once` names the copy of the page, so a form that is sent again must leave a new key alone."""

    def act(scene: Scene) -> None:
        browser = scene.values["browser"]
        # A restore ends all sessions.
        if not browser.gets("/account"):
            browser.sign_in()
        read(scene)
        page = browser.send(path.format(**scene.values), scene.address("console"), once=scene.ring, **fields(scene.values))
        if "Somebody else has changed" in page:
            raise Failed("the page was outdated, and the console asks again")

    return Row(f"form {name}", act, SIGNED_IN, ends=ends, by_id=True)


def button(act: str, key: str = "{k}", ends: bool = False) -> Row:
    return form(f"change_key {act}", f"/key?name={key}", lambda _: {"act": act}, ends)


def read_rules(scene: Scene) -> None:
    page = scene.values["browser"].send(f"/access/edit?keyring={scene.ring}")
    scene.values["revision"] = re.findall(r'name="revision" value="(\d+)"', page)[0]
    scene.values["rules"] = html.unescape(re.findall(r"(?s)<textarea.*?>(.*)</textarea>", page)[0])


def find_credential(scene: Scene) -> None:
    rules = scene.command("access list {ring}")["rules"]
    scene.values["credential"] = next(it["text"] for it in rules if re.match(rf"credential app \w+ for {scene.ring} ", it["text"]))


def sign_out(act: str) -> Row:
    def send(scene: Scene) -> None:
        scene.values["browser"].send("/account", scene.address("console"), act=act)

    return Row(f"form change_account {act}", send, (*SIGNED_IN, SESSION), by_id=True)


# The PKCS#11 module


def module(call: str, **marks) -> Row:
    def act(scene: Scene) -> None:
        own = {"ENDPOINTS": scene.address("api"), "CA": "ca.pem", "CERT": "admin.pem", "CERT_KEY": "admin.key", "KEYRINGS": scene.ring}
        variables = {f"CONCLAVE_{name}": it for name, it in own.items()}
        variables |= {it: os.environ[it] for it in ("PYTHONPATH", "CARGO_TARGET_DIR", "CONCLAVE_BIN_DIR")}
        scene.home.run(shlex.join([sys.executable, pkcs11_program.__file__, scene.ring, call]), scene.relay, **variables)

    return Row(call, act, **marks)


def issue_certificate(scene: Scene) -> None:
    scene.command("key create {ring}/new --algorithm ecdsa-p256")
    scene.command("key public {ring}/new --out {ring}.public")
    files = f"-force_pubkey {scene.ring}.public -outform der -out {scene.ring}.der"
    scene.home.run(f"openssl x509 -new -subj /CN=www -CA ca.pem -CAkey ca.key {files}")


# Clouds. No bridge runs, so the effect is the order. A key with a copy cannot give up its name, so the originals are not `k` and `new`.


def orders(scene: Scene) -> set[str]:
    listed = scene.home("cloud list")
    facts = {f"the target trusts {it['trust']}" for it in listed["targets"] if it["name"] == f"{scene.ring}/aws"}
    for copy in (it for it in listed["keys"] if it["target"] == f"{scene.ring}/aws"):
        facts.add(f"{copy['key']} is wanted {copy['wanted']}")
        facts |= {f"{copy['key']} gets versions"} if all(it["kind"] == "WAITING" for it in copy["differences"]) else set()
    return facts


def cloud(line: str, **marks) -> Row:
    return command(line, **marks).after(watch(orders))


# The audit log


def leave_personal_data(scene: Scene) -> None:
    scene.home.attempt(f"encrypt {scene.ring}/k --context customer=17", stdin=b"x", check=True)
    scene.values["record"] = scene.command("audit list --keyring {ring}")["sequence"]


def has_personal_data(scene: Scene) -> bool:
    return bool(scene.command("audit list --start {record} --limit 1")["record"]["context"])


ENROLLED = open_browser, get_code, add_passkey, lambda it: it.values.update(passkey=passkeys(it)[0])
SIGNED_IN = *ENROLLED, sign_in
SESSION = fact("the session works", lambda it: it.values["browser"].gets("/account"))
CODE = fact("the code works", lambda it: it.values["browser"].gets("/enrol", code=it.values["code"]))
PASSKEY = fact("there is a passkey", passkeys)
# A credential can name any principal, so the role on one keyring is not enough.
CLUSTER_ADMIN = "access add 'allow {ring}.person admin on *'"
APPROVER = "access add 'enrol {ring}.person {passkey[fingerprint]} on {ring}'"
STORE = module("C_CreateObject")
TARGET = "cloud target add {ring}/aws --aws 123456789012/eu-central-1 --prefix {ring}- --without-approvals --trust-bridge"
ORIGINALS = (
    f"{TARGET} clerk",
    "access add 'allow admin all on {ring}'",
    *(f"key create {{ring}}/{it} --exportable" for it in ("first", "second")),
)
PUSH = "cloud push {ring}/first {ring}/second --to {ring}/aws"

SLOW_ROWS = [
    command("apply {ring}.toml --prune --yes", ends=True, steps=True).after(f"access add {GUEST}", write("toml", manifest)),
    Row("approve", lambda it: it.command("approve {proposal} --ssh-key {ring}.ciso --yes", "ciso"), ends=True, by_id=True).after(
        propose_destruction()
    ),
    command("proposal withdraw {proposal}", by_id=True).after(propose_destruction()),
    command(f"access issuer refresh {ISSUER} --from new.jwks", ends=True).after(trust_issuer, lambda it: it.more_uses.add(logins)),
    Row("login", log_in).after(trust_issuer, fact("the login works", is_logged_in)),
    Row("vault LogIn", lambda it: it.tokens.update(holder=auth(it, "approle/login", "", role_id="app", secret_id=it.tokens["app"]))),
    Row("vault Create a token", token_for("holder", "app")),
    Row("vault Renew", lambda it: auth(it, "token/renew-self", it.values["token"], increment="1h")).after(
        lambda it: it.values.update(token=auth(it, "token/create", it.tokens["app"], ttl=CHILD_TTL_S)), fact("it is renewed", is_renewed)
    ),
    Row("vault Revoke", lambda it: auth(it, "token/revoke-self", it.tokens["holder"]), ends=True).after(
        token_for("holder", "app"), token_for("child", "holder")
    ),
    Row("console enrol", get_code, by_id=True).after(open_browser, CODE),
    command(f"console renew {{passkey[fingerprint]}} {AS_PERSON}", by_id=True).after(
        *ENROLLED, fact("it is renewed", lambda it: passkeys(it)[0]["ends_at"] != it.values["passkey"]["ends_at"])
    ),
    command("console revoke --all --principal {ring}.person", by_id=True).after(*SIGNED_IN, SESSION, PASSKEY),
    command(f"console sign-out {AS_PERSON}", by_id=True).after(*SIGNED_IN, SESSION, PASSKEY),
    Row("form enrol", add_passkey, by_id=True).after(open_browser, get_code, CODE, PASSKEY),
    Row("form sign_in", sign_in, by_id=True).after(*ENROLLED, SESSION),
    sign_out("sign-out"),
    sign_out("sign-out-everywhere"),
    button("rotate"),
    button("suspend"),
    button("disable", ends=True),
    form("change_key label", "/key?name={k}", lambda _: {"act": "label", "label": "team", "value": "cards"}),
    form("change_key schedule", "/key?name={k}", lambda _: {"act": "schedule", "days": 30}),
    form("create_key", "/keys/new", lambda it: {"name": f"{it['ring']}/new", "labels": "team=cards"}),
    form(
        "edit_rules",
        "/access/edit?keyring={ring}",
        lambda it: {"act": "apply", "revision": it["revision"], "rules": f"{it['rules']}\ndeny app decrypt on {it['ring']}"},
        ends=True,
        # Other scenes change the rules on `*`, which would outdate the page.
        read=read_rules,
    ),
    form("create_credential", "/access/credentials", lambda it: {"principal": "app", "scope": it["ring"], "days": 90}).after(CLUSTER_ADMIN),
    form("revoke_credential", "/access/credentials/revoke", lambda it: {"rule": it["credential"]}, ends=True).after(
        CLUSTER_ADMIN, give_token, find_credential
    ),
    button("activate", "{ring}/new").after("key create {ring}/new --pre-active"),
    button("resume").after("key suspend {k}"),
    button("enable").after("key disable {k}"),
    button("keep").after("key destroy {k} --force"),
    form("change_key destroy", "/key/destroy?name={k}", lambda it: {"act": "destroy", "typed": it["k"], "force": "yes"}, ends=True),
    form(
        "answer_proposal approve",
        "/approvals/{proposal}",
        lambda it: it["browser"].sign(sha256(it["statement"].encode()).digest()),
        ends=True,
    ).after(APPROVER, propose_destruction()),
    form("answer_proposal withdraw", "/approvals/{proposal}", lambda _: {"act": "withdraw"}).after(
        APPROVER, propose_destruction(AS_PERSON)
    ),
    module("C_GenerateKeyPair"),
    STORE.after(issue_certificate),
    module("C_DestroyObject of a certificate").after(issue_certificate, STORE),
    module("C_SetAttributeValue", steps=True).after(f"key create {{ring}}/{pkcs11_program.UNNAMED} --algorithm ecdsa-p256"),
    # Their first step is to generate the session's pair.
    *(module(it, steps=True) for it in ("C_CopyObject", "C_DestroyObject of a key", "C_CloseSession", "C_CloseAllSessions", "C_Finalize")),
    cloud(f"{TARGET} clerk"),
    # With `by_id`, the push does not run again when names are reused. It would approve the new trust.
    cloud(f"{TARGET} operator --replace", by_id=True).after(*ORIGINALS, PUSH),
    cloud("cloud target remove {ring}/aws --force").after(*ORIGINALS, PUSH),
    cloud(PUSH, steps=True).after(*ORIGINALS),
    cloud("cloud retire {ring}/first {ring}/second --from {ring}/aws", steps=True).after(*ORIGINALS, PUSH),
    cloud("cloud apply --all --target {ring}/aws", steps=True).after(*ORIGINALS, PUSH, f"{TARGET} operator --replace"),
    command("audit forget {record}", by_id=True).after(leave_personal_data, fact("the log has the context", has_personal_data)),
]
