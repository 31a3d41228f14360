"""What the library checks beside statements: stored values, bindings, versions of the index key, and people's keys."""

import hashlib
from collections.abc import Iterable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import replace
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from unittest import mock
from uuid import UUID, uuid4

import sqlalchemy
from cluster import ClusterCase
from columns import postgres_url
from sqlalchemy import FetchedValue, ForeignKey, Integer, String, Uuid, create_engine, insert, select, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Session, mapped_column
from sqlalchemy.orm.exc import StaleDataError
from twins import World

from conclave import Client, Item, errors, person_key
from conclave.sqlalchemy import ERASED, Binding, ColumnError, _record, encrypt_column, encrypted


class OldNodeClient(Client):
    """A node of 0.3.0 ignores `all_versions`."""

    def mac_many(self, items: Iterable[Item]) -> Any:
        return super().mac_many([replace(item, all_versions=False) for item in items])


class Grade(Enum):
    A = "B"
    B = "C"


class UtcTime(sqlalchemy.TypeDecorator[datetime]):
    impl, cache_ok = sqlalchemy.DateTime, True

    def process_bind_param(self, value: Any, dialect: object) -> Any:
        return value.astimezone(timezone.utc).replace(tzinfo=None)

    def process_result_value(self, value: Any, dialect: object) -> Any:
        return value.replace(tzinfo=timezone.utc)


class OutcomeCase(ClusterCase):
    def setUp(self) -> None:
        super().setUp()
        self.world = World(self.enterContext(ExitStack()), self.admin, self.postgres())
        self.data, self.index = self.world.data_key, self.world.index_key
        self.creating: AbstractContextManager[object] = nullcontext()

    def postgres(self) -> str | None:
        return None

    def model(self, table: str = "users", columns: Any = None, key: str = "", **options: Any) -> Any:
        """Each model has its own registry, like a new release of an application. It makes a missing table."""
        base: Any = type("Base", (DeclarativeBase,), {})
        self.addCleanup(base.registry.dispose)
        schema, _, name = table.rpartition(".")
        body = {"__tablename__": name, "__table_args__": {"schema": schema or None}}
        body |= columns or {"id": mapped_column(Integer, primary_key=True)}
        email = encrypted(key or self.data, **{"search": self.index, **options})
        model = type("User", (base,), {**body, "email": email})
        with self.creating:
            base.metadata.create_all(self.world.engine)
        return model

    def store(self, *objects: object) -> None:
        with self.world.session() as session, session.begin():
            session.add_all(objects)

    def emails(self, model: Any, *conditions: Any) -> list[Any]:
        with self.world.session() as session:
            return [it.email for it in session.scalars(select(model).where(*conditions).order_by(model.id))]

    def move(self, model: Any, **options: Any) -> int:
        return encrypt_column(self.world.session(), model.email, **options).written

    def sql(self, *statements: str, **parameters: object) -> list[Any]:
        with self.world.engine.begin() as connection:
            for statement in statements:
                result = connection.execute(text(statement), parameters)
            return [tuple(row) for row in result] if result.returns_rows else []

    def record_nothing(self) -> None:
        """As in tables that 0.3.0 has created."""
        self.creating = mock.patch.object(_record, "write", return_value=False)

    def ignore_updates(self, table: str) -> None:
        if self.postgres():
            # The count of rows is right, but the row stays as it was.
            self.sql(
                "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END'",
                f"CREATE TRIGGER keep BEFORE UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION keep()",
            )
        else:
            self.sql(f"CREATE TRIGGER keep BEFORE UPDATE ON {table} BEGIN SELECT RAISE(IGNORE); END")


def uuid_key() -> dict[str, Any]:
    return {"id": mapped_column(Uuid, primary_key=True, default=uuid4)}


