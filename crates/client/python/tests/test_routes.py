"""The client takes the route of each call from the option in its .proto file."""

import unittest

from google.protobuf.message import Message

from conclave import v1
from conclave._routes import Kind, Route, declared_route, route_of


class Routes(unittest.TestCase):
    def test_a_request_gets_the_route_of_its_call(self) -> None:
        cases: list[tuple[str, Message, Route | None]] = [
            ("KeyService/GetKey", v1.GetKeyRequest(name="pay/card"), Route(Kind.READ, "pay")),
            ("KeyService/GetDataKey", v1.GetDataKeyRequest(), Route(Kind.READ)),
            ("KeyService/ListKeys", v1.ListKeysRequest(prefix="pay/c"), Route(Kind.READ, "pay")),
            ("KeyService/ListKeys", v1.ListKeysRequest(prefix="pay"), None),
            ("KeyService/CreateImportJob", v1.CreateImportJobRequest(keyring="pay"), Route(Kind.CHANGE, "pay")),
            ("AccessService/ListRules", v1.ListRulesRequest(keyring="pay"), Route(Kind.AT_HOME)),
            ("ClusterService/Status", v1.ClusterStatusRequest(), None),
            ("CryptoService/GenerateDataKey", v1.GenerateDataKeyRequest(key="pay/card"), None),
            ("CryptoService/GenerateDataKey", v1.GenerateDataKeyRequest(register=True), Route(Kind.CHANGE)),
        ]
        for call, request, route in cases:
            with self.subTest(call):
                self.assertEqual(route_of(f"/conclave.v1.{call}", request), route)

    def test_only_calls_that_generate_a_key_wait_longer(self) -> None:
        self.assertTrue(declared_route("/conclave.v1.KeyService/RotateKey").generates_key)
        self.assertFalse(declared_route("/conclave.v1.KeyService/GetKey").generates_key)
