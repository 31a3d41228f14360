"""The customers of several tenants, with encrypted and searchable contacts, and with erasure. See README.md."""

import json
import sys
from collections.abc import Iterable
from typing import Any
from urllib.parse import parse_qsl
from uuid import UUID, uuid4
from wsgiref.simple_server import make_server

from sqlalchemy import create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from conclave import Client, person_key
from conclave.sqlalchemy import ERASED, Erased, encrypted


class Base(DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"
    id: Mapped[int] = mapped_column(primary_key=True)
    tenant: Mapped[str]
    login: Mapped[str]
    # The key's name is made of this id, and outlives the person. So it is random.
    person_id: Mapped[UUID] = mapped_column(default=uuid4)
    name: Mapped[str | Erased] = encrypted("crm/{tenant}", person="person_id")
    email: Mapped[str | Erased] = encrypted("crm/{tenant}", person="person_id", search="crm/index")

    def shown(self) -> dict[str, object]:
        contact = {"erased": True} if self.name is ERASED else {"name": self.name, "email": self.email}
        return {"login": self.login, **contact}


class Service:
    """A WSGI application. A real one would take the tenant from the caller's login."""

    def __init__(self, database: str) -> None:
        engine = create_engine(database)
        Base.metadata.create_all(engine)
        self.conclave = Client()
        self.sessions = sessionmaker(engine, info={"conclave": self.conclave})

    def add(self, tenant: str, login: str, name: str, email: str) -> object:
        with self.sessions.begin() as session:
            session.add(Customer(tenant=tenant, login=login, name=name, email=email))
        return {"login": login}

    def find(self, tenant: str, **wanted: str) -> object:
        statement = select(Customer).filter_by(tenant=tenant, **wanted).order_by(Customer.id).limit(100)
        with self.sessions() as session:
            return [customer.shown() for customer in session.scalars(statement)]

    def erase(self, tenant: str, login: str) -> object:
        rows = select(Customer).filter_by(tenant=tenant, login=login)
        with self.sessions.begin() as session:
            keys = []
            for customer in session.scalars(rows):
                keys.append(self.conclave.erase(person_key(f"crm/{tenant}", customer.person_id)).name)
                # The row links the key's name to the person, and its blind index would confirm a guessed address.
                session.delete(customer)
        # With these names, `erase` later gives the certificates.
        return {"erased": keys}

    def __call__(self, request: dict[str, Any], respond: Any) -> Iterable[bytes]:
        query = dict(parse_qsl(request.get("QUERY_STRING", "")))
        status, answer = "200 OK", None
        match request["REQUEST_METHOD"], request["PATH_INFO"].split("/")[1:]:
            case "POST", [tenant, "customers"]:
                new = json.loads(request["wsgi.input"].read(int(request["CONTENT_LENGTH"])))
                answer = self.add(tenant, new["login"], new["name"], new["email"])
            case "GET", [tenant, "customers"] if query.keys() <= {"login", "email"}:
                answer = self.find(tenant, **query)
            case "DELETE", [tenant, "customers", login]:
                answer = self.erase(tenant, login)
            case _:
                status = "404 Not Found"
        respond(status, [("Content-Type", "application/json")])
        return [json.dumps(answer).encode()]


if __name__ == "__main__":
    make_server("127.0.0.1", 8000, Service(sys.argv[1])).serve_forever()
