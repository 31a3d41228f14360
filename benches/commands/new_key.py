"""Measures how long a new key waits for its backup, while the job erases 1,000 hidden versions and each request takes 20 ms more.

chaos/harness/run bench python3 benches/commands/new_key.py
"""

import re
import socket
import socketserver
import threading
import time
from contextlib import suppress

from harness import Cluster, Process, dev_cluster, free_address, prerequisite, run, until

VERSIONS, DELAY_S, LIMIT_S = 1_000, 0.02, 60
USER, PASSWORD = "conclave", "for-tests-only"
STORE = free_address()
SIGNED = f"curl --silent --fail --aws-sigv4 aws:amz:us-east-1:s3 --user {USER}:{PASSWORD} -H x-amz-content-sha256:UNSIGNED-PAYLOAD"
TAKE = "backup take --to s3://backups/kms --encrypt"
versions_read: list[bytes] = []


def pump(source: socket.socket, target: socket.socket) -> None:
    """Copies until one side closes, and delays the beginning of each request."""
    with suppress(OSError):
        while chunk := source.recv(1 << 16):
            if request := re.match(rb"(GET|HEAD|PUT|POST|DELETE) /\S*", chunk):
                time.sleep(DELAY_S)
                if request[1] == b"GET" and b"versionId=" in request[0]:
                    versions_read.append(request[0])
            target.sendall(chunk)
        target.shutdown(socket.SHUT_WR)


class SlowLink(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        host, port = STORE.rsplit(":", 1)
        with socket.create_connection((host, int(port))) as store:
            threading.Thread(target=pump, args=(store, self.request), daemon=True).start()
            pump(self.request, store)


def fill(cli: Cluster) -> None:
    """Hides many versions of a backup with a key, and destroys this key."""
    cli.run(f"{SIGNED} -X PUT http://{STORE}/backups")
    cli.write("on.xml", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
    cli.run(f"{SIGNED} -X PUT --data @on.xml http://{STORE}/backups?versioning=")
    cli("key create a/doomed")
    url = cli(TAKE)["verified"].replace("s3:/", f"http://{STORE}")
    cli.run(f"{SIGNED} --output first {url}")
    cli.write("uploads", f"upload-file = first\nurl = {url}\n".encode() * VERSIONS)
    cli.run(f"{SIGNED} --config uploads")
    cli("key destroy a/doomed --force")
    cli.wait_for("key get a/doomed", lambda key: key["state"] == "DESTROYED")
    cli(TAKE)


def main() -> None:
    link = socketserver.ThreadingTCPServer(("127.0.0.1", 0), SlowLink)
    link.daemon_threads = True
    threading.Thread(target=link.serve_forever, daemon=True).start()
    settings = {"ROOT_USER": USER, "ROOT_PASSWORD": PASSWORD, "UPDATE": "off", "BROWSER": "off", "CI_CD": "on"}
    with dev_cluster(destruction_wait_s=1) as cli:
        variables = {f"MINIO_{name}": value for name, value in settings.items()} | {"HOME": str(cli.folder)}
        command = f"{prerequisite('tool', 'minio')} server --quiet --address {STORE} store"
        with Process(command, cli.folder / "minio.log", variables):
            until(lambda: run(f"curl --fail http://{STORE}/minio/health/cluster", check=False).returncode == 0)
            cli.variables |= {"AWS_ENDPOINT": f"http://127.0.0.1:{link.server_address[1]}", "AWS_ALLOW_HTTP": "true"}
            cli.variables |= {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}
            fill(cli)
            with Process(f"conclave {TAKE} --every 1h --erase-after 1s", cli.folder / "job.log", cli.variables) as job:
                until(lambda: len(versions_read) >= 20)
                began = time.monotonic()
                cli("key create a/new")
                job.says(r"keys: *3\n")
                took_s = time.monotonic() - began
                print(f"{took_s:.1f} s, {took_s / LIMIT_S:.2f} of the limit; the job had read {len(versions_read)} of {VERSIONS} versions")


if __name__ == "__main__":
    main()
