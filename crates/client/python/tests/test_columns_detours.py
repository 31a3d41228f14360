"""Values and bindings that take a detour: a merge, a copy, a late listener, another class, or a driver's autocommit."""

import asyncio
import pickle
import sqlite3
from datetime import datetime, timezone
from decimal import Decimal
from functools import partial
from typing import Any
from unittest.mock import patch

from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import Column, ForeignKey, Integer, String, create_engine, event, insert, inspect, select, update
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.ext.automap import automap_base
from sqlalchemy.orm import make_transient, mapped_column, undefer
from test_columns_changes import ChangeCase
from test_columns_outcomes import OnPostgres

from conclave.sqlalchemy import Binding, ColumnError, encrypted


def attributes(row: Any) -> dict[str, Any]:
    return {it.key: getattr(row, it.key) for it in inspect(row).mapper.column_attrs}


class DetourCase(ChangeCase):
    def found(self, model: Any, email: object) -> list[int]:
        with self.world.session() as session:
            return list(session.scalars(select(model.id).filter_by(email=email).order_by(model.id)))


class Copies(DetourCase):
    def setUp(self) -> None:
        super().setUp()
        self.User = self.user(replaces="old", unique=True)
        self.sql("INSERT INTO users (id, old) VALUES (1, 'canary')")
        self.store(self.User(id=2, email="bob"))
        self.world.sent.clear()

    def load(self, number: int, **changes: object) -> Any:
        with self.world.session(expire_on_commit=False) as session, session.begin():
            row = session.get(self.User, number, options=[undefer("*")])
            for name, value in changes.items():
                setattr(row, name, value)
        return row

    def merge(self, row: object) -> None:
        with self.world.session() as session, session.begin():
            session.merge(row)

    def test_a_merge_keeps_the_new_value(self) -> None:
        for number in (1, 2):
            row = self.load(number, email=f"new {number}")
            self.assertEqual(attributes(row), attributes(self.load(number)))
            self.merge(row)
            self.assertEqual(self.found(self.User, f"new {number}"), [number])
        self.assertEqual((self.emails(self.User), self.found(self.User, "bob")), (["new 1", "new 2"], []))
        self.assertEqual(self.sql("SELECT count(old) FROM users"), [(0,)])

    def test_a_merge_does_not_undo_encrypt_column(self) -> None:
        rows = [self.load(1), self.load(2)]
        self.admin.rotate_key(self.index)
        self.move(self.User)
        for row in rows:
            self.merge(row)
        self.assertEqual(self.move(self.User), 0)

    def test_a_merge_of_a_pickle_leaves_a_newer_entry(self) -> None:
        self.User.__module__, globals()["User"] = __name__, self.User
        self.addCleanup(globals().pop, "User")
        cached = pickle.dumps(self.load(2))
        self.load(2, email="new")
        self.merge(pickle.loads(cached))
        self.assertEqual((self.found(self.User, "bob"), self.found(self.User, "new")), ([], [2]))

    def test_copied_attributes_count_only_by_their_value(self) -> None:
        for number in (1, 2):
            copied = attributes(self.load(number)) | {"email": f"new {number}"}
            for _ in range(2):
                self.change(self.User, number, **copied)
                self.merge(self.User(**copied))
                self.assertEqual(self.found(self.User, f"new {number}"), [number])
        self.assertEqual([it for it in self.world.sent if "canary" in it], [])

    def test_a_new_row_takes_no_copied_entry_or_plain_value(self) -> None:
        for number in (1, 2):
            row = self.load(number)
            copied = attributes(row) | {"id": 10 + number, "email": None}
            session = self.world.session()
            self.assertRaises(ColumnError, session.bulk_save_objects, [self.User(**copied)])
            self.assertRaises(ColumnError, session.bulk_insert_mappings, self.User, [copied], return_defaults=True)
            self.execute(insert(self.User), [copied])
            make_transient(row)
            row.id, row.email = 20 + number, None
            self.store(row)
        self.execute(insert(self.User), [{"id": 30, "email_index": copied["email_index"]}])
        self.assertEqual((self.emails(self.User, self.User.id > 2), self.found(self.User, "bob")), ([None] * 5, [2]))
        self.assertEqual([it for it in self.world.sent if "canary" in it], [])

    def test_an_object_still_clears_its_entry(self) -> None:
        row = self.load(2)
        row.email_index = None
        for clear in (partial(self.merge, row), partial(self.change, self.User, 2, email_index=None)):
            self.move(self.User)
            clear()
            self.assertEqual(self.sql("SELECT email_index FROM users WHERE id = 2"), [(None,)])


