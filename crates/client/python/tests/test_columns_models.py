"""Declarations of encrypted attributes, and the stored format."""

from typing import Any

from columns import ColumnCase
from harness import ROOT, run
from sqlalchemy import ForeignKey, event, select
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, mapped_column, relationship

from conclave import person_key
from conclave.sqlalchemy import ColumnError, encrypt_column, encrypted


class Base(DeclarativeBase):
    pass


class Noted:
    note: Mapped[str | None] = encrypted("columns/fixed", search="columns/index")


class Person(Noted, Base):
    __tablename__ = "people"
    id: Mapped[int] = mapped_column(primary_key=True)
    tenant: Mapped[str]
    kind: Mapped[str]
    __mapper_args__ = {"polymorphic_on": "kind", "polymorphic_identity": "person"}


class Employee(Person):
    __tablename__ = "employees"
    id: Mapped[int] = mapped_column(ForeignKey("people.id"), primary_key=True)
    salary: Mapped[int] = encrypted("columns/{tenant}/prices", type=int, search="columns/index")
    __mapper_args__ = {"polymorphic_identity": "employee"}


class Guest(Person):
    passport: Mapped[str | None] = encrypted("columns/fixed")
    __mapper_args__ = {"polymorphic_identity": "guest"}


class Letter(Noted, Base):
    __tablename__ = "letters"
    id: Mapped[int] = mapped_column(primary_key=True)
    person_id: Mapped[int | None] = mapped_column(ForeignKey("people.id"))
    person: Mapped[Person] = relationship()
    body: Mapped[str] = encrypted("columns/letters", person="person_id")


class Renamed(MappedAsDataclass, Base):
    __tablename__ = "renamed"
    tenant: Mapped[str] = mapped_column(primary_key=True)
    id: Mapped[int] = mapped_column(primary_key=True)
    login: Mapped[str]
    mail: Mapped[str] = encrypted(
        "vector/{tenant}", person="login", search="vector/index", bound_to=("customers", "email"), repr=False
    )


class Models(ColumnCase):
    base = Base

    def test_mixins_and_inheritance(self) -> None:
        self.store(Employee(id=1, tenant=self.tenant, note="a", salary=5), Guest(id=2, tenant="x", passport="b"))
        employee, guest = people = self.session.scalars(select(Person).order_by(Person.id)).all()
        assert isinstance(employee, Employee) and isinstance(guest, Guest), people
        self.assertEqual((employee.note, employee.salary, guest.passport), ("a", 5, "b"))
        employee.tenant, employee.note = self.new_tenant(), "c"
        self.session.commit()
        for attribute in (Employee.salary, Employee.note, Guest.passport):
            self.assertEqual(encrypt_column(self.session, attribute).written, 0)
        search = select(Employee).filter_by(tenant=employee.tenant, salary=5, note="c")
        self.assertIs(self.session.scalar(search), employee)

    def test_the_person_can_come_from_a_relationship(self) -> None:
        letter = Letter(person=Person(tenant="x"), body="dear", note="n")
        self.session.add(letter)
        self.session.commit()
        letter.person = Person(tenant="x")
        self.session.commit()
        self.erase(person_key("columns/letters", "1"))
        self.assertEqual((letter.person_id, letter.body, letter.note), (2, "dear", "n"))
        self.assertRaisesRegex(ColumnError, "`person_id`, .* is NoneType", self.store, Letter(body="to nobody"))

    def test_a_stored_value_has_the_documented_format(self) -> None:
        """The tests of the Rust client open the vector's ciphertext."""
        lines = (ROOT / "docs/internals/format/vectors/column-v1.txt").read_text("utf-8").splitlines()
        vector = dict(line.split(" = ") for line in lines if not line.startswith("#"))
        key = vector["key"].replace("shop/", "vector/")
        (self.directory / "material").write_bytes(bytes.fromhex(vector["index_material"]))
        command = "conclave key import vector/index --algorithm hmac-sha-256 --material material"
        run(command, folder=self.directory, variables=self.cluster())
        self.store(Renamed("acme", 17, vector["person"], vector["value"]))
        ((stored, entry),) = self.sql("SELECT mail, mail_index FROM renamed")
        self.assertEqual(entry.hex(), vector["index_entry"])
        opened = self.admin.decrypt(stored, key=key, context={"table": "customers"}, aad=bytes.fromhex(vector["aad"]))
        self.assertEqual(opened.decode(), vector["value"])

    def test_listeners_of_the_application_see_plaintext(self) -> None:
        class Own(DeclarativeBase):
            pass

        class Memo(Noted, Own):
            __tablename__ = "memos"
            id: Mapped[int] = mapped_column(primary_key=True)

        seen = []
        for name in ("before_insert", "after_insert"):
            event.listen(Memo, name, lambda _mapper, _connection, memo: seen.append(memo.note))
        Own.metadata.create_all(self.engine)
        self.store(Memo(note="a"))
        self.assertEqual(seen, ["a", "a"])

    def test_post_update_cannot_set_a_bound_attribute(self) -> None:
        def declare(side: str) -> None:
            class Own(DeclarativeBase):
                pass

            class Owner(Own):
                __tablename__ = "owners"
                id: Mapped[int] = mapped_column(primary_key=True)
                memos = relationship("Memo", post_update=side == "Owner.memos", back_populates="owner")

            class Memo(Own):
                __tablename__ = "memos"
                id: Mapped[int] = mapped_column(primary_key=True)
                owner_id: Mapped[int] = mapped_column(ForeignKey("owners.id"))
                owner = relationship(Owner, post_update=side == "Memo.owner", back_populates="memos")
                body: Mapped[str] = encrypted("a/b", person="owner_id")

            try:
                Own.registry.configure()
            finally:
                Own.registry.dispose()

        for side in ("Owner.memos", "Memo.owner"):
            self.assertRaisesRegex(ColumnError, f"`owner_id`, which {side} would change unseen", declare, side)

    def test_wrong_declarations_are_refused(self) -> None:
        def declare(key: str, owner: Any = None, **options: Any) -> None:
            class Own(DeclarativeBase):
                pass

            class Owner(Own):
                __tablename__ = "owners"
                id: Mapped[int] = mapped_column(primary_key=True)

            try:

                class Wrong(Own):
                    __tablename__ = "wrong"
                    id: Mapped[int] = mapped_column(owner, primary_key=True)
                    value: Mapped[str] = encrypted(key, **options)

                Own.registry.configure()
            finally:
                Own.registry.dispose()

        cases: list[tuple[str, dict[str, Any], str]] = [
            ("a/{tenant}", {}, "`tenant`, which is no plain column"),
            ("a/b", {"person": "value"}, "`value`, which is no plain column"),
            ("a/b", {"server_default": "x"}, "cannot have `server_default`"),
            ("a/b", {"type": set}, "holds str, bytes, int, "),
            ("a/b", {"type": dict, "search": "a/c"}, "JSON cannot be searched"),
            ("a/b", {"previous": ("a", "b")}, "is a Binding"),
            ("a/b", {"bound_to": "ab"}, "`bound_to` is"),
            ("a/b", {"unique": True}, "only a blind index"),
            ("a/b", {"replaces": "value"}, "another `name`"),
            ("a/b", {"owner": ForeignKey("owners.id", onupdate="CASCADE")}, "could change unseen"),
        ]
        for key, options, message in cases:
            with self.subTest(message), self.assertRaisesRegex(ColumnError, message):
                declare(key, **options)
