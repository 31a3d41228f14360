"""Programs of two models share a table while its binding changes. Each finds all rows, or is refused."""

from enum import Enum
from typing import Any
from unittest import mock

from sqlalchemy import Integer, create_engine, event, insert
from sqlalchemy.exc import IntegrityError, OperationalError
from sqlalchemy.orm import Session, mapped_column
from test_columns_changes import ChangeCase, Level
from test_columns_outcomes import OnPostgres

from conclave import errors, person_key
from conclave.sqlalchemy import Binding, ColumnError, encrypt_column


class MoveCase(ChangeCase):
    def fill(self, *emails: object, **options: Any) -> Any:
        User = self.user(**options)
        self.store(*(User(id=number, email=email) for number, email in enumerate(emails or "abcdefgh", 100)))
        self.assertEqual(self.emails(User, User.email.in_([(emails or "a")[0]])), [(emails or "a")[0]])
        return User

    def other_index(self) -> dict[str, Any]:
        other = self.admin.create_key(f"{self.index}2", "hmac-sha-256").name
        return {"search": other, "previous": Binding(search=self.index)}

    def move_one_row(self, model: Any) -> None:
        stop = mock.Mock(side_effect=InterruptedError)
        self.assertRaises(InterruptedError, self.move, model, page_rows=1, progress=stop)


class Deploys(MoveCase):
    def test_the_old_program_finds_what_the_new_one_writes(self) -> None:
        Old = self.fill(unique=True)
        previous = Binding(search=self.index, person="")
        Both = self.user(unique=True, person="gone", search=self.other_index()["search"], previous=previous)
        self.store(Both(id=50, email="ann"), Both(email="bob"))
        self.execute(insert(Both), [{"id": 2, "email": "cy"}])
        self.change(Both, 103, email="dan")
        self.change(Both, 104, id=3)
        emails = ["ann", "cy", "e", "dan", "bob"]
        for model in (Old, Both):
            self.assertCountEqual(self.emails(model, model.email.in_(emails)), emails)
            self.assertRaises(IntegrityError, self.store, model(id=4, email="ann"))
        self.assertEqual(self.move(Both), 11)
        self.store(Both(id=5, email="eve"))
        self.assertEqual(self.move(Both), 0)
        self.assertRaises(ColumnError, self.emails, Old, Old.email == "eve")

    def test_an_erased_person_gets_no_value_under_the_earlier_key(self) -> None:
        self.fill()
        Both = self.user(person="id", previous=Binding(person=""))
        self.erase(1)
        self.assertRaises(errors.KeyErased, self.store, Both(id=1, email="ann"))

    def test_a_row_needs_its_earlier_id_until_the_move_begins(self) -> None:
        def columns(key: str) -> dict[str, Any]:
            return {name: mapped_column(Integer, primary_key=name == key) for name in ("id", "number")}

        self.sql("CREATE TABLE users (id INTEGER, number INTEGER, email BYTEA, email_index BYTEA)")
        Old = self.model(columns=columns("number"))
        Both = self.model(columns=columns("id"), previous=Binding(row_id="number"))
        self.store(Old(id=1, number=7, email="ann"))
        self.assertRaisesRegex(ColumnError, "`number`.*encrypt_column", self.store, Both(id=2, email="bob"))
        self.move(Both)
        self.store(Both(id=2, email="bob"))

    def test_a_second_rename_before_the_move_hides_no_row(self) -> None:
        self.fill()
        self.sql("ALTER TABLE users RENAME TO accounts")
        self.store(self.user("accounts", previous=Binding(table="users"))(id=1, email="ann"))
        self.sql("ALTER TABLE accounts RENAME TO members")
        Wrong, Both = (self.user("members", previous=Binding(table=it)) for it in ("accounts", "users"))
        self.assertRaises(ColumnError, self.emails, Wrong, Wrong.email == "ann")
        self.assertRaises(errors.ConclaveError, self.move, Wrong)
        self.assertEqual((self.emails(Both, Both.email == "ann"), self.move(Both)), (["ann"], 9))

    def test_a_second_rename_during_the_move_is_refused(self) -> None:
        self.fill()
        self.sql("ALTER TABLE users RENAME TO accounts")
        self.move_one_row(self.user("accounts", previous=Binding(table="users")))
        self.sql("ALTER TABLE accounts RENAME TO members")
        for table in ("users", "accounts"):
            Second = self.user("members", previous=Binding(table=table))
            self.assertRaisesRegex(ColumnError, "has not ended", self.emails, Second, Second.email == "a")
            self.assertRaisesRegex(ColumnError, "has not ended", self.store, Second(id=1, email="ann"))
            self.assertRaisesRegex(ColumnError, "has not ended", self.move, Second)
        First = self.user("members", bound_to=("accounts", "email"), previous=Binding(table="users"))
        self.assertEqual((self.move(First), self.move(Second)), (7, 8))

    def test_a_move_can_go_back(self) -> None:
        Old = self.fill()
        self.move_one_row(self.user(person="id", previous=Binding(person="")))
        self.assertEqual(self.move(self.user(previous=Binding(person="id"))), 1)
        self.assertEqual(self.emails(Old, Old.email == "a"), ["a"])

    def test_a_move_to_a_missing_key_leaves_the_old_program_alone(self) -> None:
        Old = self.fill()
        self.assertRaises(errors.NotFound, self.move, self.user(key="twins/no", previous=Binding(key=self.data)))
        self.store(Old(id=1, email="ann"))


class DeploysWithoutRecord(Deploys):
    def setUp(self) -> None:
        super().setUp()
        self.record_nothing()


