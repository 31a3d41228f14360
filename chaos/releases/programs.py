"""The steps that the tests of releases and of recovery share. They run the programs as a user does, and know none of their insides."""

import hashlib
import re
import shutil
from pathlib import Path
from typing import Any

from harness import clock, run

HERE = Path(__file__).resolve().parent


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def is_all_right(status: Any) -> bool:
    """The disk of this machine may really be nearly full."""
    return all(it.startswith("the disk of ") for it in status["findings"])


def restore(folder: Path, options: str, behind_s: int = 0, variables: dict[str, str] | None = None) -> None:
    """Deletes the stopped node of `conclaved dev`, and makes a new one from a backup, as docs/operate/restore-by-hand.md says."""
    pki, variables = folder / "cluster", clock(behind_s) | (variables or {})
    old = (pki / "node1.toml").read_text()
    api, peer = re.findall(r"^(?:api|peer) = '(.*)'", old, re.MULTILINE)
    (pki / "node1.toml").write_text(re.sub(r"\[\[cluster\.members\]\][^\[]*", "may_be_alone = true\n\n", old).replace("id = 1\n", ""))
    shutil.rmtree(pki / "node1")
    node = f"--config cluster/node1.toml --name node1 --api {api} --peer {peer}"
    done = run(f"conclaved restore {node} {options}", folder=folder, variables=variables)
    certify(pki, "node1", re.findall(r"conclave://\w+/node/\d+", (done.stdout + done.stderr).decode())[0], behind_s)


def certify(pki: Path, name: str, uri: str, behind_s: int = 0) -> None:
    """Replaces the certificate for the key `name` by one that lasts 30 days."""
    extensions = f"-addext subjectAltName=URI:{uri},IP:127.0.0.1,DNS:localhost -addext basicConstraints=CA:FALSE"
    request = f"openssl req -x509 -days 30 -CA ca.pem -CAkey ca.key -key {name}.key -subj /CN={name} -out {name}.pem {extensions}"
    run(request, folder=pki, variables=clock(behind_s))
