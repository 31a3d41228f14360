"""`encrypt_column`."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

from columns import SECRET, ColumnCase, Customer, Line, OnPostgres
from sqlalchemy import create_engine, event, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from conclave import Client, errors, person_key
from conclave.sqlalchemy import ERASED, ColumnError, Progress, _open_writes, encrypt_column, encrypted

ROWS = 25


class Base(DeclarativeBase):
    pass


class Note(Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    body: Mapped[str | None] = encrypted("columns/fixed", name="sealed", replaces="body", search="columns/index")


class Contact(Base):
    __tablename__ = "contacts"
    id: Mapped[int] = mapped_column(primary_key=True)
    tenant: Mapped[str]
    email: Mapped[str | None] = encrypted(
        "columns/{tenant}", person="id", name="sealed", replaces="email", search="columns/{tenant}/index", unique=True
    )
    price: Mapped[int | None] = encrypted("columns/{tenant}/prices", type=int, name="sealed_price", replaces="price")


class FromPlain(ColumnCase):
    base = Base

    def setUp(self) -> None:
        super().setUp()
        self.expected: dict[int, str | None] = {n: f"{SECRET} {n}" for n in range(1, ROWS + 1)}
        rows = ", ".join(f"({n}, '{body}')" for n, body in self.expected.items())
        self.sql(f"INSERT INTO notes (id, body) VALUES (0, NULL), {rows}")
        self.expected[0] = None

    def check(self, plain_rows: int) -> None:
        self.assertEqual(self.sql("SELECT count(body) FROM notes"), [(plain_rows,)])
        with self.sessions() as session:
            self.assertEqual({it.id: it.body for it in session.scalars(select(Note))}, self.expected)
            wanted = [self.expected[1], self.expected[ROWS]]
            for condition, found in [
                (Note.body.in_(wanted), {1, ROWS}),
                (Note.body.not_in(wanted), {n for n, it in self.expected.items() if it and it not in wanted}),
                (Note.body.is_(None), {n for n, it in self.expected.items() if it is None}),
            ]:
                self.assertEqual(set(session.scalars(select(Note.id).where(condition))), found)

    def test_the_application_sees_the_same_values_all_the_time(self) -> None:
        def after_page(progress: Progress) -> None:
            self.check(plain_rows=ROWS - progress.written)
            seen.append((progress.visited, progress.total))

        seen: list[tuple[int, int]] = []
        self.check(plain_rows=ROWS)
        encrypt_column(self.session, Note.body, progress=after_page, page_rows=10)
        self.assertEqual(seen, [(10, 26), (20, 26), (26, 26)])
        with self.calls("decrypt", "mac", "encrypt"):
            self.assertEqual(encrypt_column(self.session, Note.body), Progress(26, 26, 0, (ROWS,)))

    def test_no_statement_has_plaintext(self) -> None:
        sent: list[object] = []
        event.listen(self.engine, "before_cursor_execute", lambda *arguments: sent.append(arguments[2:4]))
        encrypt_column(self.session, Note.body)
        self.assertNotIn(SECRET, repr(sent))

    def test_writes_during_a_page_are_kept(self) -> None:
        def write_meanwhile(*arguments: Any, **options: Any) -> Any:
            patch.stop()
            with self.sessions.begin() as session:
                session.get_one(Note, 1).body = self.expected[1] = "from the new program"
                session.get_one(Note, 2).body = self.expected[2] = None
                session.delete(session.get_one(Note, 3))
            self.sql("UPDATE notes SET body = 'from the old program' WHERE id = 4")
            return self.client.encrypt_many(*arguments, **options)

        patch = mock.patch.object(self.client, "encrypt_many", write_meanwhile)
        patch.start()
        encrypt_column(self.session, Note.body)
        del self.expected[3]
        self.expected[4] = "from the old program"
        self.check(plain_rows=0)

    def contacts(self, *emails: str) -> None:
        rows = ", ".join(f"({n}, '{self.tenant}', '{email}', 5)" for n, email in enumerate(emails, 1))
        self.sql(f"INSERT INTO contacts (id, tenant, email, price) VALUES {rows}")

    def test_the_plain_value_of_an_erased_person_is_cleared(self) -> None:
        self.contacts("ann", "bob")
        self.erase(self.admin.create_key(person_key(f"columns/{self.tenant}", 1)).name)
        self.assertEqual(encrypt_column(self.session, Contact.email), Progress(2, 2, 2, (2,), cleared=1))
        self.assertEqual(self.sql("SELECT count(email), count(sealed_index) FROM contacts"), [(0, 1)])
        self.assertEqual({it.id: it.email for it in self.session.scalars(select(Contact))}, {1: None, 2: "bob"})

    def test_other_keys_that_are_out_of_service_clear_nothing(self) -> None:
        self.contacts("ann")
        self.admin.disable_key(self.admin.create_key(person_key(f"columns/{self.tenant}", 1)).name)
        self.assertRaises(errors.KeyDisabled, encrypt_column, self.session, Contact.email)
        for key, attribute in ("index", Contact.email), ("prices", Contact.price):
            self.erase(f"columns/{self.tenant}/{key}")
            self.assertRaises(errors.KeyErased, encrypt_column, self.session, attribute)
        self.assertEqual(self.sql("SELECT email, price FROM contacts"), [("ann", 5)])

    def test_a_duplicate_is_named_without_its_value(self) -> None:
        self.contacts(SECRET, "bob", SECRET)
        for page_rows in (3, 1):
            with self.assertRaisesRegex(ColumnError, "row 3 equals .* row 1, .* change or delete") as caught:
                encrypt_column(self.session, Contact.email, page_rows=page_rows)
            self.assertNotIn(SECRET, str(caught.exception))
            self.assertIsNone(caught.exception.__context__)
        self.sql("DELETE FROM contacts WHERE id = 1")
        self.assertEqual(encrypt_column(self.session, Contact.email).written, 1)

    def test_a_killed_run_goes_on(self) -> None:
        killed = subprocess.run([sys.executable, Path(__file__), self.url], check=False)
        self.assertEqual(killed.returncode, -signal.SIGKILL)
        self.check(plain_rows=ROWS - 9)
        self.assertEqual(encrypt_column(self.session, Note.body).written, ROWS - 9)
        self.check(plain_rows=0)


class Again(ColumnCase):
    def test_rows_move_to_the_primary_versions(self) -> None:
        self.store(*(self.customer(name) for name in ("ann", "bob", "eve")))
        self.assertEqual(encrypt_column(self.session, Customer.email).written, 0)
        old = [self.key_of("ann"), f"columns/{self.tenant}/index"]
        for key in old:
            self.admin.rotate_key(key)
        self.erase(self.key_of("eve"))
        self.assertEqual(encrypt_column(self.session, Customer.email).written, 3)
        for key in old:
            self.erase(key, version=1)
        emails = ["ann@example.com", "bob@example.com", "eve@example.com"]
        customers = select(Customer).filter_by(tenant=self.tenant).order_by(Customer.id)
        self.assertEqual([it.email for it in self.session.scalars(customers)], [*emails[:2], ERASED])
        self.assertEqual([it.id for it in self.session.scalars(customers.where(Customer.email.in_(emails)))], [1, 2])
        self.assertEqual(self.sql("SELECT id FROM customers WHERE email_index IS NULL"), [(3,)])

    def test_a_composite_key_is_resumed_and_the_rows_look_unchanged(self) -> None:
        tenants = sorted([self.tenant, self.new_tenant()])
        self.store(*(Line(tenant=tenant, number=n, price=n) for tenant in tenants for n in range(3)))
        for tenant in tenants:
            self.admin.rotate_key(f"columns/{tenant}/prices")
        rest = encrypt_column(self.session, Line.price, after=(tenants[0], 1), page_rows=3)
        self.assertEqual(rest, Progress(4, 4, 4, (tenants[1], 2)))
        self.assertEqual(encrypt_column(self.session, Line.price).written, 2)
        self.assertEqual(self.sql("SELECT DISTINCT revision, touched FROM lines"), [(1, 0)])

    def test_a_value_under_another_key_moves_only_on_request(self) -> None:
        self.store(self.customer("ann"), self.customer("bob"))
        self.sql("UPDATE customers SET login = 'auth0|bob'")
        with self.assertRaisesRegex(errors.CallError, "customers.email of row 1"):
            encrypt_column(self.session, Customer.email)
        self.assertEqual(encrypt_column(self.session, Customer.email, any_key=True).written, 1)
        self.assertEqual(self.session.get_one(Customer, 1).email, "ann@example.com")

    def write_before_a_rotation(self) -> Session:
        writer = self.enterContext(self.sessions())
        writer.add(self.customer("ann"))
        writer.flush()
        self.admin.rotate_key(self.key_of("ann"))
        return writer

    def test_a_write_that_stays_open_is_reported(self) -> None:
        writer = self.write_before_a_rotation()
        engine = create_engine(self.url, connect_args={"timeout": 0} if self.engine.name == "sqlite" else {})
        self.addCleanup(engine.dispose)
        with self.sessions(bind=engine) as session, mock.patch.object(_open_writes, "PAUSES_MAX", 0):
            with self.assertLogs("conclave", "WARNING"):
                done = encrypt_column(session, Customer.email)
            self.assertEqual((done.written, done.open_writes, done.recorded), (0, 1, False))
            writer.commit()
            done = encrypt_column(session, Customer.email)
            self.assertEqual((done.written, done.open_writes, done.recorded), (1, 0, True))

    def test_wrong_arguments_are_refused(self) -> None:
        self.assertRaisesRegex(ColumnError, "not declared", encrypt_column, self.session, Customer.login)
        self.assertRaisesRegex(ValueError, "page_rows", encrypt_column, self.session, Customer.email, page_rows=0)
        self.session.add(self.customer("ann"))
        self.assertRaisesRegex(ColumnError, "first commit", encrypt_column, self.session, Customer.email)


class FromPlainOnPostgres(FromPlain, OnPostgres):
    pass


class AgainOnPostgres(Again, OnPostgres):
    def test_a_run_waits_for_earlier_writes_and_not_for_later_ones(self) -> None:
        earlier, later = self.write_before_a_rotation(), self.enterContext(self.sessions())

        @event.listens_for(self.engine, "before_cursor_execute")
        def in_the_pause(_connection: object, _cursor: object, statement: str, *_: object) -> None:
            if "pg_sleep" in statement and earlier.in_transaction():
                earlier.commit()
                later.add(self.customer("bob"))
                later.flush()

        done = encrypt_column(self.session, Customer.email)
        self.assertEqual((done.written, done.open_writes, done.recorded), (1, 0, True))


def die_in_the_second_page(url: str) -> None:
    """The process is killed between the page's UPDATE and its COMMIT."""
    engine = create_engine(url)

    def arm(_: Progress) -> None:
        @event.listens_for(engine, "after_cursor_execute")
        def die(_connection: object, _cursor: object, statement: str, _values: object, _: object, many: bool) -> None:
            if many and statement.startswith("UPDATE"):
                os.kill(os.getpid(), signal.SIGKILL)

    encrypt_column(Session(engine, info={"conclave": Client()}), Note.body, progress=arm, page_rows=10)


if __name__ == "__main__":
    die_in_the_second_page(sys.argv[1])