class Writes(OutcomeCase):
    def test_a_table_without_updates_takes_rows_whose_key_is_known(self) -> None:
        User = self.model(columns=uuid_key(), person="id", unique=True)
        self.ignore_updates("users")
        self.store(User(email="ann"))
        with self.world.session() as session, session.begin():
            session.execute(insert(User), [{"email": "bob"}, {"email": None}])
        self.assertEqual(sorted(self.emails(User, User.email.in_(["ann", "bob"]))), ["ann", "bob"])
        self.assertFalse([statement for statement in self.world.sent if statement.startswith("UPDATE")])

    def test_a_value_that_is_not_stored_is_rolled_back(self) -> None:
        User = self.model()
        self.ignore_updates("users")
        self.assertRaisesRegex(ColumnError, "has not stored", self.store, User(email="ann"))
        session = self.world.session()
        self.assertRaisesRegex(ColumnError, "has not stored", session.execute, insert(User), [{"email": "ann"}])
        self.assertRaisesRegex(Exception, "rolled back", session.commit)
        session.rollback()
        self.assertEqual(self.sql("SELECT * FROM users"), [])

    def replacing(self, sql_type: str, plain: str, kind: type) -> Any:
        binary = "BYTEA" if self.postgres() else "BLOB"
        self.sql(
            "DROP TABLE IF EXISTS users",
            f"CREATE TABLE users (id INTEGER PRIMARY KEY, old {sql_type}, email {binary})",
            f"INSERT INTO users (id, old) VALUES (1, {plain})",
        )
        return self.model(type=kind, replaces="old", search=None)

    def test_a_migration_keeps_each_value(self) -> None:
        time = "'2030-01-02 03:04:05'"
        for sql_type, plain, expected in [
            ("NUMERIC(10, 2)", "1999.99", Decimal("1999.99")),
            ("NUMERIC(10, 0)", "1999", 1999),
            ("TIMESTAMP", time, datetime(2030, 1, 2, 3, 4, 5)),
            ("BOOLEAN", "false", False),
            ("UUID", f"'{UUID(int=2**127 + 10)}'", UUID(int=2**127 + 10)),
            ("JSON", "'{\"a\": [1]}'", {"a": [1]}),
        ]:
            with self.subTest(sql_type):
                User = self.replacing(sql_type, plain, type(expected))
                self.assertEqual((self.emails(User), self.move(User), self.emails(User)), ([expected], 1, [expected]))
        for sql_type, plain, kind in [
            ("NUMERIC(10, 2)", "1999.99", int),
            ("TIMESTAMP", time, date),
            ("TEXT", "'07'", int),
        ]:
            with self.subTest(sql_type, kind=kind):
                User = self.replacing(sql_type, plain, kind)
                self.assertRaisesRegex(ColumnError, "row 1 is a .* would change", self.move, User)
                self.assertEqual(self.sql("SELECT count(old), count(email) FROM users"), [(1, 0)])

    def test_a_migration_keeps_each_digit(self) -> None:
        User = self.replacing("JSON", "'[1.10, 1e2, 123456789012345678901]'", list)
        self.assertEqual(self.move(User), 1)
        finer = [("JSON", "'[12345678901234567.89]'", list), ("TEXT", "'2030-01-02 03:04:05.123456789'", datetime)]
        for sql_type, plain, kind in finer:
            User = self.replacing(sql_type, plain, kind)
            self.assertRaisesRegex(ColumnError, "stays in the plain column", self.move, User)
            self.assertEqual(self.sql("SELECT count(old), count(email) FROM users"), [(1, 0)])

    def test_a_migration_keeps_what_the_old_type_has_read(self) -> None:
        by_value = sqlalchemy.Enum(Grade, native_enum=False, values_callable=lambda kind: [it.value for it in kind])
        cases: list[tuple[Any, Any]] = [
            (UtcTime(), datetime(2030, 1, 2, 3, tzinfo=timezone.utc)),
            (Uuid(as_uuid=False), str(uuid4())),
            (by_value, Grade.A),
            (sqlalchemy.JSON(), {"a": 1}),
            (sqlalchemy.PickleType(), [1]),
        ]
        for old, value in cases:
            with self.subTest(type(old).__name__):
                self.sql("DROP TABLE IF EXISTS users")
                search = None if isinstance(value, dict | list) else self.index
                User = self.model(type=type(value), replaces=sqlalchemy.column("old", old), search=search)
                with self.world.engine.begin() as connection:
                    users = sqlalchemy.table("users", sqlalchemy.column("id"), sqlalchemy.column("old", old))
                    connection.execute(insert(users), {"id": 1, "old": value})
                found = [User.email == value] if search else []
                steps = self.emails(User, *found), self.move(User), self.emails(User, *found)
                self.assertEqual(steps, ([value], 1, [value]))
                self.assertEqual(self.sql("SELECT count(old) FROM users"), [(0,)])

    def test_a_text_that_can_mean_two_members_stays(self) -> None:
        self.assertRaisesRegex(ColumnError, "the old type", self.move, self.replacing("TEXT", "'B'", Grade))

    def test_a_move_to_another_primary_key_keeps_each_digit(self) -> None:
        User = self.replacing("JSON", "'[12345678901234567.89]'", list)
        with self.world.session() as session:
            session.get_one(User, 1).id = 2
            self.assertRaisesRegex(ColumnError, "stays in the plain column", session.flush)

    def test_a_bulk_insert_clears_the_default_of_a_plain_column(self) -> None:
        User = self.replacing("TEXT DEFAULT 'none'", "NULL", str)
        with self.world.session() as session, session.begin():
            session.execute(insert(User), [{"id": 2, "email": "ann"}])
        self.assertEqual(self.emails(User), [None, "ann"])

    def test_a_migration_notices_that_nothing_is_written(self) -> None:
        User = self.replacing("TEXT", "'ann'", str)
        self.ignore_updates("users")
        self.assertRaisesRegex(ColumnError, "has not stored", self.move, User)


