"""Programs that each know one address, and speak gRPC, Vault's API or KMIP. None of them repeats a call by itself."""

import http.client
import json
import logging
import os
import ssl
import time
from abc import ABC, abstractmethod
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import cycle
from statistics import median
from typing import Any, NamedTuple

import grpc
from conclave import v1
from harness import split
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from sites import KEYRING, Site

MESSAGE = b"a secret of 32 bytes, or near it"
# The deadline of our client libraries.
DEADLINE_S = 10
GCM = {"block_cipher_mode": enums.BlockCipherMode.GCM}

# PyKMIP logs each failure, which it also raises.
logging.getLogger("kmip").setLevel(logging.CRITICAL)


class Failure(Exception):
    """`is_transient`: the answer tells a program to try again."""

    def __init__(self, message: str, is_transient: bool) -> None:
        super().__init__(message)
        self.is_transient = is_transient


class Ciphertext(NamedTuple):
    api: type["Program"]
    key: str
    data: Any


class Program(ABC):
    """Calls one node of `site`, with the certificate or the credential that `issuer` has given to `app`. Only one thread may use it."""

    def __init__(self, site: Site, issuer: Site, node: int) -> None:
        self.site, self._issuer, self._node = site, issuer, node % len(site.nodes)
        self._connect()

    def __str__(self) -> str:
        return f"{type(self).__name__} in {self.site.name}"

    @abstractmethod
    def _connect(self) -> None: ...

    @abstractmethod
    def encrypt(self, key: str) -> Ciphertext: ...

    @abstractmethod
    def decrypt(self, ciphertext: Ciphertext) -> bytes: ...

    @abstractmethod
    def create(self, name: str) -> str:
        """Makes a key, and returns its name or id for `encrypt`. A repeated call has the same `name`."""

    @abstractmethod
    def retire(self, key: str) -> None:
        """Stops new encryptions under the key's present version, which still decrypts."""


class Grpc(Program):
    def _connect(self) -> None:
        files = self.site.ca, self._issuer.folder / "app.key", self._issuer.folder / "app.pem"
        credentials = grpc.ssl_channel_credentials(*(it.read_bytes() for it in files))
        options = [("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
        self._channel = grpc.secure_channel(self.site.nodes[self._node].api, credentials, options)

    def encrypt(self, key: str, version: int = 0) -> Ciphertext:
        request = v1.EncryptRequest(key=f"{KEYRING}/{key}", version=version, plaintext=MESSAGE)
        return Ciphertext(Grpc, key, v1.EncryptResponse.FromString(self._call("CryptoService/Encrypt", request)).ciphertext)

    def decrypt(self, ciphertext: Ciphertext) -> bytes:
        answer = self._call("CryptoService/Decrypt", v1.DecryptRequest(ciphertext=ciphertext.data))
        return bytes(v1.DecryptResponse.FromString(answer).plaintext)

    def create(self, name: str) -> str:
        self._call("KeyService/CreateKey", v1.CreateKeyRequest(request_id=bytes.fromhex(name), name=f"{KEYRING}/{name}"))
        return name

    def retire(self, key: str) -> None:
        self.transition("SuspendKey", key, bytes.fromhex(key)[::-1])

    def transition(self, method: str, key: str, request_id: bytes = b"") -> None:
        self._call(f"KeyService/{method}", v1.TransitionRequest(request_id=request_id, name=f"{KEYRING}/{key}"))

    def _call(self, method: str, request: Any) -> bytes:
        try:
            return bytes(self._channel.unary_unary(f"/conclave.v1.{method}")(request.SerializeToString(), timeout=DEADLINE_S))
        except grpc.RpcError as error:
            raise Failure(f"{error.code().name}: {error.details()}", error.code() == grpc.StatusCode.UNAVAILABLE) from None


class Vault(Program):
    def _connect(self) -> None:
        tls = ssl.create_default_context(cafile=self.site.ca)
        self._connection = http.client.HTTPSConnection(self.site.web[self._node], context=tls, timeout=DEADLINE_S)
        self._token = (self._issuer.folder / "app.token").read_text().strip()

    def encrypt(self, key: str) -> Ciphertext:
        return Ciphertext(Vault, key, self._post(f"encrypt/{key}", plaintext=b64encode(MESSAGE).decode())["data"]["ciphertext"])

    def decrypt(self, ciphertext: Ciphertext) -> bytes:
        return b64decode(self._post(f"decrypt/{ciphertext.key}", ciphertext=ciphertext.data)["data"]["plaintext"])

    def create(self, name: str) -> str:
        self._post(f"keys/{name}")
        return name

    def retire(self, key: str) -> None:
        self._post(f"keys/{key}/rotate")

    def _post(self, path: str, **body: str) -> Any:
        try:
            self._connection.request("POST", f"/v1/{KEYRING}/{path}", json.dumps(body), {"X-Vault-Token": self._token})
            answer = self._connection.getresponse()
            text = answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            raise Failure(repr(error), True) from None
        if answer.status >= 300:
            raise Failure(f"{answer.status}: {text.strip()}", answer.status >= 500)
        return json.loads(text or "null")


class Kmip(Program):
    def _connect(self) -> None:
        cert, key = (str(self._issuer.folder / it) for it in ("app.pem", "app.key"))
        self._client = ProxyKmipClient(*split(self.site.kmip[self._node]), cert=cert, key=key, ca=str(self.site.ca), config_file=os.devnull)
        self._client.open()

    def encrypt(self, key: str) -> Ciphertext:
        with self._failures():
            return Ciphertext(Kmip, key, self._client.encrypt(MESSAGE, key, GCM))

    def decrypt(self, ciphertext: Ciphertext) -> bytes:
        data, iv = ciphertext.data
        with self._failures():
            return bytes(self._client.decrypt(data, ciphertext.key, GCM, iv))

    def create(self, name: str) -> str:
        # KMIP has no request ids, and refuses a name twice. So each attempt makes an object without a name.
        with self._failures():
            key = str(self._client.create(enums.CryptographicAlgorithm.AES, 256))
            self._client.activate(key)
        return key

    def retire(self, key: str) -> None:
        with self._failures():
            self._client.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, key)

    @contextmanager
    def _failures(self) -> Iterator[None]:
        try:
            yield
        except KmipOperationFailure as error:
            # KMIP has no reason that means "try again".
            raise Failure(str(error), error.reason == enums.ResultReason.GENERAL_FAILURE) from None


def latency(program: Grpc) -> str:
    """The medians of one caller, for a use of the key `software`, and for a suspension of the key `idle` or its end."""
    methods = cycle(("SuspendKey", "ResumeKey"))
    use, change = _median_ms(lambda: program.encrypt("software"), 41), _median_ms(lambda: program.transition(next(methods), "idle"), 20)
    return f"a use {use:.0f} ms, a change {change:.0f} ms"


def _median_ms(call: Callable[[], object], count: int) -> float:
    times_s = []
    for _ in range(count):
        began = time.perf_counter()
        call()
        times_s.append(time.perf_counter() - began)
    return 1e3 * median(times_s)
