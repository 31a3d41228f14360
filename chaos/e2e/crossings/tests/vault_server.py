"""The few answers of Vault that `key import-vault-mount` needs."""

import json
import os
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def vault_with(names: list[str]) -> str:
    """Serves these keys until the tests end, each with two versions. Returns the address."""

    def secret() -> str:
        return b64encode(os.urandom(32)).decode()

    keys = {name: {it: {"key": secret(), "hmac_key": secret()} for it in "12"} for name in names}

    class Vault(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if "list=true" in self.path:
                data = {"keys": names}
            elif "/backup/" in self.path:
                policy = {"type": 0, "min_decryption_version": 1, "keys": keys[self.path.rsplit("/", 1)[1]]}
                data = {"backup": b64encode(json.dumps({"policy": policy}).encode()).decode()}
            else:
                data = {"type": "aes256-gcm96", "exportable": True, "allow_plaintext_backup": True, "keys": {"1": 1, "2": 2}}
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"data": data | {"min_decryption_version": 1}}).encode())

        def log_message(self, *_) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Vault)
    server.handle_error = lambda *_: None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"
