"""Runs one program twice, on plain and on encrypted columns. The results must be equal, or the second is refused."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

from sqlalchemy import JSON, Engine, create_engine, event, make_url, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from conclave import Client
from conclave.sqlalchemy import _other_classes, _rules, encrypted

CANARY = "canary"
"""Is part of each text that a program puts into an encrypted column."""

_worlds = count()


class World:
    """Has keys and databases of its own. Without a client, its secret columns are plain."""

    def __init__(self, stack: ExitStack, client: Client | None, postgres_url: str | None) -> None:
        self.client, self._stack, self._postgres_url = client, stack, postgres_url
        self.name = f"twin{next(_worlds)}"
        self.data_key, self.index_key = f"twins/{self.name}/data", f"twins/{self.name}/index"
        self.sent: list[str] = []
        """Each statement, with its parameters."""
        self._folder = Path(stack.enter_context(TemporaryDirectory()))
        self._engines: list[Engine] = []
        base: Any = type("Base", (DeclarativeBase,), {})
        self.base = base
        stack.callback(base.registry.dispose)
        # Otherwise an update would ask the database about the models of all earlier worlds.
        # This also hides the models of a world that is still open, so worlds must not overlap.
        for fields_by_table in (_other_classes._bound, _rules.FIELDS):
            stack.enter_context(mock.patch.dict(fields_by_table, clear=True))
        self.engine = self.database()
        if client:
            client.create_key(self.data_key)
            client.create_key(self.index_key, "hmac-sha-256")

    def secret(self, kind: type = str, *, key: str = "", unique: bool = False, **options: Any) -> tuple[Any, Any]:
        """The annotation and the column. `key` follows the name of the data key."""
        annotation = Mapped[kind | None]  # type: ignore[valid-type]
        if self.client:
            search = None if kind in (dict, list) else self.index_key
            return annotation, encrypted(self.data_key + key, type=kind, search=search, unique=unique, **options)
        sql_type: list[Any] = [JSON(none_as_null=True)] if kind in (dict, list) else []
        return annotation, mapped_column(*sql_type, unique=unique, deferred=options.get("deferred", False))

    def model(self, name: str, /, *bases: type, **attributes: Any) -> Any:
        """A pair among the attributes is an annotation with its value."""
        pairs = {key: it for key, it in attributes.items() if isinstance(it, tuple) and not key.startswith("__")}
        body = {"__tablename__": name.lower(), **attributes, **{key: value for key, (_, value) in pairs.items()}}
        body["__annotations__"] = {key: annotation for key, (annotation, _) in pairs.items()}
        return type(name, bases or (self.base,), body)

    def database(self) -> Engine:
        """An empty database, which has the further schemas `east` and `west`."""
        name = f"{self.name}_{len(self._engines)}"
        if self._postgres_url:
            # Making a database takes long, so one for each place in `_engines` is emptied and used again.
            engine = create_engine(_postgres_database(self._postgres_url, len(self._engines)))
            with engine.begin() as connection:
                for schema in ("public", "east", "west"):
                    connection.execute(text(f"DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema}"))
        else:
            engine = create_engine(f"sqlite:///{self._folder}/{name}")
            attach = "".join(f"ATTACH '{self._folder}/{name}_{it}' AS {it};" for it in ("east", "west"))

            @event.listens_for(engine, "connect")
            def connect(driver: Any, _: object) -> None:
                # The driver's own transactions break savepoints.
                driver.isolation_level = None
                driver.executescript(attach + "PRAGMA synchronous=OFF")

            event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
        event.listen(engine, "before_cursor_execute", self._note)
        self._stack.callback(engine.dispose)
        self._engines.append(engine)
        return engine

    def session(self, kind: Callable[..., Any] = Session, **options: Any) -> Any:
        if "shards" not in options:
            options.setdefault("bind", self.engine)
        return self._stack.enter_context(kind(info={"conclave": self.client}, **options))

    def leaks(self) -> list[str]:
        """Where the canary is: in statements, and in the files of SQLite. PostgreSQL has only what it was sent."""
        files = [str(file) for file in self._folder.iterdir() if CANARY.encode() in file.read_bytes()]
        return [*files, *(statement for statement in self.sent if CANARY in statement)]

    def _note(self, _connection: object, _cursor: object, statement: str, parameters: Any, *_: object) -> None:
        self.sent.append(f"{statement} {_unwrapped(parameters)}")


@contextmanager
def world(client: Client | None, postgres_url: str | None) -> Iterator[World]:
    with ExitStack() as stack:
        yield World(stack, client, postgres_url)


def _unwrapped(value: Any) -> object:
    """Drivers wrap bytes and JSON in objects that show little or nothing of them."""
    if isinstance(value, dict | list | tuple):
        return [_unwrapped(part) for part in (value.values() if isinstance(value, dict) else value)]
    return getattr(value, "obj", value)


_databases: set[tuple[str, int]] = set()


def _postgres_database(url: str, number: int) -> Any:
    if (url, number) not in _databases:
        engine = create_engine(url, isolation_level="AUTOCOMMIT")
        with engine.connect() as connection:
            connection.execute(text(f"CREATE DATABASE twin{number}"))
        engine.dispose()
        _databases.add((url, number))
    return make_url(url).set(database=f"twin{number}")
