"""Code that SQLAlchemy accepts, and that could store a value in clear, lose it, or bind it to something else."""

import copy
import pickle
from datetime import datetime
from typing import Annotated, Any
from unittest import mock

import sqlmodel
from sqlalchemy import (
    Boolean,
    Computed,
    ForeignKey,
    Index,
    Integer,
    String,
    Text,
    bindparam,
    event,
    insert,
    select,
    update,
)
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    make_transient,
    mapped_column,
    with_loader_criteria,
)
from test_columns_outcomes import OnPostgres, OutcomeCase

from conclave.sqlalchemy import ColumnError, encrypted

Secret = Annotated[str, encrypted("a/k")]
Required = Annotated[str, mapped_column(nullable=False)]


def key(kind: Any = Integer, **options: Any) -> dict[str, Any]:
    return {"id": mapped_column(kind, primary_key=True, **options)}


class Annotations(OutcomeCase):
    def declare(self, annotation: object, **values: object) -> Any:
        base: Any = type("Base", (DeclarativeBase,), {})
        self.addCleanup(base.registry.dispose)
        body = {"__module__": __name__, "__tablename__": "users", "__annotations__": {"email": annotation}}
        return type("User", (base,), body | key() | values)

    def test_a_declaration_that_the_mapper_ignores_is_refused(self) -> None:
        self.declare(Mapped[Annotated[str, encrypted("a/k")]])
        self.declare(Mapped[Required])
        for annotation in (Mapped[Secret], Mapped[Secret | None], "Mapped[Secret | None]"):
            self.assertRaisesRegex(ColumnError, "in clear", self.declare, annotation, email=mapped_column(String(9)))
        self.assertRaisesRegex(ColumnError, "in clear", self.declare, Mapped[Annotated[Required, encrypted("a/k")]])

    def test_so_is_an_optional_field_of_sqlmodel(self) -> None:
        field: Any = Annotated[str, sqlmodel.Field(sa_column=encrypted("a/k").column)]
        self.addCleanup(lambda: sqlmodel.SQLModel.metadata.remove(sqlmodel.SQLModel.metadata.tables["annotated"]))
        with self.assertRaisesRegex(ColumnError, "in clear"):

            class User(sqlmodel.SQLModel, table=True):
                __tablename__ = "annotated"
                id: int | None = sqlmodel.Field(default=None, primary_key=True)
                email: field | None = None

    def test_a_time_of_sqlmodel_needs_its_old_type(self) -> None:
        self.addCleanup(lambda: sqlmodel.SQLModel.metadata.remove(sqlmodel.SQLModel.metadata.tables["visit"]))
        with self.assertRaisesRegex(ColumnError, "give its type"):

            class Visit(sqlmodel.SQLModel, table=True):
                id: int = sqlmodel.Field(primary_key=True)
                at: datetime = sqlmodel.Field(sa_column=encrypted("a/k", type=datetime, replaces="old").column)

    def test_so_is_a_field_of_sqlmodel_that_a_subclass_repeats(self) -> None:
        class Mixin(sqlmodel.SQLModel):
            email: str = sqlmodel.Field(sa_column=encrypted("a/k").column)

        self.addCleanup(lambda: sqlmodel.SQLModel.metadata.remove(sqlmodel.SQLModel.metadata.tables["repeated"]))
        with self.assertRaisesRegex(ColumnError, "in clear"):

            class Repeated(Mixin, table=True):
                id: int | None = sqlmodel.Field(default=None, primary_key=True)
                email: str

    def test_no_added_attribute_replaces_one_of_the_model(self) -> None:
        own = {"email": encrypted("a/k", search="a/i"), "email_index": mapped_column("position", Integer)}
        self.assertRaisesRegex(ColumnError, "has already", self.declare, Mapped[str], **own)

    def test_a_copy_of_sqlmodel_dumps_its_values(self) -> None:
        class Cached(sqlmodel.SQLModel, table=True):
            id: int | None = sqlmodel.Field(default=None, primary_key=True)
            email: str = sqlmodel.Field(sa_column=encrypted(self.data).column)

        table = sqlmodel.SQLModel.metadata.tables["cached"]
        self.addCleanup(sqlmodel.SQLModel.metadata.remove, table)
        table.create(self.world.engine)
        self.store(Cached(id=1, email="ann"))
        Cached.__qualname__ = "Cached"
        with self.world.session() as session, mock.patch.dict(globals(), Cached=Cached):
            restored = pickle.loads(pickle.dumps(session.get_one(Cached, 1)))
        with self.world.session() as session:
            self.assertEqual(session.merge(restored, load=False).model_dump()["email"], "ann")


