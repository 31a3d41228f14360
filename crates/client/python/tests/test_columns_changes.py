"""Encrypted columns while something changes: a migration runs, a key rotates or is erased, or two releases overlap."""

import re
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from unittest import mock

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from cluster import binding, token
from harness import ROOT
from sqlalchemy import Index, Integer, String, delete, event, text, update
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.hybrid import hybrid_property
from sqlalchemy.orm import mapped_column
from test_columns_outcomes import OnPostgres, OutcomeCase

from conclave import Client, errors, person_key
from conclave.sqlalchemy import ERASED, Binding, ColumnError, _binding, _writes, encrypt_column


class Level(Enum):
    LOW = "l"
    HIGH = "h"


class ChangeCase(OutcomeCase):
    def user(self, table: str = "users", firm: Any = String, more: Any = None, **options: Any) -> Any:
        columns = {
            "id": mapped_column(Integer, primary_key=True),
            "firm": mapped_column("org", firm, default="a"),
            "gone": mapped_column(Integer, default=0),
        }
        return self.model(table, columns | (more or {}), **options)

    def tenants(self, *names: str, **options: Any) -> Any:
        for name in names:
            self.admin.create_key(f"{self.data}/{name}")
        return self.user(key=self.data + "/{firm}", **options)

    def change(self, model: Any, number: int, **values: object) -> None:
        with self.world.session() as session, session.begin():
            row = session.get(model, number)
            for name, value in values.items():
                setattr(row, name, value)

    def execute(self, *arguments: Any) -> None:
        with self.world.session() as session, session.begin():
            session.execute(*arguments)

    def erase(self, *people: int) -> None:
        for person in people:
            self.admin.erase(person_key(self.data, person))


class Replacing(ChangeCase):
    def test_alembic_leaves_the_plain_column_alone(self) -> None:
        cases: list[Any] = [
            (sa.DateTime(timezone=True), datetime),
            (sa.Numeric(10, 2), int),
            (sa.DateTime(), date),
            (sa.REAL(), float),
            (sa.Float(), Decimal),
        ]
        for old, kind in cases:
            with self.subTest(kind):
                name = f"of_{kind.__name__.lower()}"
                key = sa.Column("id", Integer, primary_key=True)
                sa.Table(name, sa.MetaData(), key, sa.Column("old", old)).create(self.world.engine)
                metadata = self.model(name, type=kind, replaces="old", search=None).metadata
                with self.world.engine.connect() as connection:
                    changes = compare_metadata(MigrationContext.configure(connection), metadata)
                self.assertEqual([it[0] for it in changes if it[0] != "remove_table"], ["add_column"])

    def test_a_time_keeps_its_instant(self) -> None:
        User = self.user(type=datetime, replaces="old")
        if self.postgres():
            self.sql("ALTER TABLE users ALTER old TYPE timestamptz")
        self.sql("INSERT INTO users (id, old) VALUES (1, '2030-01-02 05:00:00+02:00')")
        self.assertEqual((self.move(User), self.emails(User)), (1, [datetime(2030, 1, 2, 3, tzinfo=timezone.utc)]))

    def test_encrypted_rows_move_to_new_versions(self) -> None:
        User = self.user(replaces="old", unique=True)
        self.store(User(email="ann"))
        for key in (self.data, self.index):
            self.admin.rotate_key(key)
        self.sql("UPDATE users SET email_index = NULL")
        self.assertEqual(self.move(self.user(replaces="old", unique=True)), 1)
        for key in (self.data, self.index):
            self.admin.deactivate_key(key, version=1)
        self.assertEqual(self.emails(User, User.email == "ann"), ["ann"])

    def test_text_cannot_search_the_plain_column(self) -> None:
        User = self.user(replaces="old")
        self.assertRaisesRegex(ColumnError, "cannot read", self.emails, User, text("old = 'ann'"))

    def test_an_enum_may_be_stored_by_its_values(self) -> None:
        self.record_nothing()
        self.user(replaces="old")
        self.sql("INSERT INTO users (id, old) VALUES (1, 'l'), (2, 'LOW'), (3, 'h')")
        User = self.user(replaces="old", type=Level)
        for written in (3, 0):
            self.assertEqual((self.emails(User, User.email == Level.LOW), self.move(User)), ([Level.LOW] * 2, written))

    def test_deleted_rows_are_returned(self) -> None:
        User = self.user(replaces="old")
        self.sql("INSERT INTO users (id, old) VALUES (1, 'ann')")
        self.store(User(id=2, email="bob"))
        gone = self.world.session().scalars(delete(User).returning(User))
        self.assertEqual(sorted(it.email for it in gone), ["ann", "bob"])


