"""Probes, metrics, the PKCS#11 module and the plugin for Kubernetes, while nodes and sites fail."""

import ctypes as c
import json
import os
import re
import unittest
from base64 import b64encode
from contextlib import ExitStack
from unittest import mock

import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cryptoki import ECDSA_SHA256, LABEL, PRIVATE, PUBLIC, TOKEN, Module, Session, buffer, numbers
from harness import ROOT, Cluster, Process, dev_cluster, free_address, prerequisite, run, share, slow, until

from cluster import PATIENCE_S

P256, EC_PARAMS, EC_KEY_PAIR_GEN = bytes.fromhex("06082a8648ce3d030107"), 0x180, 0x1040
SEED = b64encode(b"seed").decode()
# Prints the status of two services in the gRPC health protocol: 1 is SERVING, and 2 is NOT_SERVING.
HEALTH = """
import grpc, os, pathlib
files = (pathlib.Path(os.environ[f"CONCLAVE_{it}"]).read_bytes() for it in ("CA", "CERT_KEY", "CERT"))
with grpc.secure_channel(os.environ["CONCLAVE_ENDPOINTS"], grpc.ssl_channel_credentials(*files)) as channel:
    for name in b"conclave.v1.CryptoService", b"conclave.v1.KeyService":
        print(channel.unary_unary("/grpc.health.v1.Health/Check")(bytes([10, len(name)]) + name)[1], end="")
"""


def vote(site: Cluster, line: str) -> None:
    for custodian in "alice", "bob":
        site(f"region {line} {share(custodian)}")


