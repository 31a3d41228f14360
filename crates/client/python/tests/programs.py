"""Random programs for the differential test: a model, a session, and steps that each run in one transaction."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Any
from uuid import uuid4

from hypothesis import strategies as st
from sqlalchemy import (
    Index,
    Integer,
    String,
    UniqueConstraint,
    Uuid,
    delete,
    event,
    func,
    insert,
    lambda_stmt,
    orm,
    select,
    text,
    update,
)
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import foreign, mapped_column, relationship
from sqlalchemy.orm.exc import StaleDataError
from twins import CANARY, World

from conclave.sqlalchemy import encrypt_column

VALUES: dict[type, list[Any]] = {
    str: [f"{CANARY} a", f"{CANARY} A", ""],
    int: [0, -1, 2**31 - 1],
    Decimal: [Decimal("1.5"), Decimal("1.50"), Decimal(0)],
    datetime: [datetime(2030, 1, 2), datetime(2030, 1, 2, 3, 4, 5, 6), datetime(1900, 1, 1)],
}
SCHEMAS = (None, "east")
LOADERS = ("lazyload", "joinedload", "selectinload", "subqueryload")
RETIREMENTS = ("suspend_key", "disable_key", "deactivate_key", "mark_key_compromised", "destroy_key")


@dataclass(frozen=True)
class Shape:
    """The model and the session."""

    primary_key: str
    kind: type
    unique: str
    keys: str
    deferred: bool
    ignores_updates: bool
    keyed_notes: bool
    expire_on_commit: bool


@dataclass(frozen=True)
class Step:
    action: str
    schema: str | None
    values: tuple[int | None, int | None]
    """Places in `VALUES`, or NULL."""
    row: int
    style: int
    """Chooses among the forms of the action."""


def _mostly(usual: Any, rare: Any) -> Any:
    return st.sampled_from([usual, rare, usual])


def _steps(*actions: str) -> Any:
    value = st.sampled_from([0, 1, 2, None])
    return st.builds(
        Step,
        st.sampled_from(actions),
        st.sampled_from(SCHEMAS),
        st.tuples(value, value),
        st.integers(0, 3),
        st.integers(0, 59),
    )


SHAPES = st.builds(
    Shape,
    primary_key=st.sampled_from(["generated", "given", "random"]),
    kind=st.sampled_from(list(VALUES)),
    unique=st.sampled_from(["flag", "no", "constraint", "partial", "flag", "no", "partial"]),
    keys=st.sampled_from(["one", "person", "tenant"]),
    deferred=_mostly(False, True),
    ignores_updates=_mostly(False, True),
    keyed_notes=st.booleans(),
    expire_on_commit=st.booleans(),
)
_ACTIONS = 2 * ("add", "rotate", "add", "search", "load") + (
    "hide",
    "fragment",
    "change",
    "remove",
    "retire",
    "move",
    "forget",
    "merge",
    "scrub",
    "bypass",
)
STEPS = st.builds(
    list.__add__, st.lists(_steps("add"), min_size=2, max_size=3), st.lists(_steps(*_ACTIONS), min_size=8, max_size=14)
)


class Program:
    """The actions are its methods. Rows are named by their `tag`, because refused steps use up generated ids."""

    def __init__(self, world: World, shape: Shape) -> None:
        self.world, self.shape = world, shape
        self.version, self.has_retired = 1, False
        self.Note = world.model("Note", id=_key(), tag=mapped_column(Integer), body=world.secret())
        self.User = self._user(world.base, notes=self._notes())
        if shape.unique == "partial":
            value, shown = self.User.value_index if world.client else self.User.value, self.User.hidden == 0
            Index("shown", value, unique=True, sqlite_where=shown, postgresql_where=shown)
        self._sessions = {}
        for schema in SCHEMAS:
            engine = world.engine.execution_options(schema_translate_map={None: schema})
            world.base.metadata.create_all(engine)
            self._sessions[schema] = world.session(bind=engine, expire_on_commit=shape.expire_on_commit)
            if shape.ignores_updates:
                self._ignore_updates(schema)
        world.base.registry.configure()

    def may_refuse(self, step: Step) -> bool:
        """Without this, a library that refuses everything would pass."""
        shape = self.shape
        is_eager = step.action == "load" and shape.keyed_notes and step.style % len(LOADERS) > 0
        needs_update = shape.ignores_updates and step.action in ("add", "move")
        uses_index = step.action in ("add", "change", "hide", "merge", "remove", "scrub", "search")
        needs_entries = self.has_retired and uses_index
        rebinds = step.action == "bypass" and step.style % 3 > 0
        return is_eager or needs_update or needs_entries or rebinds or step.action in ("forget", "fragment")

    def run(self, number: int, step: Step) -> object:
        session = self._sessions[step.schema]
        values = [None if at is None else VALUES[self.shape.kind][at] for at in step.values]
        try:
            result = getattr(self, step.action)(session, number, step, values)
            session.commit()
            return result
        except (IntegrityError, StaleDataError):
            return "the database refuses"
        finally:
            session.rollback()

    def contents(self) -> object:
        with self.world.session() as session:
            query = select(self.User.tag, self.User.value).order_by(self.User.tag)
            return [session.execute(query, execution_options=_in(schema)).all() for schema in SCHEMAS]

    def add(self, session: Any, number: int, step: Step, values: list[Any]) -> None:
        rows = [
            {"tag": 2 * number + at, "firm": "f", "login": f"p{step.row}", "value": it} for at, it in enumerate(values)
        ]
        rows = [{**row, "hidden": 0} for row in rows[: 1 + step.style % 2]]
        if self.shape.primary_key == "given":
            rows = [{**row, "id": step.row + 4 * at} for at, row in enumerate(rows)]
            rows = [row for row in rows if session.scalar(select(self.User.tag).filter_by(id=row["id"])) is None]
        if rows and step.style % 3 == 0:
            session.execute(insert(self.User), rows)
        else:
            session.add_all(self.User(**row) for row in rows)
        session.add(self.Note(tag=2 * number, body=f"{CANARY} {number}"))

    def change(self, session: Any, number: int, step: Step, values: list[Any]) -> None:
        users = session.scalars(select(self.User).order_by(self.User.tag)).all()
        if users and not self.shape.ignores_updates:
            user = users[step.row % len(users)]
            if step.style % 3:
                user.value = values[0]
            if step.style % 2:
                user.id = uuid4() if self.shape.primary_key == "random" else 1000 + number

    def hide(self, session: Any, number: int, step: Step, values: list[Any]) -> None:
        """Takes a row out of a partial index. Perhaps another row gets its value, and perhaps the first comes back."""
        users = session.scalars(select(self.User).order_by(self.User.tag)).all()
        if not users or self.shape.ignores_updates:
            return
        user = users[step.row % len(users)]
        user.hidden = 1
        session.flush()
        if step.style % 3 != 1:
            self.rotate(session, number, step, values)
            key = {"id": 2000 + number} if self.shape.primary_key == "given" else {}
            session.add(self.User(tag=2 * number, firm="f", login="p0", hidden=0, value=user.value, **key))
            session.flush()
        if step.style % 4 == 1:
            session.execute(update(self.User).filter_by(tag=user.tag).values(hidden=0))
        elif step.style % 4 != 3:
            user.hidden = 0

    def merge(self, session: Any, number: int, step: Step, values: list[Any]) -> object:
        """Brings back an object that has all its columns, and whose row has changed since they were loaded."""
        query = select(self.User).order_by(self.User.tag).options(orm.undefer("*"))
        users = session.scalars(query, execution_options={"populate_existing": True}).all()
        if not users or self.shape.ignores_updates:
            return None
        user = users[step.row % len(users)]
        old, copied = user.value, {it.key: getattr(user, it.key) for it in self.User.__mapper__.column_attrs}
        user.value = values[0]
        session.flush()
        session.expunge(user)
        session.merge(user if step.style % 2 else self.User(**copied | {"value": values[0]}))
        return self.search(session, number, step, [old, values[0]])

    def scrub(self, session: Any, number: int, step: Step, values: list[Any]) -> object:
        """A listener that was added after the model's first use clears each written value."""

        def clear(_mapper: object, _connection: object, user: Any) -> None:
            user.value = None

        name = "before_update" if step.style % 4 else "before_insert"
        event.listen(self.User, name, clear)
        try:
            if not self.shape.ignores_updates:
                (self.change if step.style % 4 else self.add)(session, number, step, values)
                session.flush()
        finally:
            event.remove(self.User, name, clear)
        return self.search(session, number, step, VALUES[self.shape.kind])

    def bypass(self, session: Any, number: int, step: Step, values: list[Any]) -> None:
        """Changes a row through a model of the table that lacks the encrypted column."""
        base: Any = type("Base", (orm.DeclarativeBase,), {})
        key = mapped_column(self.User.id.type, primary_key=True)
        columns = {name: mapped_column(Integer) for name in ("tag", "firm_size")}
        Other = self.world.model("Other", base, __tablename__="users", id=key, **columns)
        rows = session.scalars(select(Other).order_by(Other.tag)).all()
        if rows and not self.shape.ignores_updates:
            row = rows[step.row % len(rows)]
            row.firm_size = number
            if step.style % 3:
                row.id = uuid4() if self.shape.primary_key == "random" else 3000 + number
            session.flush()
            session.expunge_all()

    def fragment(self, session: Any, number: int, step: Step, values: list[Any]) -> object:
        """Names an encrypted column by text."""
        User, Note, other = self.User, self.Note, orm.aliased(self.Note, name="n")
        queries = [
            select(other.tag).where(text("n.body = :body")),
            select(User.tag).join(User.notes).where(text("body = :body")),
            select(Note.tag).where(text("body = :body and tag in (select tag from note)")),
            select(func.count()).select_from(User).group_by("value"),
        ]
        return sorted(session.scalars(queries[step.style % len(queries)], {"body": f"{CANARY} 0"}))

    def remove(self, session: Any, number: int, step: Step, values: list[Any]) -> object:
        found = (self.User.firm == "f", self.User.value == values[0])
        statement = (
            delete(self.User)
            if step.style % 2 or self.shape.ignores_updates
            else update(self.User).values(firm_size=number)
        )
        return session.execute(statement.where(*found)).rowcount

    def search(self, session: Any, number: int, step: Step, values: list[Any], model: Any = None) -> object:
        User = model or self.User
        present = [value for value in values if value is not None]
        conditions = [
            User.value == values[0],
            User.value != values[0],
            User.value.in_(present),
            User.value.not_in(present),
        ]
        query = select(User.tag).where(User.firm == "f").order_by(User.tag)
        run = partial(_in_lambda, query) if step.style % 2 else query.where
        return [session.scalars(run(condition)).all() for condition in conditions]

    def forget(self, session: Any, number: int, step: Step, values: list[Any]) -> object:
        """A release whose author has forgotten what the values are bound to."""
        base: Any = type("Base", (orm.DeclarativeBase,), {})
        return self.search(session, number, step, values, self._user(base, bound_to=("other", "value")))

    def load(self, _session: Any, number: int, step: Step, values: list[Any]) -> object:
        """Here the statement chooses the schema, and not the session."""
        User, loader = self.User, LOADERS[step.style % len(LOADERS)]
        columns = [orm.undefer(User.value), orm.load_only(User.tag, User.value)][step.row % 2]
        query = select(User).order_by(User.tag).options(columns, getattr(orm, loader)(User.notes))
        with self.world.session() as session:
            if loader != "lazyload":
                users = session.scalars(query, execution_options=_in(step.schema)).unique()
                return [(user.tag, user.value, self._bodies(user)) for user in users]
            users = session.scalars(query.execution_options(**_in(step.schema), yield_per=2))
            return [(user.tag, user.value, step.schema or self._bodies(user)) for user in users]

    def rotate(self, _session: Any, number: int, step: Step, values: list[Any]) -> None:
        if client := self.world.client:
            client.rotate_key(self.world.data_key)
            self.version = client.rotate_key(self.world.index_key).versions[-1].number

    def retire(self, _session: Any, number: int, step: Step, values: list[Any]) -> None:
        if (client := self.world.client) and self.version > 1:
            way = RETIREMENTS[step.style % len(RETIREMENTS)]
            getattr(client, way)(
                self.world.index_key, version=self.version - 1, **{"force": True} if "destroy" in way else {}
            )
            self.version, self.has_retired = 1, True
            if step.row % 2 and not self.shape.ignores_updates:
                self.move(_session, number, step, values)

    def move(self, _session: Any, number: int, step: Step, values: list[Any]) -> None:
        if self.world.client:
            for session in self._sessions.values():
                encrypt_column(session, self.User.value, page_rows=1 + step.row)
            self.has_retired = False

    def _user(self, base: Any, notes: Any = None, **options: Any) -> Any:
        shape = self.shape
        if shape.keys != "one":
            options |= {"person": "login", "key": "/{firm}" if shape.keys == "tenant" else ""}
        return self.world.model(
            "User",
            base,
            __tablename__="users",
            __table_args__=(UniqueConstraint("value"),) if shape.unique == "constraint" else (),
            id=mapped_column(Uuid, primary_key=True, default=uuid4) if shape.primary_key == "random" else _key(),
            tag=mapped_column(Integer),
            firm=mapped_column(String),
            firm_size=mapped_column(Integer),
            hidden=mapped_column(Integer),
            login=mapped_column(String),
            value=self.world.secret(shape.kind, unique=shape.unique == "flag", deferred=shape.deferred, **options),
            notes=notes,
        )

    def _notes(self) -> Any:
        collection = orm.attribute_keyed_dict("body") if self.shape.keyed_notes else list
        return relationship(
            self.Note,
            primaryjoin=lambda: self.User.tag == foreign(self.Note.tag),
            collection_class=collection,
            viewonly=True,
        )

    def _bodies(self, user: Any) -> list[object]:
        return [repr(it) for it in user.notes] if self.shape.keyed_notes else [note.body for note in user.notes]

    def _ignore_updates(self, schema: str | None) -> None:
        if self.world.engine.name == "sqlite":
            rule = f"CREATE TRIGGER {schema or 'main'}.keep BEFORE UPDATE ON users BEGIN SELECT RAISE(IGNORE); END"
        else:
            rule = f"CREATE RULE keep AS ON UPDATE TO {schema or 'public'}.users WHERE NEW.tag >= 0 DO INSTEAD NOTHING"
        with self.world.engine.begin() as connection:
            connection.execute(text(rule))


def _key() -> Any:
    return mapped_column(Integer, primary_key=True)


def _in(schema: str | None) -> dict[str, Any]:
    return {"schema_translate_map": {None: schema}}


def _in_lambda(query: Any, condition: Any) -> Any:
    return lambda_stmt(lambda: query.where(condition))
