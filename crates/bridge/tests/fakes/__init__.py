"""Three clouds behind one port. The bridge reaches AWS by its endpoint, and the two others through this port as a proxy for TLS.
So the bridge has no option for tests."""

import json
import ssl
import tempfile
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from . import aws, azure, google
from .wire import TOKEN, Refused, Request, certificate, pem, rsa_key

HOSTS = ["cloudkms.googleapis.com", "*.vault.azure.net", "*.managedhsm.azure.net"]

# Google's library takes no answer of a metadata server without it.
FLAVOR = "metadata-flavor: Google\r\n"


class Clouds(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.lock = threading.Lock()
        self.aws, self.azure, self.google = aws.Aws(), azure.Azure(), google.Google()
        # When each call came, to which cloud, and its name.
        self.calls: list[tuple[float, str, str]] = []
        # Runs before a call and after it. If it returns True, the connection closes without an answer.
        self.hook: Callable[[Request, bool], bool] = lambda request, is_done: False
        root = certificate("root", rsa_key("tls root"), rsa_key("tls root"), is_ca=True)
        leaf = certificate("cloud", rsa_key("tls"), rsa_key("tls root"), issuer="root", hosts=HOSTS)
        self.roots, self.identity = tempfile.NamedTemporaryFile("w"), tempfile.NamedTemporaryFile("w")
        print(pem(root), file=self.roots, flush=True)
        print(pem(leaf) + pem(rsa_key("tls")), file=self.identity, flush=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.identity.name)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def variables(self) -> dict[str, str]:
        here = f"127.0.0.1:{self.server_port}"
        return {
            "AWS_ENDPOINT_URL": f"http://{here}", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": TOKEN,
            "AWS_EC2_METADATA_DISABLED": "true", "GCE_METADATA_HOST": here,
            "IDENTITY_ENDPOINT": f"http://{here}/azure-token", "IDENTITY_HEADER": "test",
            "HTTPS_PROXY": f"http://{here}", "SSL_CERT_FILE": self.roots.name,
        }

    def handle_error(self, request, address) -> None:
        """Tests kill the bridge. A fault of a fake reaches the bridge as an answer."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Clouds

    def do_CONNECT(self) -> None:
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        with self.server.tls.wrap_socket(self.connection, server_side=True, do_handshake_on_connect=False) as inside:
            Handler(inside, self.client_address, self.server)
        self.close_connection = True

    def serve(self) -> None:
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("content-length", 0)))
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.command, headers["host"], url.path, dict(parse_qsl(url.query)), headers, body)
        if url.path.endswith("universe-domain"):
            return self.answer(200, "googleapis.com", FLAVOR)
        if url.path.startswith(("/computeMetadata", "/azure-token")):
            until = str(int(time.time()) + 3600)
            return self.answer(200, {"access_token": TOKEN, "token_type": "Bearer", "expires_in": 3600} if "compute" in url.path
                               else {"access_token": TOKEN, "token_type": "Bearer", "expires_on": until, "resource": request.query["resource"]}, FLAVOR)
        clouds = self.server
        name = "google" if "google" in request.host else "azure" if "azure" in request.host else "aws"
        if name == "azure" and "authorization" not in headers:
            challenge = f'Bearer authorization="https://login.microsoftonline.com/t", resource="https://{request.host.partition(".")[2]}"'
            return self.answer(401, {}, f"www-authenticate: {challenge}\r\n")
        cloud = getattr(clouds, name)
        with clouds.lock:
            try:
                request.name, work = cloud.route(request)
                clouds.calls.append((time.monotonic(), name, request.name))
                self.close_connection = clouds.hook(request, False)
                status, answer = 200, self.close_connection or work()
            except Refused as it:
                status, answer = it.status, cloud.refusal(it)
            except Exception as it:
                status, answer = 400, cloud.refusal(Refused(400, "FAILED_PRECONDITION", f"the request does not fit the fake: {it!r}"))
            self.close_connection = self.close_connection or clouds.hook(request, True)
            answer = answer if isinstance(answer, str) else json.dumps(answer)
        if not self.close_connection:
            self.answer(status, answer)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = serve

    def answer(self, status: int, body: dict | str, more: str = "") -> None:
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.wfile.write(f"HTTP/1.1 {status} X\r\ncontent-type: application/json\r\ncontent-length: {len(data)}\r\n{more}\r\n".encode() + data)

    def log_message(self, *_) -> None:
        pass
