"""Makes PKCS#11 tokens in a folder: real ones that others wrote, and imitations of hardware (shim.c)."""

import os
import shlex
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Self

from harness import ROOT, Failed, run, until

HERE = Path(__file__).resolve().parent
DEVICES = HERE / "devices"
PIN, OFFICERS_PIN = "Pin-1234", "87654321"


def quoted(path: Path) -> str:
    return shlex.quote(str(path))


def installed(pattern: str) -> Path:
    found = [*Path("/usr/lib").glob(f"*/{pattern}"), *Path("/usr/lib64").glob(pattern)]
    if not found:
        raise Failed(f"{pattern} is missing: run `make prerequisites`")
    return found[0]


@cache
def softhsm_module() -> Path:
    return Path(run("cluster/dev/softhsm-module.sh").stdout.decode().strip())


@cache
def build_folder() -> tempfile.TemporaryDirectory[str]:
    """Goes away when the process ends."""
    return tempfile.TemporaryDirectory()


@cache
def shim_module() -> Path:
    module = Path(build_folder().name) / "shim.so"
    run(f"cc -shared -fPIC -O1 -Wall -Wextra -I/usr/include/p11-kit-1 -o {quoted(module)} shim.c -ldl -lpthread", folder=HERE)
    return module


def listens(address: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(address)) == 0


class Token:
    """What a node needs to use a token. `with` ends the token's servers."""

    module: Path
    label = "conclave"
    pin = PIN

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.variables: dict[str, str] = {}
        self.servers: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill_servers()

    def run(self, line: str, check: bool = True) -> bool:
        return run(line, folder=self.folder, variables=self.variables, check=check).returncode == 0

    def serve(self, line: str, is_ready: Callable[[], bool]) -> None:
        log = self.folder / "servers.log"
        environment = {"PATH": f"{os.environ['PATH']}:/usr/sbin", **self.variables}
        with log.open("ab") as output:
            server = subprocess.Popen(shlex.split(line), cwd=self.folder, env=environment, stdout=output, stderr=output, process_group=0)
        self.servers.append(server)
        until(lambda: server.poll() is not None or is_ready(), f"`{line}` is ready")
        if server.returncode is not None:
            raise Failed(f"`{line}` has ended: {log.read_text()}")

    def kill_servers(self) -> None:
        """Also kills the processes that the servers have started."""
        while self.servers:
            if (server := self.servers.pop()).returncode is None:
                os.killpg(server.pid, signal.SIGKILL)
                server.wait()


class SoftHsm(Token):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.module = softhsm_module()
        (folder / "tokens").mkdir()
        (folder / "softhsm2.conf").write_text(f"directories.tokendir = {folder}/tokens\nlog.level = ERROR\n")
        self.variables["SOFTHSM2_CONF"] = str(folder / "softhsm2.conf")
        self.run(f"softhsm2-util --init-token --free --label {self.label} --pin {PIN} --so-pin {OFFICERS_PIN}")

    def objects(self) -> set[str]:
        """The files of the objects on the token."""
        return {file.name for file in self.folder.glob("tokens/*/*.object")} - {"token.object"}

    def cut(self) -> None:
        (self.folder / "tokens").rename(self.folder / "away")

    def restore(self) -> None:
        (self.folder / "away").rename(self.folder / "tokens")


class Imitation(SoftHsm):
    """Plays `devices/NAME.txt`, or SoftHSM if there is no name, with further directives."""

    def __init__(self, folder: Path, name: str | None = None, directives: str = "") -> None:
        super().__init__(folder)
        device = (DEVICES / f"{name}.txt").read_text() if name else ""
        (folder / "device.txt").write_text(f"{device}\n{directives}\njournal {folder}/journal\n")
        (folder / "journal").touch()
        self.variables |= {"SHIM_MODULE": str(self.module), "SHIM_DEVICE": str(folder / "device.txt")}
        self.module = shim_module()

    def count(self, event: str) -> int:
        """How often the journal has this line. devices/README.md lists the events."""
        return (self.folder / "journal").read_text().split().count(event)


