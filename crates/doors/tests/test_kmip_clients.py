"""The clients of KMIP: real ones as docs/guides/kmip.md shows them, and the calls of those that cannot run here."""

import json
import os
import re
import ssl
import subprocess
import sys
import textwrap
import time
from functools import cache
from pathlib import Path

import cluster
import hvac
from kmip.core import enums
from kmip.core.enums import CryptographicAlgorithm, KeyFormatType, ObjectType, QueryFunction, SecretDataType, State
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from test_vault_openbao import POLL_S, OpenBaoCase, free_address
from ttlv import KmipCase, T, aes, custom, key_block, mask, name

ROOT = Path(__file__).resolve().parents[3]
GUIDE = (ROOT / "docs/guides/kmip.md").read_text()


def block(heading: str) -> str:
    """The first block of this section that has no commands for a shell."""
    section = GUIDE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = re.findall(r"^    .*\n(?:\n*    .*\n)*", section, re.MULTILINE)
    return next(textwrap.dedent(it) for it in blocks if not it.startswith("    $"))


@cache
def guides_variables() -> dict[str, str]:
    """Types the guide's commands for the cluster, and returns the variables of its shell."""
    commands = "\n".join(re.findall(r"^    \$ (.*)", GUIDE, re.MULTILINE))
    script = f"set -e; PATH={cluster.PROGRAMS}:$PATH; {{\n{commands}\n}} >&2; env -0"
    return dict(it.split("=", 1) for it in cluster.run("bash", "-c", script, **cluster.variables()).split("\0") if it)