class Erasing(ChangeCase):
    def test_a_persons_key_counts_for_rows_that_have_not_moved_to_it(self) -> None:
        Old = self.user(nullable=False)
        self.store(Old(id=1, gone=7, email="ann"), Old(id=2, gone=8, email="bob"))
        User = self.user(person="gone", previous=Binding(person=""))
        self.move(User, after=(2,))
        self.store(User(id=3, gone=7, email="ann again"))
        self.admin.disable_key(person_key(self.data, 7))
        self.assertRaises(errors.KeyDisabled, self.emails, User, User.id == 1)
        self.erase(7)
        self.assertEqual(self.emails(User), [ERASED, "bob", ERASED])
        self.assertEqual((encrypt_column(self.world.session(), User.email).cleared, self.move(User)), (1, 0))
        self.assertEqual(self.emails(Old, Old.id == 1), [ERASED])
        New = self.user(person="gone")
        self.assertEqual((self.emails(New), self.emails(New, New.email != "eve")), ([ERASED, "bob", ERASED], ["bob"]))

    def test_a_person_without_a_new_key_is_erased(self) -> None:
        Old = self.user()
        self.store(*(Old(id=number, email=f"u{number}") for number in (1, 2, 3)))
        self.assertEqual(self.admin.erase(person_key(self.data, 1)).state, "no-key")
        self.assertEqual(self.admin.erase(person_key(self.data, 1), create=True).state, "scheduled")
        User = self.user(person="id", previous=Binding(person=""))
        self.assertEqual(self.admin.erase(person_key(self.data, 2)).state, "scheduled")
        self.assertEqual(self.admin.erase(person_key(f"{self.data}/other", 2)).state, "no-key")
        for written in (3, 0):
            self.assertEqual((self.emails(User), self.move(User)), ([ERASED, ERASED, "u3"], written))

    def test_a_reader_that_cannot_see_the_erasure_gets_no_value(self) -> None:
        self.store(self.user()(id=1, email="ann"))
        User, name = self.user(person="id", previous=Binding(person="")), self.world.name
        self.erase(1)
        login = token(name)
        self.admin.add_rules(binding(name))
        self.admin.add_rules(f"allow {name} decrypt on twins")
        self.world.client = self.enterContext(Client(token=lambda: login))
        self.assertRaisesRegex(errors.PermissionDenied, "takes `encrypt`", self.emails, User)
        self.admin.add_rules(f"allow {name} encrypt on twins when context.table = users")
        self.assertEqual(self.emails(User), [ERASED])

    def test_a_search_asks_again_only_for_erasures_that_can_be_cancelled(self) -> None:
        User = self.fill()
        self.erase(*range(3, 9))
        self.move(User)
        decrypt_many = self.admin.decrypt_many

        def after_the_wait(items: Any) -> Any:
            results = decrypt_many(items)
            for item, result in zip(items, results, strict=True):
                if isinstance(result, errors.KeyErased) and item.key != person_key(self.data, 3):
                    result.state = "DESTROYED"
            return results

        for asked in (6, 1):
            with mock.patch.object(self.admin, "decrypt_many", side_effect=after_the_wait) as decrypt:
                self.assertEqual(self.emails(User, User.email == "eve"), [])
            self.assertEqual(sum(len(call.args[0]) for call in decrypt.call_args_list), asked)

    def fill(self) -> Any:
        User = self.user(person="id", unique=True)
        self.store(*(User(id=number, email=f"u{number}") for number in range(12)))
        return User

    def test_erased_rows_do_not_hide_a_new_name(self) -> None:
        self.record_nothing()
        self.fill()
        self.erase(*range(5), *range(6, 12))
        self.sql("ALTER TABLE users RENAME TO accounts")
        Account = self.user("accounts", person="id", unique=True)
        self.assertRaisesRegex(ColumnError, "row 5 does not open", self.emails, Account, Account.email == "u5")

    def test_erased_rows_do_not_hide_a_missing_entry(self) -> None:
        self.fill()
        self.erase(*range(5, 10))
        self.sql("UPDATE users SET email_index = NULL WHERE id BETWEEN 4 AND 9")
        User = self.user(person="id")
        self.assertRaisesRegex(ColumnError, "no entry", self.emails, User, User.email == "u4")

    def test_a_stopped_key_is_not_asked_for_each_row(self) -> None:
        User = self.user()
        self.store(*(User(email="ann") for _ in range(40)))
        self.admin.disable_key(self.data)
        Again = self.user()
        with mock.patch.object(self.admin, "decrypt_many", wraps=self.admin.decrypt_many) as decrypt:
            self.assertEqual(self.emails(Again, Again.email == "bob"), [])
        self.assertEqual([len(call.args[0]) for call in decrypt.call_args_list], [_binding.SAMPLE_ROWS])

    def test_a_cancelled_erasure_needs_its_entry_again(self) -> None:
        User = self.fill()
        self.erase(5)
        self.move(User)
        self.assertEqual(self.emails(User, User.email == "u5"), [])
        for step in (self.admin.cancel_key_destruction, self.admin.enable_key):
            step(person_key(self.data, 5))
            self.assertRaisesRegex(ColumnError, "no entry", self.emails, User, User.email == "u5")
        self.assertRaisesRegex(ColumnError, "no entry", self.store, User(id=20, email="u5"))
        self.assertEqual((self.move(User), self.emails(User, User.email == "u5")), (1, ["u5"]))