class Listeners(DetourCase):
    def test_a_late_listener_clears_the_value(self) -> None:
        def scrub(_mapper: object, _connection: object, row: Any) -> None:
            if row.gone:
                row.email = None

        User = self.user(replaces="old", more={"phone": encrypted(self.data)})
        self.sql("INSERT INTO users (id, old) VALUES (11, 'ann')")
        self.store(User(id=12, email="ann"), User(id=13, email="ann"))
        for name in ("before_insert", "before_update"):
            event.listen(User, name, scrub)
        self.store(User(id=14, email="ann", phone="1", gone=1))
        self.store(User(email="ann", gone=1))
        self.change(User, 11, gone=1)
        self.change(User, 12, gone=1)
        self.change(User, 13, gone=1, email="eve")
        self.assertEqual((self.emails(User), self.found(User, "ann"), self.found(User, "eve")), ([None] * 5, [], []))
        self.assertEqual(self.world.session().get(User, 14).phone, "1")

    def test_a_late_listener_takes_a_change_back(self) -> None:
        User = self.user(unique=True)
        self.store(User(id=1, email="ann"))
        event.listen(User, "before_update", lambda _mapper, _connection, row: setattr(row, "email", "ann"))
        for email in ("eve", None):
            self.change(User, 1, email=email)
            self.assertEqual((self.emails(User), self.found(User, "ann")), (["ann"], [1]))