class Bindings(OutcomeCase):
    def check_moves(self, declare: Any, previous: Binding) -> None:
        """`declare` makes the changed model. The table has ann and bob, with the ids 1 and 2."""
        Changed = declare()
        self.assertRaisesRegex(ColumnError, "does not match its table", self.emails, Changed, Changed.email == "ann")
        self.assertRaisesRegex(ColumnError, "does not match its table", self.store, Changed(id=3, email="eve"))
        Both = declare(previous=previous)
        self.store(Both(id=3, email="eve"))
        self.assertRaises(IntegrityError, self.store, Both(id=4, email="ann"))
        self.assertEqual(self.emails(Both, Both.email != "bob"), ["ann", "eve"])
        self.assertEqual((self.move(Both), self.move(Both)), (3, 0))
        self.assertEqual(self.emails(Changed, Changed.email != "bob"), ["ann", "eve"])

    def fill(self, table: str = "users", **more: Any) -> None:
        User = self.model(table, unique=True, **more)
        self.store(User(id=1, email="ann"), User(id=2, email="bob"))

    def test_a_table_is_renamed(self) -> None:
        self.fill()
        self.sql("ALTER TABLE users RENAME TO accounts")
        self.check_moves(lambda **more: self.model("accounts", unique=True, **more), Binding(table="users"))

    def test_a_column_is_renamed(self) -> None:
        self.fill(name="mail")
        self.sql("ALTER TABLE users RENAME mail TO email", "ALTER TABLE users RENAME mail_index TO email_index")
        self.check_moves(lambda **more: self.model(unique=True, **more), Binding(column="mail"))

    def test_the_primary_key_changes(self) -> None:
        def columns(key: str) -> dict[str, Any]:
            number = mapped_column(Integer, primary_key=key == "number", default=lambda: next(numbers))
            return {"id": mapped_column(Integer, primary_key=key == "id"), "number": number}

        numbers = iter(range(100, 200))
        self.fill(columns=columns("number"))
        self.check_moves(
            lambda **more: self.model(columns=columns("id"), unique=True, **more), Binding(row_id="number")
        )

    def test_the_keys_change(self) -> None:
        self.fill()
        other = self.admin.create_key(f"{self.index}2", "hmac-sha-256").name
        self.check_moves(lambda **more: self.model(search=other, unique=True, **more), Binding(search=self.index))

    def test_people_get_keys(self) -> None:
        self.fill()
        self.check_moves(lambda **more: self.model(person="id", unique=True, **more), Binding(person=""))

    def test_a_stopped_move_is_noticed(self) -> None:
        User = self.model()
        self.store(*(User(id=number, email="ann") for number in range(10)))
        self.sql("ALTER TABLE users RENAME TO accounts")
        self.move(self.model("accounts", previous=Binding(table="users")), after=(4,))
        Account = self.model("accounts")
        self.assertRaisesRegex(
            ColumnError, "recorded with table|row 0 does not open", self.emails, Account, Account.email == "bob"
        )

    def test_a_damaged_row_does_not_stop_the_others(self) -> None:
        self.fill()
        self.sql("UPDATE users SET email = email_index WHERE id = 1")
        User = self.model()
        self.store(User(id=3, email="eve"))
        self.assertEqual(self.emails(User, User.email == "eve"), ["eve"])

    def test_a_new_index_is_searched_only_when_it_is_complete(self) -> None:
        self.fill()
        self.sql("UPDATE users SET email_index = NULL")
        User = self.model()
        self.store(User(id=3, email="eve"))
        self.assertRaisesRegex(ColumnError, "no entry .* run encrypt_column", self.emails, User, User.email == "ann")
        self.move(User)
        self.assertEqual(self.emails(User, User.email != "bob"), ["ann", "eve"])

    def test_values_and_entries_belong_to_their_schema(self) -> None:
        East, West = self.model("east.users"), self.model("west.users")
        self.store(East(id=1, email="ann"), West(id=1, email="ann"))
        self.assertEqual(self.sql("SELECT 1 FROM east.users e, west.users w WHERE e.email_index = w.email_index"), [])
        self.sql("UPDATE west.users SET email = (SELECT email FROM east.users)")
        self.assertRaises(errors.InvalidArgument, self.emails, West)
        self.assertEqual(self.move(self.model("west.users", previous=Binding(schema="east"), search=None)), 1)
        self.assertEqual(self.emails(West), ["ann"])

    def test_a_row_of_0_3_0_in_a_schema_opens_and_is_found(self) -> None:
        def fields(*texts: str) -> bytes:
            return b"".join(len(it).to_bytes(8, "big") + it.encode() for it in texts)

        User = self.model("east.users", person="id", unique=True)
        key = f"{self.data}/{hashlib.sha256(b'1').hexdigest()[:32]}"
        aad = fields("conclave/1/column", "users", "email", "1")
        value = self.admin.encrypt(key, b"ann", context={"table": "users"}, aad=aad, create_key=True)
        entry = b"\0\0\0\1" + self.admin.mac(self.index, fields("conclave/1/column-index", "users", "email", "ann")).mac
        self.sql("INSERT INTO east.users (id, email, email_index) VALUES (1, :value, :entry)", value=value, entry=entry)
        self.assertRaises(IntegrityError, self.store, User(id=2, email="ann"))
        for written in (1, 0):
            self.assertEqual((self.emails(User, User.email == "ann"), self.move(User)), (["ann"], written))
        self.move(
            self.model("east.users", person="id", bound_to=(None, "users", "email"), previous=Binding(schema="east"))
        )
        ((value, again),) = self.sql("SELECT email, email_index FROM east.users")
        self.assertEqual((self.admin.decrypt(value, context={"table": "users"}, aad=aad), again), (b"ann", entry))