class Programs(KmipCase):
    def follow(self, heading: str, **more: str) -> None:
        program = block(heading)
        printed = cluster.run(sys.executable, "-c", program, **guides_variables(), **more)
        self.assertEqual(printed.splitlines(), re.findall("# prints: (.*)", program))

    def test_a_new_certificate(self):
        cluster.run("bash", "-ec", f"cd {self.directory}\n{block('Issuing a certificate')}", **guides_variables())
        files = self.directory / "mysql-1.pem", self.directory / "mysql-1.key"
        self.refuses("PERMISSION_DENIED", self.connect(files=files, tls=ssl.TLSVersion.TLSv1_2).locate, saying="principal app.mysql-1")

    def test_pykmip(self):
        self.follow("PyKMIP")

    @cluster.needs_download
    def test_mongodb(self):
        mongod = cluster.run(ROOT / "cluster/dev/prerequisites.sh", "tool", "mongod", **os.environ).strip()
        address = free_address()
        server = subprocess.Popen([mongod, "--dbpath", self.directory, "--port", address.split(":")[1], "--nounixsocket"], stdout=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        self.follow("MongoDB", MONGODB_URI=f"mongodb://{address}")


@cluster.needs_download
class Seal(OpenBaoCase, KmipCase):
    def unseals(self, seal: str, take_away: list[str]) -> None:
        (self.directory / "data").mkdir()
        peers = free_address()
        settings = {
            "storage": {"raft": {"path": str(self.directory / "data"), "performance_multiplier": "1"}},
            "listener": {"tcp": {"address": self.address, "cluster_address": peers, "tls_disable": True}},
            "api_addr": f"http://{self.address}",
            "cluster_addr": f"https://{peers}",
        }
        (self.directory / "bao.json").write_text(json.dumps(settings))
        (self.directory / "seal.hcl").write_text(seal)
        config = [f"-config={self.directory / it}" for it in ["bao.json", "seal.hcl"]]
        self.serve(*config)
        self.assertTrue(self.reaches(501), self.log.read_text())
        client = hvac.Client(f"http://{self.address}", timeout=cluster.PATIENCE_S)
        self.addCleanup(client.adapter.close)
        client.token = client.sys.initialize(recovery_shares=1, recovery_threshold=1)["root_token"]
        self.assertTrue(self.reaches(200), self.log.read_text())
        client.sys.enable_secrets_engine("kv")
        client.write_data("kv/door", data={"password": "swordfish"})
        self.serve(*config)
        self.assertTrue(self.reaches(200), self.log.read_text())
        self.assertEqual(client.read("kv/door")["data"], {"password": "swordfish"})
        cluster.conclave(*take_away)
        self.serve(*config)
        self.assertTrue(self.reaches(503), self.log.read_text())
        deadline = time.monotonic() + cluster.PATIENCE_S
        while not re.search("DISABLED|COMPROMISED", self.log.read_text()):
            self.assertLess(time.monotonic(), deadline, self.log.read_text())
            time.sleep(POLL_S)
        self.assertTrue(client.sys.is_sealed())

    def seal(self) -> str:
        variables = guides_variables()
        return block("OpenBao").replace("127.0.0.1:7501", self.addresses[0]).replace("/etc/openbao", variables["PKI"])

    def with_object(self, id: str) -> str:
        seal = self.seal().replace("app/kmip/openbao", id)
        return re.sub(r"\S+/app\.(pem|key)", rf'"{self.directory}/{self.principal}.\1', seal)

    def test_a_key_that_never_leaves(self):
        self.unseals(self.seal(), ["key", "disable", "app/kmip/openbao"])

    def test_a_symmetric_object(self):
        id = self.kmip.create(T.ACTIVATION_DATE(1), mask("ENCRYPT", "DECRYPT"))
        self.unseals(self.with_object(id), ["datakey", "mark", id, "compromised"])

    def test_a_key_pair(self):
        common = T.CRYPTOGRAPHIC_ALGORITHM(CryptographicAlgorithm.RSA), T.CRYPTOGRAPHIC_LENGTH(2048), T.ACTIVATION_DATE(1)
        id = self.kmip("CREATE_KEY_PAIR", self.kmip.template(*common, of="COMMON_")).PRIVATE_KEY_UNIQUE_IDENTIFIER
        self.unseals(self.with_object(id).replace("AES_GCM", "RSA_OAEP_SHA256"), ["datakey", "mark", id, "compromised"])


class PyKmip(KmipCase):
    def test_each_kind_of_object_in_each_version(self):
        host, port = self.addresses[0].split(":")
        for version in enums.KMIPVersion:
            files = {"cert": str(self.cert), "key": str(self.key), "ca": self.ca, "config_file": os.devnull}
            with self.subTest(version=version), ProxyKmipClient(host, int(port), kmip_version=version, **files) as client:
                for it in [
                    objects.SymmetricKey(CryptographicAlgorithm.AES, 128, bytes(range(16)), name=f"key {version}"),
                    objects.SecretData(b"swordfish", SecretDataType.PASSWORD, name=f"secret {version}"),
                    objects.OpaqueObject(b"blob", enums.OpaqueDataType.NONE, name=f"blob {version}"),
                    objects.X509Certificate(ssl.PEM_cert_to_DER_cert(self.cert.read_text()), name=f"certificate {version}"),
                ]:
                    id = client.register(it)
                    self.assertEqual(client.get(id).value, it.value)
                    client.activate(id)
                    self.assertIn("State", client.get_attribute_list(id))
                    # PyKMIP cannot read the Digest of KMIP 1.0, nor the Certificate Type of KMIP 2.0.
                    is_readable = version.value > 1 and (version.value < 2 or not isinstance(it, objects.Certificate))
                    found = {it.attribute_name.value: it.attribute_value for it in client.get_attributes(id, None if is_readable else ["State"])[1]}
                    self.assertEqual(found["State"].value, State.ACTIVE)
                    self.assertEqual(client.locate(), [id])
                    client.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, id)
                    client.destroy(id)
                halves = client.create_key_pair(CryptographicAlgorithm.RSA, 2048)
                self.assertEqual([client.get(it).cryptographic_length for it in halves], [2048] * 2)
                old = client.create(CryptographicAlgorithm.AES, 256)
                for id in [*halves, old, *([client.rekey(old)] if version != enums.KMIPVersion.KMIP_2_0 else [])]:
                    client.destroy(id)