class Remote(SoftHsm):
    """SoftHSM behind `p11-kit server`: a network HSM. A cut ends all sessions and their objects."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.module = installed("pkcs11/p11-kit-client.so")
        self.variables["P11_KIT_SERVER_ADDRESS"] = f"unix:path={folder}/socket"
        self.restore()

    def cut(self) -> None:
        self.kill_servers()

    def restore(self) -> None:
        address = self.folder / "socket"
        address.unlink(missing_ok=True)
        line = f"p11-kit server --foreground --name {quoted(address)} --provider {softhsm_module()} pkcs11:token={self.label}"
        self.serve(line, lambda: listens(address))


class Nss(Token):
    label = "NSS Certificate DB"

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.module = folder / "module.so"
        (folder / "pin").write_text(PIN)
        self.run("certutil -N -d sql:. -f pin")
        parameters = shlex.quote(f"-DPARAMETERS=\"configdir='sql:{folder}' certPrefix='' keyPrefix='' secmod='' flags=\"")
        self.run(f"cc -shared -fPIC -o module.so {parameters} {quoted(ROOT / 'crates/hsm/tests/softokn.c')} {installed('libsoftokn3.so')}")


class Tpm(Token):
    """tpm2-pkcs11 on swtpm. Each program is told where that is, so that none looks for this machine's TPM.

    A TPM holds only three keys at once. For a real one, the kernel swaps them (/dev/tpmrm0). Here tpm2-abrmd does, on a bus of its own.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.module = installed("libtpm2_pkcs11.so.1")
        tcti = "tabrmd:bus_type=session"
        self.variables = {"TPM2TOOLS_TCTI": tcti, "TPM2_PKCS11_TCTI": tcti, "DBUS_SESSION_BUS_ADDRESS": f"unix:path={folder}/bus"}
        self.variables |= {"TPM2_PKCS11_STORE": str(folder), "TPM2_PKCS11_BACKEND": "esysdb"}
        rights = "<allow send_destination='*'/><allow receive_sender='*'/><allow own='*'/>"
        bus = f"<busconfig><listen>unix:path={folder}/bus</listen><policy context='default'>{rights}</policy></busconfig>"
        (folder / "bus.xml").write_text(bus)
        sockets = "--server type=unixio,path=tpm --ctrl type=unixio,path=tpm.ctrl"
        try:
            self.serve("dbus-daemon --nofork --config-file bus.xml", lambda: listens(folder / "bus"))
            self.serve(
                f"swtpm socket --tpm2 --tpmstate dir=. {sockets} --flags not-need-init,startup-clear", lambda: listens(folder / "tpm")
            )
            self.serve("tpm2-abrmd --session --allow-root --tcti swtpm:path=tpm", lambda: self.run("tpm2_getrandom 1", check=False))
            self.run("tpm2_ptool init")
            self.run(f"tpm2_ptool addtoken --pid 1 --label {self.label} --userpin {PIN} --sopin {OFFICERS_PIN}")
        except BaseException:
            self.kill_servers()
            raise


class OpenCryptoki(Token):
    """The software token. Its files and its daemon have fixed places, so it works only under `run opencryptoki`, which makes new ones."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        if not os.path.ismount("/var/lib/opencryptoki"):
            raise Failed("openCryptoki would change this machine's token: use `chaos/harness/run opencryptoki`")
        self.module = installed("opencryptoki/libopencryptoki.so.0")
        tool = f"pkcs11-tool --module {self.module} --slot 3"
        self.run(f"{tool} --init-token --label {self.label} --so-pin {OFFICERS_PIN}")
        self.run(f"{tool} --init-pin --login --login-type so --so-pin {OFFICERS_PIN} --new-pin {PIN}")