class OtherClasses(DetourCase):
    def automap(self, table: str) -> Any:
        base = automap_base()
        base.prepare(autoload_with=self.world.engine)
        self.addCleanup(base.registry.dispose)
        return base.classes[table]

    def test_a_base_class_changes_only_rows_without_a_value(self) -> None:
        world = self.world
        self.admin.create_key(f"{self.data}/a")
        Party = world.model("Party", id=mapped_column(Integer, primary_key=True), firm=mapped_column(String))
        key = mapped_column(ForeignKey("party.id"), primary_key=True)
        Buyer = world.model("Buyer", Party, id=key, email=world.secret(key="/{firm}"))
        world.base.metadata.create_all(world.engine)
        self.store(Buyer(id=1, firm="a", email="ann"), Buyer(id=2, firm="a"), Party(id=3, firm="a"))
        for model in (Party, self.automap("party")):
            self.assertRaisesRegex(ColumnError, "bound to it", self.change, model, 1, firm="b")
            self.assertRaisesRegex(ColumnError, "bound to it", self.execute, update(model).values(firm="b"))
            for number in (2, 3):
                self.change(model, number, firm=model.__name__)
            with world.session() as session, session.begin():
                row = session.get(model, 1)
                session.expire(row)
                row.firm = "a"
        self.store(Buyer(id=4, firm="a"), Buyer(id=5, firm="a", email="bob"))
        self.assertEqual(self.emails(Buyer), ["ann", None, None, "bob"])

    def test_a_class_of_its_own_breaks_no_binding(self) -> None:
        User = self.tenants("a", more={"visits": mapped_column(Integer)})
        self.store(User(id=1, email="ann"))
        Other = self.automap("users")
        for changes in ({"org": "b"}, {"id": 2}, {"org": Other.org + "b"}):
            self.assertRaisesRegex(ColumnError, "bound to it", self.change, Other, 1, **changes)
        rows = [{"id": 1, "org": "b"}]
        self.assertRaisesRegex(ColumnError, "bound to it", self.execute, update(Other), rows)
        with self.world.session() as session:
            self.assertRaisesRegex(ColumnError, "bound to it", session.bulk_update_mappings, Other, rows)
        self.change(Other, 1, visits=1)
        self.execute(update(Other), [{"id": 1, "visits": 2}])
        event.listen(Other, "before_update", lambda _mapper, _connection, row: setattr(row, "org", "b"))
        self.assertRaisesRegex(ColumnError, "bound to it", self.change, Other, 1, visits=3)
        self.assertEqual(self.emails(User), ["ann"])

    def test_a_class_of_its_own_fills_in_the_person_for_a_move(self) -> None:
        self.store(self.user(more={"who": mapped_column(String)})(id=1, email="ann"))
        User = self.user(more={"who": mapped_column(String)}, person="who", previous=Binding(person=""))
        self.change(self.automap("users"), 1, who="p1")
        self.assertEqual((self.move(User), self.emails(User)), (1, ["ann"]))

    def test_a_table_of_the_same_name_elsewhere_is_free(self) -> None:
        User = self.tenants("a")
        self.world.engine = self.world.database()
        self.sql("CREATE TABLE users (id INTEGER PRIMARY KEY, org TEXT)", "INSERT INTO users VALUES (1, 'a')")
        Other = self.automap(User.__tablename__)
        self.change(Other, 1, org="b")
        self.execute(update(Other).values(org=Other.org + "c"))
        self.assertEqual(self.sql("SELECT org FROM users"), [("bc",)])

    def test_a_value_that_loads_later_follows_its_row(self) -> None:
        User = self.tenants("a", "b", deferred=True)
        self.store(User(id=1, email="ann"))
        ways: list[Any] = [
            lambda session, row: None,
            lambda session, row: session.refresh(row, ["email"]),
            lambda session, row: session.scalars(select(User).options(undefer(User.email))).all(),
        ]
        for way, firm in zip(ways, "bab", strict=True):
            session = self.world.session(expire_on_commit=False)
            row = session.get(User, 1)
            session.commit()
            self.change(User, 1, firm=firm)
            way(session, row)
            self.assertEqual(row.email, "ann")
            session.close()


class Autocommit(DetourCase):
    def drivers(self) -> list[dict[str, Any]]:
        # Python 3.12 has the argument `autocommit=True` for this.
        return [{"factory": type("Connection", (sqlite3.Connection,), {"autocommit": True})}]

    def test_a_driver_that_commits_each_statement_is_refused(self) -> None:
        async def change(arguments: dict[str, Any]) -> None:
            engine = create_async_engine(
                url if self.postgres() else url.set(drivername="sqlite+aiosqlite"), **arguments
            )
            try:
                async with AsyncSession(engine, info={"conclave": self.admin}) as session, session.begin():
                    (await session.get_one(User, 1)).email = "eve"
            finally:
                await engine.dispose()

        User, url = self.user(), self.world.engine.url
        self.store(User(id=1, email="ann"))
        for driver in self.drivers():
            self.world.engine = create_engine(url, connect_args=driver)
            self.addCleanup(self.world.engine.dispose)
            self.assertRaisesRegex(ColumnError, "AUTOCOMMIT", self.change, User, 1, email="eve")
            self.assertRaisesRegex(ColumnError, "AUTOCOMMIT", asyncio.run, change({"connect_args": driver}))
            self.assertEqual(self.emails(User), ["ann"])