class Sequences(KmipCase):
    """These products cannot run in a test. The calls follow the code of their clients, and published logs of their requests."""

    def test_percona_server_for_mysql_registers_its_keys_and_loads_all_at_its_start(self):
        kmip, group = self.connect((1, 4)), T.OBJECT_GROUP("server 1")
        keys = {f"INNODBKey-{it}": os.urandom(32) for it in range(20)}
        for text, key in keys.items():
            kmip("ACTIVATE", kmip.register(key, *aes(), mask("ENCRYPT", "DECRYPT"), name(text), group))
        kmip.register(bytes(32), T.OBJECT_GROUP("server 2"))
        kmip, loaded = self.connect((1, 4), node=1), {}
        for offset in [0, 16]:
            page = kmip("LOCATE", T.MAXIMUM_ITEMS(16), T.OFFSET_ITEMS(offset), *kmip.listed(T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), group))
            self.assertEqual(page.LOCATED_ITEMS, 20)
            for id in page.all("UNIQUE_IDENTIFIER"):
                loaded[kmip("GET_ATTRIBUTES", id, T.ATTRIBUTE_NAME("Name")).ATTRIBUTE.ATTRIBUTE_VALUE.NAME_VALUE] = kmip.material(id)
        self.assertEqual(loaded, keys)

    def test_percona_server_for_mongodb_polls_the_state_of_its_key(self):
        kmip = self.connect((1, 0), tls=ssl.TLSVersion.TLSv1_2)
        id = kmip.register(bytes(32), *aes(), mask("ENCRYPT", "DECRYPT"))
        kmip("ACTIVATE", id)
        poll = ["GET_ATTRIBUTES", id, T.ATTRIBUTE_NAME("State")]
        self.assertEqual((kmip(*poll).ATTRIBUTE.ATTRIBUTE_VALUE, kmip.material(id)), (State.ACTIVE.value, bytes(32)))
        cluster.conclave("datakey", "mark", id, "deactivated")
        self.assertEqual(kmip(*poll).ATTRIBUTE.ATTRIBUTE_VALUE, State.DEACTIVATED.value)

    def test_vcenter_creates_a_key_and_describes_it(self):
        kmip = self.connect((1, 1), tls=ssl.TLSVersion.TLSv1_2)
        self.assertTrue(kmip("DISCOVER_VERSIONS").PROTOCOL_VERSION)
        self.assertEqual(kmip("QUERY", T.QUERY_FUNCTION(QueryFunction.QUERY_SERVER_INFORMATION)).VENDOR_IDENTIFICATION, "Conclave")
        id = kmip.create(mask("ENCRYPT", "DECRYPT"))
        kmip("GET_ATTRIBUTES", id, T.ATTRIBUTE_NAME("State"))
        notes = {"Product_Version": "8.0.1", "Vendor": "VMware, Inc.", "Product": "VMware vSphere"}
        kmip.batch([("ADD_ATTRIBUTE", T.UNIQUE_IDENTIFIER(id), kmip.attribute(custom(*it))) for it in notes.items()])
        found = kmip("GET_ATTRIBUTES", id, *(T.ATTRIBUTE_NAME(f"x-{it}") for it in notes)).all("ATTRIBUTE")
        self.assertEqual(([it.ATTRIBUTE_VALUE for it in found], len(kmip.material(id))), (list(notes.values()), 32))

    def test_a_storage_array_keeps_the_password_of_its_drives(self):
        kmip, kind, group = self.connect((1, 0)), T.OBJECT_TYPE(ObjectType.SECRET_DATA), T.OBJECT_GROUP("array")
        secret = T.SECRET_DATA(T.SECRET_DATA_TYPE(SecretDataType.PASSWORD), key_block(b"*" * 32, form=KeyFormatType.OPAQUE))
        id = kmip("REGISTER", kind, kmip.template(group, name("drives")), secret).UNIQUE_IDENTIFIER
        found, got, destroyed = kmip.batch([("LOCATE", *kmip.listed(group, kind)), ("GET",), ("DESTROY",)])
        self.assertEqual((found.UNIQUE_IDENTIFIER, got.SECRET_DATA, destroyed.UNIQUE_IDENTIFIER), (id, secret, id))