class Surprises(OutcomeCase):
    def test_no_copy_turns_a_value_into_null(self) -> None:
        User = self.model()
        self.store(User(id=1, email="ann"))
        with self.world.session() as session:
            ann = session.get_one(User, 1)
            self.assertEqual(copy.copy(ann).email, "ann")
            with self.world.session() as other:
                stored = other.get_one(User, 1)
                with self.assertRaisesRegex(ColumnError, "has left out"):
                    other.bulk_save_objects([self.clone(stored)])
            self.assertRaisesRegex(ColumnError, "has left out", getattr, self.clone(ann), "email")
            session.merge(self.clone(ann))
            self.assertRaisesRegex(ColumnError, "has left out", session.flush)

    def clone(self, row: Any) -> Any:
        new = copy.deepcopy(row)
        make_transient(new)
        new.id = 2
        return new

    def test_a_foreign_key_to_the_same_table_changes_no_person(self) -> None:
        holder = mapped_column(ForeignKey("users.id", ondelete="SET NULL"))
        User = self.model(columns=key() | {"holder": holder}, person="holder")
        self.assertRaisesRegex(ColumnError, "could change unseen", User)

    def test_no_bulk_statement_changes_a_computed_binding(self) -> None:
        computed = mapped_column(Text, Computed("lower(name)", persisted=True))
        User = self.model(columns=key() | {"name": mapped_column(Text), "who": computed}, person="who")
        upsert: Any = (postgresql if self.postgres() else sqlite).insert(User).values(id=1)
        with self.world.session() as session:
            statement = upsert.on_conflict_do_update(index_elements=["id"], set_={"name": "Bob"})
            self.assertRaisesRegex(ColumnError, "cannot change `who`", session.execute, statement)
            rows = [{"id": 1, "name": "Bob"}]
            self.assertRaisesRegex(ColumnError, "cannot change `who`", session.bulk_update_mappings, User, rows)

    def test_many_models_of_a_table_do_not_widen_the_check_of_another_class(self) -> None:
        """PostgreSQL selects at most 1664 columns."""
        for number in (1, 2):
            self.store(self.model()(id=number, email="ann"))
        Other = self.world.model("Other", __tablename__="users", **key())
        with self.world.session() as session:
            session.get_one(Other, 1).id = 3
            self.world.sent.clear()
            self.assertRaisesRegex(ColumnError, "cannot change `id`", session.flush)
        self.assertEqual(max(statement.count("users.id AS") for statement in self.world.sent), 1)

    def test_no_list_of_rows_changes_a_primary_key(self) -> None:
        User = self.model()
        statement = update(User).where(User.id == bindparam("old")).execution_options(dml_strategy="core_only")
        with self.world.session() as session:
            self.assertRaisesRegex(ColumnError, "cannot change `id`", session.execute, statement, [{"old": 1, "id": 9}])

    def test_no_row_of_values_copies_a_ciphertext(self) -> None:
        User = self.model(columns=key() | {"name": mapped_column(Text)})
        rows = [{"name": select(User.email).scalar_subquery()}, {"name": "bob"}]
        with self.world.session() as session:
            self.assertRaisesRegex(ColumnError, "cannot read", session.execute, insert(User).values(rows))

    def test_a_retry_gets_a_new_default(self) -> None:
        numbers = iter([1, 1, 2])
        User = self.model(columns=key(default=lambda: next(numbers)))
        self.store(User(email="ann"))
        bob = User(email="bob")
        self.assertRaises(IntegrityError, self.store, bob)
        self.store(bob)
        self.assertEqual(self.emails(User), ["ann", "bob"])

    def test_a_row_that_returning_cannot_show_is_not_stored(self) -> None:
        User = self.model(columns=key() | {"live": mapped_column(Boolean)})

        def hide(state: Any) -> None:
            if state.is_select:
                state.statement = state.statement.options(with_loader_criteria(User, User.live))

        with self.world.session() as session:
            event.listen(session, "do_orm_execute", hide)
            rows = [{"id": 1, "live": False, "email": "ann"}]
            self.assertRaisesRegex(ColumnError, "hides", session.execute, insert(User).returning(User.id), rows)
            self.assertRaisesRegex(Exception, "rolled back", session.commit)

    def assert_is_duplicate(self, kind: Any, shops: list[str | None], **options: Any) -> None:
        User = self.model(columns=key() | {"shop": mapped_column(kind)})
        Index("one_address", User.shop, User.email_index, unique=True, **options).create(self.world.engine)
        self.store(User(shop=shops[0], email="ann"))
        self.admin.rotate_key(self.index)
        self.store(User(shop="other", email="ann"))
        self.assertRaisesRegex(IntegrityError, "the same value", self.store, User(shop=shops[1], email="ann"))

    def test_a_collation_counts_in_a_unique_index_after_a_rotation(self) -> None:
        if self.postgres():
            self.sql("CREATE EXTENSION citext")
        self.assert_is_duplicate(postgresql.CITEXT if self.postgres() else Text(collation="NOCASE"), ["Acme", "acme"])


class SurprisesOnPostgres(Surprises, OnPostgres):
    def test_nulls_collide_after_a_rotation_if_the_index_says_so(self) -> None:
        if int(self.sql("SHOW server_version_num")[0][0]) < 150_000:
            self.skipTest("NULLS NOT DISTINCT needs PostgreSQL 15")
        self.assert_is_duplicate(Text, [None, None], postgresql_nulls_not_distinct=True)

    def test_a_primary_key_that_the_database_changes_is_refused(self) -> None:
        User = self.model(columns=key(String(3)))
        self.assertRaisesRegex(ColumnError, "cannot be read by", self.store, User(id="ann  ", email="ann"))
        self.sql(
            "CREATE FUNCTION low() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.id = lower(NEW.id); RETURN NEW; END'",
            "CREATE TRIGGER low BEFORE INSERT ON users FOR EACH ROW EXECUTE FUNCTION low()",
        )
        self.assertRaisesRegex(ColumnError, "cannot be read by", self.store, User(id="Ann", email="ann"))