class Unique(ChangeCase):
    def test_another_column_of_the_rule_makes_no_duplicate(self) -> None:
        User = self.user()
        here = text("gone = 0")
        rule = Index("one", User.firm, User.email_index, unique=True, sqlite_where=here, postgresql_where=here)
        rule.create(self.world.engine)
        self.store(User(id=1, email="ann", gone=1), User(id=2, email="ann", firm="b"), User(id=3, email="bob", gone=1))
        self.admin.rotate_key(self.index)
        self.store(User(id=4, email="ann"))

        def save(session: Any, number: int, values: Any) -> None:
            row = session.get(User, number)
            session.expunge(row)
            for name, value in values.items():
                setattr(row, name, value)
            session.bulk_save_objects([row])

        def upsert(session: Any, number: int, values: Any) -> None:
            statement = (postgresql.insert if self.postgres() else sqlite.insert)(User).values(id=number)
            changes = {User.__mapper__.columns[name]: value for name, value in values.items()}
            session.execute(statement.on_conflict_do_update(index_elements=["id"], set_=changes))

        ways: list[Any] = [
            lambda session, number, values: session.merge(User(id=number, **values)),
            lambda session, number, values: session.execute(update(User).filter_by(id=number).values(**values)),
            lambda session, number, values: session.execute(update(User), [{"id": number, **values}]),
            lambda session, number, values: session.bulk_update_mappings(User, [{"id": number, **values}]),
            save,
            upsert,
        ]
        for at, way in enumerate(ways):
            for number, values in (1, {"gone": 0}), (2, {"firm": "a"}):
                session = self.world.session()
                with self.subTest(at, **values), self.assertRaises(IntegrityError), session, session.begin():
                    way(session, number, values)
            with self.world.session() as session, session.begin():
                way(session, 3, {"gone": at % 2})
            self.assertEqual(self.sql("SELECT gone FROM users WHERE id = 3"), [(at % 2,)])
        self.assertEqual(self.sql("SELECT org, gone FROM users WHERE id < 3 ORDER BY id"), [("a", 1), ("b", 0)])

    def test_a_flush_hands_a_value_to_a_new_row(self) -> None:
        User = self.user(unique=True)
        self.store(User(id=1, email="ann"))
        with self.world.session() as session, session.begin():
            session.get(User, 1).email = "bob"
            session.add(User(id=2, email="ann"))
        self.assertEqual(self.emails(User, User.email.in_(["ann", "bob"])), ["bob", "ann"])

    def test_a_flush_frees_a_value_before_it_undoes_a_soft_delete(self) -> None:
        User, here = self.user(), text("gone = 0")
        Index("one", User.email_index, unique=True, sqlite_where=here, postgresql_where=here).create(self.world.engine)
        self.store(*(User(id=number, email="ann", gone=number - 1) for number in (1, 2, 3)))
        self.change(User, 2, gone=0, email="bob")
        with self.world.session() as session, session.begin():
            first, third = session.get(User, 1), session.get(User, 3)
            first.email, third.gone = "eve", 0
        self.assertEqual(self.emails(User, User.email.in_(["ann", "bob", "eve"])), ["eve", "bob", "ann"])
        self.assertRaises(IntegrityError, self.change, User, 2, email="ann")