class BindingsWithoutRecord(Bindings):
    def setUp(self) -> None:
        super().setUp()
        self.record_nothing()


class Versions(OutcomeCase):
    def test_a_search_survives_each_retirement_without_a_refusal(self) -> None:
        User, admin = self.model(unique=True), self.admin
        self.store(User(email="ann"))
        ways: list[Any] = [admin.suspend_key, admin.disable_key, admin.deactivate_key, admin.mark_key_compromised]
        ways.append(lambda key, version: admin.destroy_key(key, version=version, force=True))
        for version, retire in enumerate(ways, 1):
            admin.rotate_key(self.index)
            self.move(User)
            retire(self.index, version=version)
            for client in (admin, self.enterContext(OldNodeClient())):
                self.world.client = client
                self.assertEqual(self.emails(User, User.email == "ann"), ["ann"])
                self.assertRaises(IntegrityError, self.store, User(email="ann"))
        records = [entry.record for entry in admin.list_audit() if entry.record.key == self.index]
        self.assertEqual({record.reason for record in records}, {""})

    def test_a_node_of_0_3_0_is_asked_for_the_versions_that_rows_have(self) -> None:
        User = self.model()
        self.world.client = self.enterContext(OldNodeClient())
        for _ in range(3):
            self.store(User(email="ann"))
            self.admin.rotate_key(self.index)
        self.assertEqual(self.emails(User, User.email == "ann"), ["ann"] * 3)

    def test_the_node_answers_for_all_usable_versions(self) -> None:
        for _ in range(3):
            self.admin.rotate_key(self.index)
        self.admin.suspend_key(self.index, version=2)
        items = [
            Item(b"a", self.index, all_versions=True),
            Item(b"b", self.index),
            Item(b"c", self.index, all_versions=True),
        ]
        codes: list[Any] = self.admin.mac_many(items)
        self.assertEqual(
            [[it.version for it in (code, *code.other_versions)] for code in codes], [[4, 3, 1], [4], [4, 3, 1]]
        )
        self.assertEqual(codes[2].other_versions[1].mac, self.admin.mac(self.index, b"c", version=1).mac)
        many: list[Any] = self.admin.mac_many(items[:1] * 400)
        self.assertEqual({tuple(it.version for it in code.other_versions) for code in many}, {(3,)})

    def test_a_unique_write_is_refused_while_rows_have_a_retired_version(self) -> None:
        User = self.model(unique=True)
        self.store(User(email="ann"))
        self.admin.rotate_key(self.index)
        self.admin.deactivate_key(self.index, version=1)
        self.assertRaisesRegex(errors.FailedPrecondition, "run encrypt_column", self.store, User(email="ann"))
        self.move(User)
        self.store(User(email="bob"))

    def test_a_new_value_is_compared_with_plain_rows(self) -> None:
        User = self.model(unique=True, name="sealed", replaces="email")
        self.sql("INSERT INTO users (id, email) VALUES (1, 'ann')")
        self.assertRaisesRegex(IntegrityError, "rows 1 and 2", self.store, User(id=2, email="ann"))
        self.store(User(id=2, email="bob"))