class WithoutBegin(DetourCase):
    """With `isolation_level=None`, sqlite3 commits each statement, and programs rely on that."""

    def setUp(self) -> None:
        super().setUp()
        self.User = self.user()
        self.store(self.User(id=1, email="ann"))
        self.world.engine = create_engine(self.world.engine.url, connect_args={"isolation_level": None})
        self.addCleanup(self.world.engine.dispose)

    def test_writes_last_without_a_commit(self) -> None:
        with self.world.session() as session:
            session.get(self.User, 1).email = "eve"
            session.flush()
            session.execute(insert(self.User), [{"email": "bob"}])
        self.assertEqual(self.emails(self.User), ["eve", "bob"])

    def test_a_failed_call_leaves_the_rows_as_they_were(self) -> None:
        with patch("conclave.sqlalchemy._cells.encrypt", side_effect=TimeoutError):
            self.assertRaises(TimeoutError, self.change, self.User, 1, email="eve")
            self.assertRaises(TimeoutError, self.execute, insert(self.User), [{"email": "bob"}])
        self.assertEqual(self.emails(self.User), ["ann"])


class Migrations(DetourCase):
    def replacing(self, sql_type: str, plain: str, **options: Any) -> Any:
        self.sql(
            "DROP TABLE IF EXISTS users",
            f"CREATE TABLE users (id INTEGER PRIMARY KEY, old {sql_type}, email BYTEA, email_index BYTEA)",
            f"INSERT INTO users (id, old) VALUES (1, {plain})",
        )
        return self.model(replaces="old", **options)


class MigrationsOnSqlite(Migrations):
    def test_digits_beyond_the_scale_are_not_moved(self) -> None:
        User = self.replacing("NUMERIC(10, 2)", "0.1 + 0.2", type=Decimal)
        self.assertRaisesRegex(ColumnError, r"row 1 .*round\(old, 2\)", self.move, User)
        self.sql("UPDATE users SET old = round(old, 2)")
        self.assertEqual((self.move(User), self.emails(User)), (1, [Decimal("0.30")]))

    def test_the_guides_batch_mode_keeps_ids_apart(self) -> None:
        User = self.user(person="id")
        self.store(User(email="ann"))
        with self.world.engine.begin() as connection:
            operations, kept = Operations(MigrationContext.configure(connection)), {"sqlite_autoincrement": True}
            with operations.batch_alter_table("users", recreate="always", table_kwargs=kept) as batch:
                batch.add_column(Column("more", Integer))
        self.sql("DELETE FROM users")
        self.store(User(email="bob"))
        self.assertEqual(self.found(User, "bob"), [2])


class MigrationsOnPostgres(Migrations, OnPostgres):
    def test_a_time_in_the_repeated_hour_moves(self) -> None:
        self.world.engine = create_engine(self.world.engine.url, connect_args={"options": "-c timezone=Europe/Berlin"})
        self.addCleanup(self.world.engine.dispose)
        for hour in (0, 1):
            time = datetime(2026, 10, 25, hour, 30, tzinfo=timezone.utc)
            User = self.replacing("timestamptz", f"'{time}'", type=datetime)
            self.assertEqual((self.move(User), self.emails(User, User.email == time)), (1, [time]))

    def test_padding_is_not_indexed(self) -> None:
        User = self.replacing("CHAR(4)", "'ab'")
        self.assertRaisesRegex(ColumnError, "row 1 .* spaces", self.move, User)
        self.sql("ALTER TABLE users ALTER old TYPE text", "INSERT INTO users (id, old) VALUES (2, 'ab ')")
        self.assertEqual((self.move(User), self.found(User, "ab"), self.found(User, "ab ")), (2, [1], [2]))
        User = self.replacing("CHAR(4)", "'ab'", search=None)
        self.assertEqual((self.move(User), self.emails(User)), (1, ["ab  "]))


class CopiesOnPostgres(Copies, OnPostgres):
    pass


class ListenersOnPostgres(Listeners, OnPostgres):
    pass


class OtherClassesOnPostgres(OtherClasses, OnPostgres):
    pass


class AutocommitOnPostgres(Autocommit, OnPostgres):
    def drivers(self) -> list[dict[str, Any]]:
        return [{"autocommit": True}]
