"""Sends the console's forms as a browser with a passkey does."""

import json
import socket
import ssl
from base64 import b64decode, b64encode, urlsafe_b64encode
from contextlib import closing
from hashlib import sha256
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlencode

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from harness import PATIENCE_S, Failed, split
from sites import Site

DOMAIN = "conclave.localhost"
HOST = f"node1.{DOMAIN}"
# The flags "user present" and "user verified", and no counter.
AUTHENTICATOR_DATA = sha256(DOMAIN.encode()).digest() + b"\x05" + bytes(4)


class Browser:
    """`via` is the address of a relay."""

    def __init__(self, site: Site, principal: str) -> None:
        self.address, self.principal, self.cookie = site.addresses["console"], principal.encode(), ""
        self.tls, self.key = ssl.create_default_context(cafile=site.folder / "console.pem"), Ed25519PrivateKey.generate()
        self.id = self.key.public_key().public_bytes_raw()

    def send(self, path: str, via: str = "", **fields) -> str:
        """Keeps a cookie that the node withdraws, so that a test sees whether the session has really ended."""
        body = urlencode({name: b64encode(it) if isinstance(it, bytes) else it for name, it in fields.items()})
        with closing(HTTPConnection(HOST, split(self.address)[1])) as http:
            http.sock = self.tls.wrap_socket(socket.create_connection(split(via or self.address), PATIENCE_S), server_hostname=HOST)
            http.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                http.request("POST" if fields else "GET", path, body, {"Cookie": self.cookie, "Sec-Fetch-Site": "same-origin"})
                page = (answer := http.getresponse()).read().decode()
            except HTTPException as error:
                raise Failed("the connection has ended") from error
        if answer.status >= 400:
            raise Failed(f"{path}: {answer.status} {page.partition('<main')[2]}")
        if path == "/session":
            self.cookie = answer.headers["Set-Cookie"].split(";")[0]
        return page

    def gets(self, path: str, **fields) -> bool:
        try:
            return bool(self.send(path, **fields))
        except Failed:
            return False

    def add_passkey(self, code: str, via: str = "") -> None:
        public = self.key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        self.send("/enrol", via, code=code, step="passkey", id=self.id, key=public)

    def sign_in(self, via: str = "") -> None:
        time, challenge = self.send("/challenge").split()
        self.send("/session", via, challenge=time, next="/", principal=self.principal, **self.sign(b64decode(challenge)))

    def sign(self, challenge: bytes) -> dict:
        origin = f"https://{HOST}:{split(self.address)[1]}"
        client = {"type": "webauthn.get", "challenge": urlsafe_b64encode(challenge).decode().rstrip("="), "origin": origin}
        data = json.dumps(client, separators=(",", ":")).encode()
        assertion = self.key.sign(AUTHENTICATOR_DATA + sha256(data).digest())
        return {"id": self.id, "client_data": data, "authenticator_data": AUTHENTICATOR_DATA, "assertion": assertion}