class Sites(unittest.TestCase):
    """A home and its region, with one node each. They share the keyring `pay`."""

    def setUp(self) -> None:
        self.http = self.enterContext(requests.Session())
        self.http.trust_env = False
        self.home, self.region = (self.enterContext(dev_cluster(log=it)) for it in ("off", "error"))
        # The module and the plugin stop first, because a node waits for its connections.
        home, region, self.programs = self.home, self.region, self.enterContext(ExitStack())
        cluster = home("region status")["cluster_id"]
        link = region(f"region follow {cluster} --web {home.address('WEB')} --home-ca {home.variables['CONCLAVE_CA']}")
        home(f"region add eu {home.write('offer', link['offer'])}")
        vote(home, f"approve eu {link['fingerprint']}")
        for line in "key create pay/etcd", "key create pay/tls --algorithm ecdsa-p256", "access add 'allow app admin,user on pay'":
            home(line)
        home("access credential create app --for pay --until 2100-01-01T00:00:00Z --xks --out xks.json")
        self.assertEqual(self.probes(region), [200] * 4, "a region without keyrings has nothing to lose")
        home("region share pay eu --lease 1h")
        until(lambda: self.metric(region, "region_lease_left_seconds"))
        self.variables = {
            "CONCLAVE_KEYRINGS": "pay",
            "CONCLAVE_CERT": str(home.folder / "cluster/app.pem"),
            "CONCLAVE_CERT_KEY": str(home.folder / "cluster/app.key"),
            # The first node of each site is down.
            "CONCLAVE_ENDPOINTS": f"{free_address()},{home.address('ENDPOINTS')}",
            "CONCLAVE_CA": home.variables["CONCLAVE_CA"],
            "CONCLAVE_ENDPOINTS_2": f"{free_address()},{region.address('ENDPOINTS')}",
            "CONCLAVE_CA_2": region.variables["CONCLAVE_CA"],
            "CONCLAVE_REGION_2": region("region status")["cluster_id"],
        }

    def get(self, site: Cluster, url: str) -> requests.Response:
        return self.http.get(url, verify=site.variables["CONCLAVE_CA"], timeout=PATIENCE_S)

    def probes(self, site: Cluster) -> list[int]:
        urls = f"http://{site.address('METRICS')}/ready", f"https://{site.address('WEB')}/v1/sys/health"
        return [self.get(site, url + query).status_code for query in ("", "?exclude=lease") for url in urls]

    def metric(self, site: Cluster, name: str, label: str = "") -> int | None:
        found = re.search(rf"(?m)^conclave_{name}{{.*{label}.*}} (\d+)$", self.get(site, f"http://{site.address('METRICS')}/metrics").text)
        return int(found[1]) if found else None

    def xks_is_healthy(self, site: Cluster) -> bool:
        store = json.loads(self.home.read("xks.json"))
        body = json.dumps({"requestMetadata": {"kmsOperation": "KmsHealthCheck", "kmsRequestId": "1"}})
        url = f"https://{site.address('WEB')}{store['XksProxyUriPath']}/health"
        request = AWSRequest("POST", url, {"content-type": "application/json"}, body)
        SigV4Auth(Credentials(*store["XksProxyAuthenticationCredential"].values()), "kms-xks-proxy", "eu-west-1").add_auth(request)
        return self.http.post(url, body, headers=dict(request.headers), verify=site.variables["CONCLAVE_CA"], timeout=PATIENCE_S).ok

    def is_out_for_balancers_only(self, site: Cluster) -> None:
        until(lambda: self.probes(site) == [503, 503, 200, 200], lambda: str(self.probes(site)))
        until(lambda: site.run([prerequisite("python", "grpc"), "-c", HEALTH]) == b"21", "gRPC health")
        self.assertFalse(self.xks_is_healthy(site))
        self.assertEqual(self.metric(site, "ready"), 1)
        site.data("encrypt demo/first", b"text")

    def session(self) -> Session:
        with mock.patch.dict(os.environ, self.variables, clear=True):
            (module := Module()).Initialize(None)
        self.programs.callback(module.Finalize, None)
        return Session(module, module.slots()["pay"])

    def plugin(self) -> None:
        socket = self.region.folder / "kms.sock"
        process = Process(f"conclave-kms-plugin --key pay/etcd --socket {socket}", self.region.folder / "plugin.log", self.variables)
        self.programs.enter_context(process).until(socket.exists, "its socket")

    def kms(self, method: str, **fields: str) -> dict:
        """Repeats the call as an API server does, because a busy machine can miss the plugin's deadline."""
        script = ROOT / "chaos/e2e/tests/cluster/kubernetes/api_server.py"
        command = [prerequisite("python", "grpc"), script, self.region.folder / "kms.sock", method, json.dumps(fields)]
        return until(lambda: "code" not in (answer := json.loads(run(command).stdout)) and answer, f"the plugin's {method}")

    def sign(self, session: Session, label: str) -> None:
        signature = session.run("Sign", session.key(PRIVATE, label), ECDSA_SHA256, b"text")
        session.verify(session.key(PUBLIC, label), ECDSA_SHA256, b"text", signature)

    def generate(self, session: Session, label: str) -> None:
        curve, yes, name = buffer(P256), buffer(b"\1"), buffer(label.encode())
        public, private = numbers(EC_PARAMS, curve, len(curve)), numbers(TOKEN, yes, 1, LABEL, name, len(name))
        session.GenerateKeyPair(numbers(EC_KEY_PAIR_GEN, 0, 0), public, 1, private, 2, c.byref(c.c_ulong()), c.byref(c.c_ulong()))
        self.sign(session, label)

    def test_a_region_without_leases_is_out_for_balancers_only(self) -> None:
        self.assertEqual(self.probes(self.region), [200] * 4)
        self.assertTrue(self.xks_is_healthy(self.region))
        for site in self.home, self.region:
            self.assertIsNotNone(self.metric(site, "region_renewal_age_seconds"))
        self.home("custody seal --all")
        self.is_out_for_balancers_only(self.region)

    @slow
    def test_the_module_and_the_plugin_outlive_home_and_its_return(self) -> None:
        home, region = self.home, self.region
        check = "conclave-kms-plugin --key pay/etcd --check"
        until(lambda: run(check, variables=self.variables, check=False).returncode == 0, check)
        wrong = self.variables | {"CONCLAVE_CA_2": home.variables["CONCLAVE_CA"]}
        until(lambda: b"cannot serve the key" in run(check, variables=wrong, check=False).stderr, "the check of the second site")
        self.plugin()
        session, sealed = self.session(), self.kms("Encrypt", plaintext=SEED)
        self.sign(session, "tls")

        for fail in home.process.pause, home.process.kill:
            fail()
            self.sign(session, "tls")
            self.assertEqual(self.kms("Decrypt", **sealed)["plaintext"], SEED)
        until(lambda: (self.metric(region, "region_renewal_age_seconds") or 0) > 4, "the renewals stop")
        self.assertEqual(self.probes(region), [200] * 4)

        # Programs also start without home.
        self.programs.close()
        self.plugin()
        session = self.session()
        self.assertEqual(self.kms("Status")["keyId"], sealed["keyId"])
        vote(region, "take-over")
        self.generate(session, "after-the-takeover")

        home = self.programs.enter_context(dev_cluster(home.folder, log="off"))
        self.is_out_for_balancers_only(home)
        self.assertEqual([self.metric(it, "region_fenced") for it in (home, region)], [1, 0])
        self.assertEqual(self.probes(region), [200] * 4)
        self.generate(session, "beside-the-fenced-home")
        self.assertEqual(self.kms("Decrypt", **sealed)["plaintext"], SEED)

    @slow
    def test_the_module_follows_a_switchover(self) -> None:
        home, region = self.home, self.region
        region(f"region pair --web {region.address('WEB')} --other-name main")
        proposals = [it.wait_for("region status", lambda it: (it["pair"] or {}).get("decision")) for it in (home, region)]
        for site, other in zip((region, home), proposals, strict=True):
            vote(site, f"approve-pair {other['pair']['fingerprint']}")
        until(lambda: all(self.metric(it, "pair_state", '"paired"') for it in (home, region)), "the pair")
        session, epoch = self.session(), self.metric(home, "pair_epoch")

        home("region switch-over eu")
        self.generate(session, "in-eu")
        self.assertEqual([self.metric(it, "pair_home") for it in (home, region)], [0, 1])
        self.assertGreater(self.metric(region, "pair_epoch"), epoch)
        self.assertEqual(self.probes(home) + self.probes(region), [200] * 8)
        until(lambda: None not in (self.metric(it, "region_renewal_age_seconds") for it in (home, region)), "renewals")

        region("custody seal --all")
        self.is_out_for_balancers_only(home)