class People(OutcomeCase):
    def change(self, model: Any, **values: object) -> None:
        with self.world.session() as session, session.begin():
            row = session.get(model, 1)
            session.expire(row)
            for name, value in values.items():
                setattr(row, name, value)

    def user(self, **options: Any) -> Any:
        columns = {
            "id": mapped_column(Integer, primary_key=True),
            "firm": mapped_column(String),
            "login": mapped_column(String),
        }
        return self.model(columns=columns, key=self.data + "/{firm}", person="login", **options)

    def test_a_row_moves_to_another_person_or_tenant(self) -> None:
        User = self.user()
        self.store(*(User(firm="a", login=login, email=login) for login in ("ann", "ann", "bob")))
        for model, firm, login in [
            (User, "a", "new, while ann keeps a row"),
            (User, "a", "bob"),
            (User, "b", "bob"),
            (self.user(movable=True), "b", "new"),
        ]:
            ((old_firm, old_login),) = self.sql("SELECT firm, login FROM users WHERE id = 1")
            self.change(model, firm=firm, login=login)
            self.admin.disable_key(old := person_key(f"{self.data}/{old_firm}", old_login))
            self.assertEqual(self.emails(User, User.id == 1, User.firm == firm, User.email == "ann"), ["ann"])
            self.admin.enable_key(old)

    def test_a_person_keeps_their_key_until_it_is_erased(self) -> None:
        User = self.user()
        self.store(User(firm="a", login="old", email="ann"))
        for values in ({"login": "new"}, {"login": "new", "email": None}):
            self.assertRaisesRegex(ColumnError, "new key for the same person", self.change, User, **values)
        self.change(User, login="old")
        self.admin.erase(person_key(f"{self.data}/a", "old"))
        self.assertEqual(self.emails(User), [ERASED])
        self.change(User, login="new", email="again")
        self.assertEqual(self.emails(User), ["again"])

    def test_the_id_of_a_deleted_person_is_not_used_again(self) -> None:
        User = self.model(person="id")
        self.store(User(email="ann"))
        self.admin.erase(person_key(self.data, 1))
        self.sql("DELETE FROM users")
        self.store(User(email="bob"))
        self.assertEqual(self.sql("SELECT id FROM users"), [(2,)])

    def test_nor_is_the_id_of_a_row_that_stands_for_the_person(self) -> None:
        world = self.world
        owner = mapped_column(ForeignKey("owner.id"))
        world.model("Note", id=mapped_column(Integer, primary_key=True), owner=owner, body=world.secret(person="owner"))
        world.model("Owner", id=mapped_column(Integer, primary_key=True))
        world.base.metadata.create_all(world.engine)
        add = "INSERT INTO owner DEFAULT VALUES"
        self.assertEqual(self.sql(add, "DELETE FROM owner", add, "SELECT id FROM owner"), [(2,)])


