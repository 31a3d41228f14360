"""The fixture `conclave` comes with the client. It starts a cluster with the keys of keys.toml."""

import json
import shutil
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest
from service import Service

pytestmark = pytest.mark.usefixtures("conclave")

ANN = {"login": "auth0|1", "name": "Ann", "email": "ann@example.com"}
BOB = {"login": "auth0|2", "name": "Bob", "email": "bob@example.com"}


def call(service: Service, line: str, body: object = None, status: str = "200 OK") -> Any:
    method, _, target = line.partition(" ")
    path, _, query = target.partition("?")
    data, statuses = json.dumps(body).encode(), []
    request = {"REQUEST_METHOD": method, "PATH_INFO": path, "QUERY_STRING": query}
    request_body = {"CONTENT_LENGTH": len(data), "wsgi.input": BytesIO(data)}
    answer = b"".join(service(request | request_body, lambda status, _: statuses.append(status)))
    assert statuses == [status]
    return json.loads(answer)


def test_a_tenant_finds_only_its_own_customers(tmp_path: Path) -> None:
    service = Service(f"sqlite:///{tmp_path}/crm.db")
    for tenant, customer in (("acme", ANN), ("acme", BOB), ("globex", BOB)):
        call(service, f"POST /{tenant}/customers", customer)
    assert call(service, "GET /acme/customers") == [ANN, BOB]
    assert call(service, "GET /acme/customers?email=ann@example.com") == [ANN]
    assert call(service, "GET /globex/customers?email=ann@example.com") == []
    assert b"example.com" not in (tmp_path / "crm.db").read_bytes()


def test_an_erased_customer_is_gone_and_the_others_stay(tmp_path: Path) -> None:
    service = Service(f"sqlite:///{tmp_path}/crm.db")
    for tenant, customer in (("initech", ANN), ("initech", BOB), ("hooli", ANN)):
        call(service, f"POST /{tenant}/customers", customer)
    backup = Service(f"sqlite:///{shutil.copy(tmp_path / 'crm.db', tmp_path / 'backup.db')}")
    assert [len(call(service, "DELETE /initech/customers/auth0|1")["erased"]) for _ in range(2)] == [1, 0]
    assert call(service, "GET /initech/customers") == [BOB]
    assert call(backup, "GET /initech/customers") == [{"login": "auth0|1", "erased": True}, BOB]
    assert call(service, "GET /hooli/customers") == [ANN]
    # Somebody who returns gets a new key.
    call(service, "POST /initech/customers", ANN)
    assert call(service, "GET /initech/customers?email=ann@example.com") == [ANN]
