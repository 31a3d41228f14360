"""Times requests of KMIP against three nodes of Conclave, and against PyKMIP's server, with the same client.

    make build && chaos/harness/run bench $(cluster/dev/prerequisites.sh clients)/python benches/kmip/run.py [OBJECTS]

PyKMIP's server is one process with SQLite: it neither replicates nor keeps an audit log.
"""

import socket
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "crates/doors/tests"))
from kmip.core.enums import BlockCipherMode, CryptographicAlgorithm, PaddingMethod
from ttlv import KmipCase, T, mask, name, parameters

SERVER = """
import sys
from kmip.services.server import KmipServer
port, pki, folder = sys.argv[1:]
with KmipServer("127.0.0.1", int(port), f"{pki}/node1.pem", f"{pki}/node1.key", f"{pki}/ca.pem", "TLS1.2", None, f"{folder}/log",
                folder, False, None, "ERROR", False, f"{folder}/objects.db") as server:
    server.serve()
"""
GROUP = T.OBJECT_GROUP("few")
CBC = parameters(block_cipher_mode=BlockCipherMode.CBC, padding_method=PaddingMethod.PKCS5, cryptographic_algorithm=CryptographicAlgorithm.AES)


def median_ms(request, count: int) -> float:
    times = []
    for number in range(count):
        began = time.perf_counter()
        request(number)
        times.append(time.perf_counter() - began)
    return 1_000 * statistics.median(times)


def measure(kmip, objects: int) -> dict[str, float]:
    uses = mask("ENCRYPT", "DECRYPT")
    id = kmip.create(uses, GROUP)
    kmip("ACTIVATE", id)
    return {
        "Create": median_ms(lambda it: kmip.create(uses, name(f"key {it}")), objects),
        "Get": median_ms(lambda _: kmip.material(id), 500),
        "Encrypt": median_ms(lambda _: kmip("ENCRYPT", id, CBC, T.DATA(bytes(32))), 500),
        "Locate by Name": median_ms(lambda it: kmip.locate(name(f"key {it}"))[0], 9),
        "Locate by Object Group": median_ms(lambda _: kmip.locate(GROUP)[0], 9),
    }


def start_peer(case: KmipCase) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    server = subprocess.Popen([sys.executable, "-W", "ignore", "-c", SERVER, str(port), Path(case.ca).parent, case.directory], start_new_session=True)
    case.addCleanup(subprocess.run, ["kill", "-9", "--", f"-{server.pid}"])
    case.addresses = [f"127.0.0.1:{port}"]
    while server.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.1)


if __name__ == "__main__":
    objects, case = int(sys.argv[1]) if sys.argv[1:] else 2_000, KmipCase()
    try:
        case.setUp()
        ours = measure(case.kmip, objects)
        start_peer(case)
        theirs = measure(case.connect(), objects)
    finally:
        case.doCleanups()
    print(f"| median in ms, with {objects:,} objects | Conclave | PyKMIP | ratio |\n|---|---|---|---|")
    for request in ours:
        print(f"| {request} | {ours[request]:.1f} | {theirs[request]:.1f} | {ours[request] / theirs[request]:.3f} |")