class OnPostgres(OutcomeCase):
    def postgres(self) -> str | None:
        return postgres_url()


class WritesOnPostgres(Writes, OnPostgres):
    def test_an_object_has_the_version_that_a_trigger_gave_its_row(self) -> None:
        version = mapped_column(Integer, server_default="1", server_onupdate=FetchedValue())
        counted = {"version": version, "__mapper_args__": {"version_id_col": version, "version_id_generator": False}}
        User = self.model(columns={"id": mapped_column(Integer, primary_key=True), **counted}, unique=True)
        self.sql(
            "CREATE FUNCTION up() RETURNS trigger LANGUAGE plpgsql "
            "AS 'BEGIN NEW.version = OLD.version + 1; RETURN NEW; END'",
            "CREATE TRIGGER up BEFORE UPDATE ON users FOR EACH ROW EXECUTE FUNCTION up()",
        )
        session = self.world.session(expire_on_commit=False)
        rows = [User(email="ann"), session.scalars(insert(User).returning(User), [{"email": "bob"}]).one()]
        session.add_all(rows)
        for _ in range(2):
            session.commit()
            for row in rows:
                row.email += "!"
            session.add(User())
        session.commit()
        self.assertEqual(self.emails(User, User.email.is_not(None)), ["bob!!", "ann!!"])
        self.sql("UPDATE users SET id = id")
        rows[0].email = "eve"
        self.assertRaises(StaleDataError, session.commit)

    def test_a_role_that_may_only_insert_stores_values(self) -> None:
        User, role = self.model(columns=uuid_key(), unique=True), self.world.name
        self.sql(
            f"CREATE ROLE {role} LOGIN", f"GRANT USAGE ON SCHEMA public TO {role}", f"GRANT INSERT ON users TO {role}"
        )
        engine = create_engine(self.world.engine.url.set(username=role))
        self.addCleanup(engine.dispose)
        with Session(engine, info={"conclave": self.admin}) as session, session.begin():
            session.add(User(email="ann"))
        self.assertEqual(self.emails(User, User.email == "ann"), ["ann"])


class BindingsOnPostgres(Bindings, OnPostgres):
    pass


class VersionsOnPostgres(Versions, OnPostgres):
    def test_of_two_open_transactions_around_a_rotation_only_one_commits(self) -> None:
        User = self.model(unique=True)
        for email, order in (("ann", 1), ("bob", -1)):
            sessions = [self.world.session(), self.world.session()]
            for session in sessions:
                session.add(User(email=email))
                session.flush()
                self.admin.rotate_key(self.index)
            first, second = sessions[::order]
            first.commit()
            self.assertRaises(IntegrityError, second.commit)
            second.rollback()
        self.assertEqual(self.emails(User), ["ann", "bob"])