class Moves(MoveCase):
    def test_a_move_without_previous_stops_the_old_program(self) -> None:
        Old, New = self.fill(), self.user(search=self.other_index()["search"])
        self.move_one_row(New)
        self.assertRaises(ColumnError, self.emails, Old, Old.email == "a")
        self.assertEqual((self.move(New), self.emails(New, New.email == "h")), (7, ["h"]))

    def test_a_run_that_a_move_overtakes_stops(self) -> None:
        Old, Both = self.fill(), self.user(**self.other_index())
        self.assertRaisesRegex(ColumnError, "has changed meanwhile", self.move, Old, progress=lambda _: self.move(Both))
        self.assertRaises(ColumnError, self.emails, Old, Old.email == "a")

    def test_another_type_is_refused_until_its_entries_are_made(self) -> None:
        Text, Number = self.fill("1", "2", "3", "04", "5", "6", "7"), self.user(type=int)
        self.assertRaisesRegex(ColumnError, "type='str'", self.emails, Number, Number.email == 4)
        self.assertRaisesRegex(ColumnError, "type='str'", self.store, Number(id=1, email=4))
        self.move_one_row(Number)
        self.assertRaises(ColumnError, self.emails, Number, Number.email == 4)
        self.assertEqual((self.move(Number), self.emails(Number, Number.email == 4)), (1, [4]))
        self.assertRaisesRegex(ColumnError, "type='int'", self.store, Text(id=1, email="05"))

    def test_a_type_that_misfits_one_value_changes_nothing(self) -> None:
        Text = self.fill("1", "2", "03", "four", "5", "6", "7")
        self.assertRaisesRegex(ColumnError, "row 103 is no int", self.move, self.user(type=int), page_rows=1)
        self.assertEqual(self.emails(Text, Text.email == "03"), ["03"])

    def test_an_enum_may_get_another_name(self) -> None:
        self.fill(Level.LOW, type=Level)
        Rank = Enum("Rank", "LOW HIGH")
        User = self.user(type=Rank)
        self.assertEqual(self.emails(User, User.email == Rank.LOW), [Rank.LOW])


class Erasures(MoveCase):
    def setUp(self) -> None:
        super().setUp()
        self.fill(person="id")
        self.erase(104)

    def renamed(self, **options: Any) -> Any:
        return self.user(person="id", bound_to=("accounts", "email"), **options)

    def outcome(self, model: Any) -> tuple[int, int, bool]:
        done = encrypt_column(self.world.session(), model.email, page_rows=3)
        return done.written, done.waiting, done.recorded

    def cancel(self) -> None:
        for step in (self.admin.cancel_key_destruction, self.admin.enable_key):
            step(person_key(self.data, 104))

    def test_a_move_stays_open_while_an_erasure_can_be_cancelled(self) -> None:
        Both, New = self.renamed(previous=Binding(table="users")), self.renamed()
        for model, written in (Both, 8), (Both, 0), (New, 0):
            with self.assertLogs("conclave", "WARNING") as logs:
                self.assertEqual(self.outcome(model), (written, 1, False))
            self.assertIn("keep `previous`", logs.output[0])
        self.cancel()
        self.assertEqual((self.outcome(Both), self.emails(New, New.email == "e")), ((1, 0, True), ["e"]))
        self.erase(105)
        self.assertEqual(self.outcome(Both), (1, 0, True))

    def test_a_model_without_previous_does_not_miss_the_restored_row(self) -> None:
        New = self.renamed()
        with self.assertLogs("conclave", "WARNING"):
            self.move(self.renamed(previous=Binding(table="users")))
            self.assertEqual(self.emails(New, New.email == "e"), [])
        self.cancel()
        self.assertRaisesRegex(ColumnError, "has not ended", self.emails, New, New.email == "e")

    def test_a_destroyed_key_holds_up_no_move(self) -> None:
        decrypt_many = self.admin.decrypt_many

        def after_the_wait(items: Any) -> Any:
            results = decrypt_many(items)
            for result in results:
                if isinstance(result, errors.KeyErased):
                    result.state = "DESTROYED"
            return results

        with mock.patch.object(self.admin, "decrypt_many", after_the_wait):
            self.assertEqual(self.outcome(self.renamed(previous=Binding(table="users"))), (8, 0, True))

    def test_a_new_index_key_does_not_wait_for_an_erasure(self) -> None:
        self.assertEqual(self.outcome(self.user(person="id", **self.other_index())), (8, 0, True))


class ErasuresOnPostgres(Erasures, OnPostgres):
    pass


class DeploysOnPostgres(Deploys, OnPostgres):
    pass


class MovesOnPostgres(Moves, OnPostgres):
    def test_a_write_that_the_move_overtakes_is_rolled_back(self) -> None:
        Old, Both = self.fill(), self.user(**self.other_index())
        event.listen(Old, "before_insert", lambda *_: self.move(Both))
        self.assertRaisesRegex(ColumnError, "has changed meanwhile", self.store, Old(id=1, email="ann"))
        self.assertEqual(self.emails(Both, Both.id == 1), [])

    def test_a_move_waits_for_open_writes(self) -> None:
        Old, Both = self.fill(), self.user(**self.other_index())
        engine = create_engine(self.world.engine.url, connect_args={"options": "-c lock_timeout=100"})
        self.addCleanup(engine.dispose)
        with self.world.session() as writer, writer.begin(), Session(engine, info={"conclave": self.admin}) as mover:
            writer.add(Old(id=1, email="ann"))
            writer.flush()
            self.assertRaisesRegex(OperationalError, "lock timeout", encrypt_column, mover, Both.email)
        self.assertEqual(self.move(Both), 9)
