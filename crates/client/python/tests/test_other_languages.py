"""Runs docs/integrations/other-languages.md as it is written, and compares our JSON with that of Google's protobuf."""

import json
import os
import re
import socket
import ssl
import sys
from datetime import timedelta
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

from cluster import PATIENCE_S, ClusterCase
from google.protobuf.json_format import MessageToDict, MessageToJson
from harness import PROGRAMS, ROOT, run, slow

from conclave import v1

PAGE = (ROOT / "docs/integrations/other-languages.md").read_text("utf-8")
# The tests reach no proxy for Go, so Debian's copy of the library stands in for the line `go get`.
GO_GET = "go get google.golang.org/protobuf\n"
DEBIANS = "google.golang.org/protobuf=/usr/share/gocode/src/google.golang.org/protobuf"
FROM_DEBIAN = f"go mod edit -require google.golang.org/protobuf@v1.28.1 -replace {DEBIANS}\n"
OFFLINE = {"GOPROXY": "off", "GOTOOLCHAIN": "local", "GOFLAGS": "-mod=readonly", "npm_config_update_notifier": "false"}


def blocks(heading: str, language: str) -> list[str]:
    section = PAGE.split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", section)


class Page(ClusterCase):
    def setUp(self) -> None:
        super().setUp()
        # The first node is down: nobody listens at its port.
        down = self.enterContext(socket.socket())
        down.bind(("127.0.0.1", 0))
        nodes = f"127.0.0.1:{down.getsockname()[1]},{os.environ['CONCLAVE_WEB']}"
        path = f"{PROGRAMS}:{os.environ['PATH']}"
        self.variables = os.environ | OFFLINE | {"CONCLAVE_WEB": nodes, "PROTO": str(ROOT / "proto"), "PATH": path}
        self.shell(*blocks("Other languages", "sh"))
        self.addCleanup(self.admin.remove_rules, "allow greeter user on demo")

    def shell(self, script: str) -> str:
        command = ["bash", "-euo", "pipefail", "-c", script]
        return run(command, folder=self.directory, variables=self.variables).stdout.decode()

    def assert_prints(self, program: str, printed: str, lines: int) -> None:
        expected = re.findall(r"(?:#|//) prints: (.*)", program)
        self.assertEqual((printed.splitlines(), len(expected)), (expected, lines))

    def follow(self, heading: str, language: str, file: str) -> None:
        (python,), (program,) = blocks("A column from Python", "python"), blocks(heading, language)
        run([sys.executable, "-c", python], folder=self.directory, variables=os.environ)
        prepare, start = blocks(heading, "sh")
        self.shell(prepare)
        (self.directory / file).write_text(program, "utf-8")
        self.assert_prints(program, self.shell(start.replace(GO_GET, FROM_DEBIAN)), 4)

    def test_curl(self) -> None:
        (script,) = blocks("curl", "sh")
        self.assert_prints(script, self.shell(script), 3)

    @slow
    def test_typescript(self) -> None:
        self.follow("TypeScript", "ts", "first.ts")
        self.shell("npm install typescript@7 @types/node@26")
        options = "--strict --noEmit --skipLibCheck --allowImportingTsExtensions --types node --module nodenext"
        self.shell(f"npx tsc {options} first.ts")
        binary = blocks("TypeScript", "ts")[0].replace("useBinaryFormat: false", "useBinaryFormat: true")
        (self.directory / "binary.ts").write_text(binary, "utf-8")
        self.assert_prints(binary, self.shell("node binary.ts"), 4)

    @slow
    def test_go(self) -> None:
        self.follow("Go", "go", "first.go")
        self.assertEqual(self.shell("gofmt -l first.go"), "")


class ProtoJson(ClusterCase):
    def test_an_answer_is_what_protobuf_makes_of_the_answer_in_grpc(self) -> None:
        name, keys = "protojson/key", self.admin.key_service
        self.admin.add_rules("allow protojson admin on protojson")
        secret = self.admin.create_api_key("protojson", "protojson", until=timedelta(days=1)).secret
        trust = ssl.create_default_context(cafile=os.environ["CONCLAVE_CA"])
        opener = build_opener(ProxyHandler({}), HTTPSHandler(context=trust))

        def call(method: str, body: str) -> object:
            url = f"https://{os.environ['CONCLAVE_WEB'].split(',')[0]}/conclave.v1.KeyService/{method}"
            headers = {"Authorization": f"Bearer {secret}", "Content-Type": "application/json"}
            with opener.open(Request(url, body.encode(), headers), timeout=PATIENCE_S) as answer:
                return json.load(answer)

        create = v1.CreateKeyRequest(name=name, labels={"team": "cards"}, pre_active=True)
        create.activate_at.FromJsonString("2099-01-31T12:00:00.250Z")
        create.rotation_period.FromSeconds(90 * 86_400)
        call("CreateKey", MessageToJson(create))
        get, history = v1.GetKeyRequest(name=name), v1.GetKeyHistoryRequest(name=name)
        self.assertEqual(keys.get_key(get).rotation_period, create.rotation_period)
        self.assertEqual(call("GetKey", MessageToJson(get)), MessageToDict(keys.get_key(get)))
        self.assertEqual(call("GetKeyHistory", MessageToJson(history)), MessageToDict(keys.get_key_history(history)))
