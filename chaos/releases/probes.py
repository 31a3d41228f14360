"""Questions to a cluster whose answers must never change. A release saves its answers, with the name and the arguments of each probe.

So a probe must keep its name and its meaning.
"""

import base64
import hashlib
import json
import re
import shlex
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from harness import Cluster, Failed, documents
from kmip.core.utils import BytearrayStream
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from programs import sha256

# Members that change while nobody changes anything, and sentences for people.
UNSTEADY = {
    *("uses", "last_used_at", "used_today", "erased_by_nodes", "nodes", "changed", "sessions", "signed_in_at"),
    *("explanation", "restrictions", "shares", "warning"),
}
# These only beside another member: the sentence of a difference in a cloud, and the count of a key's uses, which the probes raise.
UNSTEADY_BESIDE = {"text": "kind", "items": "data_keys"}
# PyKMIP cannot read some others.
KMIP_ATTRIBUTES = ["Name", "State", "Object Type", "Cryptographic Algorithm", "Cryptographic Usage Mask", "Initial Date", "Activation Date"]


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def b64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def steady(value: Any) -> Any:
    if isinstance(value, dict):
        unsteady = UNSTEADY | {name for name, beside in UNSTEADY_BESIDE.items() if beside in value}
        return {name: steady(it) for name, it in value.items() if name not in unsteady}
    return [steady(it) for it in value] if isinstance(value, list) else value


def difference(now: Any, then: Any, path: str = "") -> str | None:
    """A later version may show more members."""
    if isinstance(now, dict) and isinstance(then, dict):
        found = (difference(now.get(name, "missing"), it, f"{path}.{name}") for name, it in then.items())
    elif isinstance(now, list) and isinstance(then, list) and len(now) == len(then):
        found = (difference(now[at], it, f"{path}[{at}]") for at, it in enumerate(then))
    else:
        return None if now == then else f"{path or 'the answer'} is {str(now)[:300]}, and was {str(then)[:300]}"
    return next(filter(None, found), None)


def expect(what: str, now: object, then: object) -> None:
    if problem := difference(now, then):
        raise Failed(f"{what}: {problem}")


def output(cluster: Cluster, line: str) -> str:
    return sha256(cluster.data(line))


def answer(cluster: Cluster, line: str) -> Any:
    return steady(documents(cluster.data(line)))


def member(cluster: Cluster, line: str, name: str) -> Any:
    return steady(cluster(line)[name])


def refusal(cluster: Cluster, line: str) -> Any:
    done = cluster.attempt(line)
    return [it["error"]["reason"] for it in documents(done.stderr)] if done.returncode else "no refusal"


def round_trip(cluster: Cluster, key: str) -> bool:
    return cluster.data("decrypt", cluster.data(f"encrypt {key} --in message")) == cluster.read("message")


def signs(cluster: Cluster, key: str) -> bool:
    """The private key still fits the public key. An old signature that verifies does not show this."""
    signature = cluster(f"sign {key} --version 1 --in message")["signature"]
    return cluster.attempt(f"verify {key} --version 1 --in message --signature {signature}").returncode == 0


def curl(cluster: Cluster, options: str, stdin: bytes = b"") -> tuple[int, bytes]:
    said = cluster.run(f"curl --disable --silent --show-error --noproxy '*' --write-out '%{{http_code}}' {options}", stdin)
    return int(said[-3:]), said[:-3]


def web(cluster: Cluster, path: str, options: str, request: object) -> Any:
    """The answer of a door, or its status if it refuses."""
    url = f"https://{cluster.address('WEB')}/{path}"
    status, body = curl(cluster, f"--cacert cluster/ca.pem --data-binary @- {options} {url}", json.dumps(request).encode())
    return json.loads(body) if status == 200 else status


def vault(cluster: Cluster, token_file: str, path: str, request: object) -> Any:
    found = web(cluster, f"v1/{path}", f"--header 'x-vault-token: {cluster.read(token_file).decode().strip()}'", request)
    return found["data"] if isinstance(found, dict) else found