class Releases(ChangeCase):
    def test_a_model_without_search_leaves_no_stale_entry(self) -> None:
        User, Old = self.user(), self.user(search=None)
        self.store(*(User(id=number, email=f"u{number}") for number in range(9)))
        self.assertEqual(self.emails(User, User.email == "u4"), ["u4"])
        self.change(Old, 4, email="eve")
        for email in ("u4", "eve"):
            self.assertRaisesRegex(ColumnError, "no entry", self.emails, User, User.email == email)
        self.assertEqual((self.move(User), self.emails(User, User.email == "eve")), (1, ["eve"]))
        self.store(Old(id=9, email="eve"))
        self.assertRaisesRegex(ColumnError, "no entry", self.emails, User, User.email == "eve")

    def test_the_guides_trigger_shows_the_updates_of_a_client_of_0_3_0(self) -> None:
        User, Old = self.user("customers"), self.user("customers", search=None)
        self.store(User(id=1, email="ann"), User(id=2, email="bob"))
        guide = (ROOT / "docs/guides/encrypted-columns.md").read_text()
        script = guide.split("-- PostgreSQL\n" if self.postgres() else "-- SQLite\n")[1]
        self.sql(*re.split(r"\n\n|\n```", script)[0].split(";\n"))
        self.change(User, 1, email="eve")
        with mock.patch.object(_writes, "_clear_unknown_entries"):
            self.change(Old, 2, email=None)
            self.assertEqual(self.emails(User, User.email.in_(["bob", "eve"])), ["eve"])
            self.change(Old, 1, email="ann")
        self.assertRaisesRegex(ColumnError, "no entry", self.emails, User, User.email == "ann")

    def test_a_damaged_row_does_not_hide_a_missing_entry(self) -> None:
        User = self.user()
        self.store(*(User(id=number, email=f"u{number}") for number in range(20)))
        self.sql("UPDATE users SET email = (SELECT email FROM users WHERE id = 0) WHERE id BETWEEN 5 AND 14")
        self.sql("UPDATE users SET email_index = NULL WHERE id BETWEEN 5 AND 14")
        self.assertEqual(self.emails(User, User.email == "u15"), ["u15"])
        self.sql("UPDATE users SET email_index = NULL WHERE id = 15")
        self.assertRaisesRegex(ColumnError, "no entry", self.emails, User, User.email == "u15")

    def test_another_column_with_the_name_of_an_index_keeps_its_values(self) -> None:
        User = self.user(search=None)
        self.sql("ALTER TABLE users ADD email_index BYTEA")
        self.store(User(id=1, email="ann"))
        self.sql("UPDATE users SET email_index = :own", own=b"x" * 36)
        self.change(User, 1, email="eve")
        self.assertEqual(self.sql("SELECT email_index FROM users"), [(b"x" * 36,)])

    def test_a_running_engine_notices_that_an_alias_has_moved(self) -> None:
        alias = f"{self.index}-alias"
        self.admin.create_alias(alias, self.index)
        User = self.user(search=alias, unique=True)
        self.store(User(email="ann"))
        self.admin.update_alias(alias, self.admin.create_key(f"{self.index}2", "hmac-sha-256").name)
        self.assertRaisesRegex(ColumnError, "another entry", self.emails, User, User.email == "ann")
        self.assertRaisesRegex(ColumnError, "another entry", self.store, User(email="ann"))
        self.assertEqual((self.move(User), self.emails(User, User.email == "ann")), (1, ["ann"]))


class Tenants(ChangeCase):
    def test_a_late_listener_moves_the_value(self) -> None:
        User = self.tenants("a", "b")
        self.store(User(id=1, email="ann"))
        event.listen(User, "before_update", lambda _mapper, _connection, row: setattr(row, "firm", "ab"[row.gone]))
        self.change(User, 1, gone=1)
        self.assertEqual(self.emails(User, User.firm == "b", User.email == "ann"), ["ann"])

    def test_no_bulk_statement_changes_the_tenant(self) -> None:
        shown: Any = hybrid_property(lambda row: row.firm)
        if has_bulk_dml := hasattr(shown, "bulk_dml"):
            shown.inplace.bulk_dml(lambda _, row, value: row.update(firm=value))
        User = self.tenants("a", more={"shown": shown})
        self.store(User(id=1, email="ann"))
        for table in (User.__table__.alias(), sa.table("users", sa.column("org"))):
            self.assertRaisesRegex(ColumnError, "cannot change", self.execute, update(table).values(org="b"))
        if has_bulk_dml:
            self.assertRaisesRegex(ColumnError, "cannot change", self.execute, update(User), [{"id": 1, "shown": "b"}])

    def test_a_search_takes_each_spelling_that_the_database_takes(self) -> None:
        if self.postgres():
            self.sql("CREATE EXTENSION citext")
        User = self.tenants("a", firm=postgresql.CITEXT if self.postgres() else String(collation="NOCASE"))
        self.store(User(firm="a", email="ann"))
        self.assertEqual(self.emails(User, User.firm == "A", User.email == "ann"), ["ann"])


class ReplacingOnPostgres(Replacing, OnPostgres):
    pass


class ErasingOnPostgres(Erasing, OnPostgres):
    pass


class UniqueOnPostgres(Unique, OnPostgres):
    def test_a_duplicate_that_comes_after_the_flush_stops_the_commit(self) -> None:
        User = self.user()
        Index("one", User.firm, User.email_index, unique=True).create(self.world.engine)
        self.store(User(id=1, email="ann", firm="b"))
        session = self.world.session()
        session.get(User, 1).firm = "a"
        session.flush()
        self.admin.rotate_key(self.index)
        self.store(User(id=2, email="ann"))
        for _ in range(2):
            self.assertRaises(IntegrityError, session.commit)


class ReleasesOnPostgres(Releases, OnPostgres):
    pass


class TenantsOnPostgres(Tenants, OnPostgres):
    pass
