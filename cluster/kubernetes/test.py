"""Checks the manifests against the schemas of Kubernetes, and runs a node with their configuration. Part of `make test`.

    test.py PROGRAMS

PROGRAMS is the folder with conclaved. Run this with the Python of `prerequisites.sh tool kubernetes-validate`.
"""

import re
import socket
import subprocess
import sys
import tempfile
import time
import tomllib
import unittest
import urllib.error
import urllib.request
from pathlib import Path
from string import Template

import kubernetes_validate
import yaml

HERE = Path(__file__).parent
CONCLAVED = Path(sys.argv.pop(1), "conclaved").resolve()
VERSIONS = ["1.30", "1.37"]
VALUES = {"CLUSTER_ID": "00112233445566778899aabbccddeeff", "IMAGE": "conclave:1", "NAME": "kms2", "ID": "2"}
TEXT = (HERE / "cluster.yaml").read_text() + "---\n" + Template((HERE / "node.yaml").read_text()).substitute(VALUES)
OBJECTS = list(yaml.safe_load_all(TEXT))


def find(kind: str, name: str = "kms2") -> dict:
    (found,) = (it for it in OBJECTS if (it["kind"], it["metadata"]["name"]) == (kind, name))
    return found


CONFIG = find("ConfigMap")["data"]["node.toml"]
CERTIFICATE = find("Certificate")["spec"]
STATEFUL_SET = find("StatefulSet")["spec"]
POD = STATEFUL_SET["template"]
(CONTAINER,) = POD["spec"]["containers"]


class Manifests(unittest.TestCase):
    def test_objects_fit_the_schemas(self):
        for it in OBJECTS:
            # The package has no schemas of cert-manager.
            if not it["apiVersion"].startswith("cert-manager.io/"):
                for version in VERSIONS:
                    kubernetes_validate.validate(it, version, strict=True)

    def test_selectors_find_the_pod(self):
        selectors = [
            find("Service", "nodes")["spec"]["selector"],
            find("Service", "api")["spec"]["selector"],
            find("PodDisruptionBudget", "nodes")["spec"]["selector"]["matchLabels"],
            find("NetworkPolicy", "nodes")["spec"]["podSelector"]["matchLabels"],
        ]
        for selector in selectors:
            self.assertLessEqual(selector.items(), POD["metadata"]["labels"].items())

    def test_a_sealed_node_is_reached_at_its_addresses(self):
        service = find("Service", STATEFUL_SET["serviceName"])
        self.assertTrue(service["spec"]["publishNotReadyAddresses"])
        host = "kms2-0.{name}.{namespace}.svc.cluster.local".format(**service["metadata"])
        self.assertIn(host, CERTIFICATE["dnsNames"])

        config = tomllib.loads(CONFIG)
        member = config["cluster"]["members"][1]
        ports = {it["name"]: it["containerPort"] for it in CONTAINER["ports"]}
        self.assertEqual(member["api"], f"{host}:{ports['api']}")
        self.assertEqual(member["peer"], f"{host}:{ports['peer']}")
        self.assertEqual(config["metrics"]["listen"], f"0.0.0.0:{ports['metrics']}")

        policy = find("NetworkPolicy", "nodes")["spec"]
        admitted = {way: {it["port"] for rule in policy[way] for it in rule["ports"]} for way in ("ingress", "egress")}
        self.assertEqual(admitted["ingress"], set(ports.values()))
        self.assertIn(ports["peer"], admitted["egress"])

    def test_a_new_node_is_alive_and_not_ready(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        issue_certificate(folder)
        config = on_this_host(CONFIG, folder)
        (folder / "node.toml").write_text(config)
        command = [CONCLAVED, "--config", folder / "node.toml"]
        run(*command, "format")
        node = self.enterContext(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        self.addCleanup(node.kill)

        def probe(name: str) -> int | None:
            return get(tomllib.loads(config)["metrics"]["listen"], CONTAINER[name]["httpGet"]["path"])

        deadline = time.monotonic() + 60
        while probe("startupProbe") != 200:
            self.assertIsNone(node.poll(), "the node has ended")
            self.assertLess(time.monotonic(), deadline, "the startup probe never succeeds")
            time.sleep(0.1)
        self.assertEqual(probe("livenessProbe"), 200)
        self.assertEqual(probe("readinessProbe"), 503)


def run(*command, **options) -> None:
    done = subprocess.run(command, capture_output=True, text=True, **options)
    assert done.returncode == 0, done.stderr


def issue_certificate(folder: Path) -> None:
    """Makes the files that cert-manager would put into the Secret."""
    names = [f"URI:{it}" for it in CERTIFICATE["uris"]] + [f"DNS:{it}" for it in CERTIFICATE["dnsNames"]]
    usages = [it.replace(" auth", "Auth") for it in CERTIFICATE["usages"] if it.endswith(" auth")]
    new = f"openssl req -x509 -days 90 -noenc -newkey ec -pkeyopt ec_paramgen_curve:P-{CERTIFICATE['privateKey']['size']}"
    run(*f"{new} -subj /CN=authority -keyout ca.key -out ca.crt".split(), cwd=folder)
    run(
        *f"{new} -subj /CN=node -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key".split(),
        *("-addext", "basicConstraints=CA:FALSE"),
        *("-addext", "subjectAltName=" + ",".join(names)),
        *("-addext", "extendedKeyUsage=" + ",".join(usages)),
        cwd=folder,
    )


def on_this_host(config: str, folder: Path) -> str:
    """Replaces the pod's volumes with the folder, addresses with free ports, and the HSM with the one in the process."""
    for mount in CONTAINER["volumeMounts"]:
        config = config.replace(mount["mountPath"], str(folder))
    sockets = []

    def free_address(_) -> str:
        sockets.append(socket.create_server(("127.0.0.1", 0)))
        return f'"127.0.0.1:{sockets[-1].getsockname()[1]}"'

    config = re.sub(r'"[\w.-]+:\d+"', free_address, config)
    for it in sockets:
        it.close()
    return config[: config.index("[hsm]")].replace("[log]", '[log]\nlevel = "error"') + '[hsm]\nkind = "software"\n'


def get(address: str, path: str) -> int | None:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with without_proxy.open(f"http://{address}{path}", timeout=5) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None


unittest.main()