def aws(cluster: Cluster, operation: str, request: object) -> Any:
    keys = ":".join(re.findall(r"= (\S+)", cluster.read("aws.credentials").decode())[:2])
    headers = f"--header 'x-amz-target: TrentService.{operation}' --header 'content-type: application/x-amz-json-1.1'"
    return web(cluster, "", f"--aws-sigv4 aws:amz:eu-west-1:kms --user {keys} {headers}", request)


@contextmanager
def kmip_client(cluster: Cluster) -> Iterator[Any]:
    host, port = cluster.address("KMIP").rsplit(":", 1)
    files = {name: cluster.variables[f"CONCLAVE_{it}"] for name, it in {"ca": "CA", "cert": "CERT", "key": "CERT_KEY"}.items()}
    client = ProxyKmipClient(host, port, **files, config_file="/dev/null")
    # This client runs on the real clock, by which a release's certificates end one day.
    client.proxy.cert_reqs = ssl.CERT_NONE
    with client:
        yield client


def encoded(value: Any) -> str:
    value.write(stream := BytearrayStream())
    return bytes(stream.buffer).hex()


def kmip_object(cluster: Cluster, uid: str) -> Any:
    with kmip_client(cluster) as client:
        try:
            attributes = {it.attribute_name.value: encoded(it.attribute_value) for it in client.get_attributes(uid, KMIP_ATTRIBUTES)[1]}
            return {"material": sha256(client.get(uid).value), **attributes}
        except KmipOperationFailure as error:
            return error.reason.name


def log_in(cluster: Cluster, issuer: str, name: str) -> str:
    """OpenSSL plays the issuer. Returns the options for commands of this person."""
    audience = next(it["audiences"][0] for it in cluster("access issuer list")["issuers"] if it["url"] == issuer)
    claims = {"iss": issuer, "aud": audience, "sub": name, "iat": cluster.now() - 5, "exp": cluster.now() + 600}
    body = ".".join(b64url(json.dumps(it).encode()) for it in ({"alg": "EdDSA", "kid": "1"}, claims))
    signature = cluster.run(f"openssl pkeyutl -sign -rawin -inkey issuer.key -in {cluster.write('token.body', body)}")
    (cluster.folder / f"{name}.pem").unlink(missing_ok=True)
    cluster(f"login --token-file - --out {name}.pem", f"{body}.{b64url(signature)}".encode())
    return f"--cert {name}.pem --cert-key {name}.pem"


def output_after_login(cluster: Cluster, issuer: str, name: str, line: str) -> str:
    return output(cluster, f"{line} {log_in(cluster, issuer, name)}")


def console(cluster: Cluster, path: str, **form: str) -> tuple[int, bytes]:
    fields = " ".join(f"--data-urlencode {shlex.quote(f'{name}={it}')}" for name, it in form.items())
    return curl(cluster, f"--cacert cluster/console.pem --header 'sec-fetch-site: same-origin' {fields} {cluster.address('CONSOLE')}{path}")


def signs_in(cluster: Cluster, principal: str, passkey_id: str) -> int:
    """OpenSSL plays the passkey. Returns the status."""
    domain = re.search(rb'data-domain="([^"]+)"', console(cluster, "/")[1])
    if not domain:
        raise Failed("the console shows no page for a sign-in")
    moment, challenge = console(cluster, "/challenge")[1].decode().split(" ", 1)
    client = {"type": "webauthn.get", "challenge": b64url(base64.b64decode(challenge)), "origin": cluster.address("CONSOLE")}
    client_data = json.dumps(client, separators=(",", ":")).encode()
    # The flags say that the user is present and verified.
    data = hashlib.sha256(domain[1]).digest() + b"\x05\0\0\0\0"
    assertion = cluster.run("openssl dgst -sha256 -sign passkey.key", data + hashlib.sha256(client_data).digest())
    fields = {"principal": principal.encode(), "client_data": client_data, "authenticator_data": data, "assertion": assertion}
    return console(cluster, "/session", id=passkey_id, challenge=moment, next="/", **{name: b64(it) for name, it in fields.items()})[0]


PROBES: dict[str, Callable[..., Any]] = {
    it.__name__: it for it in (output, answer, member, refusal, round_trip, signs, vault, aws, kmip_object, output_after_login, signs_in)
}
