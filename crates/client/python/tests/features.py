"""One small program for each row in docs/reference/encrypted-columns-features.md. Its docstring is the row."""

import copy
import enum
import pickle
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy import ForeignKey, Integer, String, delete, func, insert, orm, select, text, update
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.associationproxy import association_proxy
from sqlalchemy.ext.horizontal_shard import ShardedSession, set_shard_id
from sqlalchemy.ext.hybrid import hybrid_property
from sqlalchemy.orm import mapped_column, relationship
from twins import CANARY, World

ANN, BOB, EVE = (f"{name}@{CANARY}" for name in ("ann", "bob", "eve"))

PROGRAMS: dict[str, Callable[[World], object]] = {}


def feature(program: Callable[[World], object]) -> None:
    assert program.__doc__ and program.__doc__ not in PROGRAMS
    PROGRAMS[program.__doc__] = program


def key() -> Any:
    return mapped_column(Integer, primary_key=True)


def user(w: World, *bases: type, **more: Any) -> Any:
    return w.model("User", *bases, **{"id": key(), "name": mapped_column(String), "email": w.secret(), **more})


def start(w: World, *objects: object) -> Any:
    """Stores the objects, and returns a session that has not seen them."""
    w.base.metadata.create_all(w.engine)
    session = w.session()
    session.add_all(objects)
    session.commit()
    session.close()
    return session


def users(w: World, **more: Any) -> tuple[Any, Any]:
    User = user(w, **more)
    return User, start(w, User(name="a", email=BOB), User(name="b", email=ANN), User(name="c"))


def owners(w: World, **options: Any) -> tuple[Any, Any, Any]:
    Note = w.model("Note", id=key(), user_id=mapped_column(ForeignKey("user.id")), body=w.secret())
    User = user(
        w, notes=relationship(Note, **{"order_by": Note.id, **options}), bodies=association_proxy("notes", "body")
    )
    return User, Note, start(w, User(id=1, email=ANN), Note(id=1, user_id=1, body=EVE), Note(id=2, user_id=1, body=BOB))


def everybody(session: Any, User: Any) -> list[tuple[int, str]]:
    session.expire_all()
    return [(it.id, it.email) for it in session.scalars(select(User).order_by(User.id))]


def is_refused(session: Any, *objects: object) -> bool:
    try:
        session.add_all(objects)
        session.commit()
    except IntegrityError:
        session.rollback()
        return True
    return False


# Mapping


@feature
def types(w: World) -> object:
    """`str`, `bytes`, `int`, `float`, `bool`, `Decimal`, `date`, `datetime`, `UUID` and enums"""
    Colour = enum.Enum("Colour", "RED BLUE")
    values = [ANN, b"\0", -5, 0.1, False, Decimal("19.50"), date(2030, 1, 2), datetime(2030, 1, 2, 3, 4, 5, 6)]
    values += [UUID(int=7), Colour.BLUE]
    Row = w.model("Row", id=key(), **{f"c{at}": w.secret(type(value)) for at, value in enumerate(values)})
    session = start(w, Row(**{f"c{at}": value for at, value in enumerate(values)}), Row())
    found = [session.scalars(select(Row).filter_by(**{f"c{at}": value})).one() for at, value in enumerate(values)]
    same = [getattr(row, f"c{at}") == values[at] for at, row in enumerate(found)]
    return same, session.scalar(select(Row.id).filter_by(c5=Decimal("19.5")))


@feature
def json(w: World) -> object:
    """JSON as `dict` or `list`, with `flag_modified` after a change in place"""
    Row = w.model("Row", id=key(), data=w.secret(dict), items=w.secret(list))
    session = start(w, Row(data={"to": [ANN, None, 1.5]}, items=[BOB]))
    row = session.get(Row, 1)
    row.data["more"] = True
    orm.attributes.flag_modified(row, "data")
    session.commit()
    return row.data, row.items


@feature
def dataclasses(w: World) -> object:
    """Dataclasses and mixins"""
    annotation, column = w.secret()
    Mixin = type("Mixin", (orm.MappedAsDataclass,), {"email": column, "__annotations__": {"email": annotation}})
    User = w.model("User", Mixin, w.base, id=(orm.Mapped[int], key()))
    return everybody(start(w, User(id=1, email=ANN)), User)


@feature
def imperative(w: World) -> object:
    """Imperative mapping, with `encrypted(…).column`"""
    column = w.secret(name="email")[1].column if w.client else sa.Column("email", String)
    table = sa.Table("user", w.base.metadata, sa.Column("id", Integer, primary_key=True), column)
    User: Any = type("User", (), {})
    w.base.registry.map_imperatively(User, table)
    return everybody(start(w, User(email=ANN)), User)


@feature
def inheritance(w: World) -> object:
    """Joined and single-table inheritance, `with_polymorphic`, `selectin_polymorphic`"""
    User = user(w, __mapper_args__={"polymorphic_on": "name", "polymorphic_identity": "user"})
    own_key = mapped_column(ForeignKey("user.id"), primary_key=True)
    Boss = w.model("Boss", User, id=own_key, pay=w.secret(), __mapper_args__={"polymorphic_identity": "boss"})
    Guest = w.model(
        "Guest", User, __tablename__=None, host=w.secret(), __mapper_args__={"polymorphic_identity": "guest"}
    )
    session, found = start(w, Boss(id=7, email=ANN, pay=EVE), Guest(id=8, host=BOB)), []
    for query in (
        select(orm.with_polymorphic(User, "*")),
        select(User).options(orm.selectin_polymorphic(User, [Boss])),
    ):
        boss, guest = sorted(session.scalars(query), key=lambda it: it.id)
        found.append((boss.email, boss.pay, guest.host))
        session.close()
    return found, session.execute(select(Boss.pay, Boss.email).filter_by(pay=EVE)).all()


@feature
def concrete(w: World) -> object:
    """Concrete inheritance"""
    User = user(w)
    Boss = w.model("Boss", User, id=key(), email=w.secret(), __mapper_args__={"concrete": True})
    session = start(w, User(email=ANN), Boss(email=BOB))
    return everybody(session, User), everybody(session, Boss)


@feature
def hybrids(w: World) -> object:
    """`validates`, `synonym`, hybrids and association proxies"""
    lower = orm.validates("email")(lambda _self, _key, value: value and value.lower())
    User, session = users(w, lower=lower, mail=orm.synonym("email"), same=hybrid_property(lambda self: self.email))
    session.add(User(mail=EVE.upper()))
    return [session.scalars(select(User).where(it == EVE)).one().mail for it in (User.mail, User.same)]


@feature
def versions(w: World) -> object:
    """Version counters and `onupdate` on other columns"""
    counter = mapped_column(Integer, nullable=False)
    edits = mapped_column(Integer, default=0, onupdate=text("edits + 1"))
    User, session = users(w, counter=counter, edits=edits, __mapper_args__={"version_id_col": counter})
    row = session.get(User, 1)
    row.email = EVE
    session.commit()
    return row.counter, row.edits, row.email


@feature
def unique(w: World) -> object:
    """`unique=True`, also across a rotation"""
    User, session = users(w, email=w.secret(unique=True))
    if w.client:
        w.client.rotate_key(w.index_key)
    return [is_refused(session, User(id=at, email=email)) for at, email in enumerate([ANN, EVE, EVE, None], 10)]


@feature
def unique_index(w: World) -> object:
    """A unique `Index` of the blind index and other columns, also a partial one"""
    User = user(w)
    live = User.id < 20
    email = User.email_index if w.client else User.email
    sa.Index("one", User.name, email, unique=True, sqlite_where=live, postgresql_where=live)
    session = start(w, User(id=1, name="a", email=ANN))
    if w.client:
        w.client.rotate_key(w.index_key)
    return [is_refused(session, User(id=at, name=name, email=ANN)) for at, name in [(2, "a"), (3, "b"), (20, "a")]]


@feature
def unique_constraint(w: World) -> object:
    """`UniqueConstraint`, a unique `Index` or a foreign key on the attribute"""
    return users(w, __table_args__=(sa.UniqueConstraint("name", "email"),))[0].__name__


@feature
def check_constraint(w: World) -> object:
    """`CheckConstraint` or `Computed` on the attribute, except tests for NULL and upper limits of `length`"""
    return users(w, __table_args__=(sa.CheckConstraint("length(email) > 3"),))[0].__name__


@feature
def composite(w: World) -> object:
    """`composite`"""
    Contact: Any = dataclass(type("Contact", (), {"__annotations__": {"name": str, "email": str}}))
    User, session = users(w, contact=orm.composite(Contact, "name", "email"))
    return session.get(User, 1).contact.email


@feature
def column_property(w: World) -> object:
    """`column_property` or `with_expression` over the attribute"""
    User = user(w)
    User.size = orm.column_property(func.length(User.email))
    return start(w, User(email=ANN)).get(User, 1).size


@feature
def reconstructor(w: World) -> object:
    """Using the attribute in a `reconstructor` or a `load` listener"""
    User, session = users(w, greet=orm.reconstructor(lambda self: setattr(self, "greeting", f"Dear {self.email}")))
    return session.get(User, 1).greeting


# Relationships


@feature
def loaders(w: World) -> object:
    """All loaders of relationships, `contains_eager`, `any` and `has`"""
    User, Note, session = owners(w)
    ways = (orm.lazyload, orm.joinedload, orm.selectinload, orm.subqueryload, orm.immediateload)
    queries = [select(User).where(User.notes.any(Note.body == EVE)).options(way(User.notes)) for way in ways]
    queries.append(select(User).join(User.notes).where(Note.body == BOB).options(orm.contains_eager(User.notes)))
    found = []
    for query in queries:
        found.append([(it.email, list(it.bodies)) for it in session.scalars(query).unique()])
        session.close()
    return found


@feature
def large_collections(w: World) -> object:
    """Dynamic and write-only relationships, and cascades"""
    User, Note, session = owners(w, lazy="dynamic", cascade="all, delete-orphan")
    ann = session.get(User, 1)
    ann.notes.append(Note(id=3, body=ANN))
    found = [it.id for it in ann.notes.filter(Note.body != BOB)]
    session.delete(ann)
    return found, session.scalars(select(Note)).all()


@feature
def keyed_lazily(w: World) -> object:
    """A collection that is keyed by the attribute, loaded lazily"""
    User, _, session = owners(w, collection_class=orm.attribute_keyed_dict("body"))
    return list(session.get(User, 1).notes)


@feature
def keyed_eagerly(w: World) -> object:
    """A collection that is keyed by the attribute, loaded eagerly"""
    User, _, session = owners(w, collection_class=orm.attribute_keyed_dict("body"), lazy="selectin")
    return list(session.get(User, 1).notes)


@feature
def ordered(w: World) -> object:
    """The attribute in a relationship's `order_by` or `primaryjoin`"""
    User, _, session = owners(w, order_by="Note.body", lazy="joined")
    return list(session.get(User, 1).bodies)


# Queries


@feature
def comparisons(w: World) -> object:
    """`==`, `!=`, `in_`, `not_in` and `IS NULL`"""
    User, session = users(w)
    email = User.email
    conditions = [
        email == ANN,
        email != ANN,
        email.in_([ANN, EVE]),
        email.not_in([BOB]),
        email.not_in([]),
        email.is_(None),
    ]
    return [session.scalars(select(User.id).where(it).order_by(User.id)).all() for it in conditions]


@feature
def other_comparisons(w: World) -> object:
    """`like`, `<`, SQL functions, and comparisons with columns or `bindparam`"""
    User, session = users(w)
    return session.scalars(select(User.id).where(func.lower(User.email) == ANN)).all()


@feature
def bare(w: World) -> object:
    """`select(Customer.id, Customer.email)`, also with labels, aliases and outer joins"""
    User, Note, session = owners(w)
    session.add(User(id=2))
    other = orm.aliased(Note)
    query = select(User.id, User.email.label("mail"), other.body).outerjoin(other).order_by(User.id, other.id)
    beside = [(it.id, email) for it, email in session.execute(select(User, User.email).order_by(User.id))]
    emails = session.scalars(select(User.email).filter_by(email=ANN)).all()
    return (
        [dict(row) for row in session.execute(query).mappings()],
        beside,
        emails,
        session.scalar(select(User.email).filter_by(id=1)),
    )


@feature
def sorting(w: World) -> object:
    """`order_by`, `group_by` or `distinct` on the attribute"""
    User, session = users(w)
    return session.scalars(select(User.email.label("mail")).order_by("mail")).all()


@feature
def bare_inside(w: World) -> object:
    """The bare attribute in a subquery, a union, a `Bundle` or `INSERT … SELECT`"""
    User, session = users(w)
    return session.scalars(select(User.email).union(select(User.name))).all()


@feature
def subqueries(w: World) -> object:
    """Objects from aliases, subqueries, CTEs, unions and `from_statement`"""
    User, session = users(w)
    found = select(User).where(User.email == ANN)
    queries: list[Any] = [
        select(orm.aliased(User, it)) for it in (found.subquery(), found.cte(), found.union(found).subquery())
    ]
    queries.append(select(User).from_statement(text('SELECT id, name, email FROM "user" WHERE id = 2')))
    return [session.scalars(it, execution_options={"populate_existing": True}).one().email for it in queries]


@feature
def column_loading(w: World) -> object:
    """`load_only`, `defer`, `undefer`, `yield_per` and `with_for_update`"""
    User, session = users(w)
    query, found = select(User).order_by(User.id), []
    options = (orm.load_only(User.email), orm.defer(User.email), orm.undefer("*"))
    for way in (*map(query.options, options), query.execution_options(yield_per=2), query.with_for_update()):
        found.append([it.email for it in session.scalars(way)])
        session.close()
    return found


@feature
def legacy_query(w: World) -> object:
    """`session.query`"""
    User, session = users(w)
    found = session.query(User).filter_by(email=ANN)
    return (
        found.count(),
        found.one().name,
        found.with_entities(User.email).all(),
        found.with_entities(User.email).scalar(),
    )


@feature
def lambdas(w: World) -> object:
    """`lambda_stmt`, with a search that is made outside the lambda"""
    User, session = users(w)

    def find(condition: Any) -> Any:
        return session.scalars(sa.lambda_stmt(lambda: select(User.id).where(condition))).all()

    return [find(it) for it in (User.email == ANN, User.email == BOB, User.email != ANN, User.email != BOB)]


@feature
def lambda_variable(w: World) -> object:
    """A search for a variable inside a lambda"""
    (User, session), wanted = users(w), ANN
    return session.scalars(sa.lambda_stmt(lambda: select(User.id).where(User.email == wanted))).all()


@feature
def criteria(w: World) -> object:
    """The attribute in `with_loader_criteria` or `relationship.and_`"""
    User, session = users(w)
    option = orm.with_loader_criteria(User, func.length(User.email) < 20)
    return [it.id for it in session.scalars(select(User).options(option))]


@feature
def fragments(w: World) -> object:
    """The column's name in a fragment of `text`, `column` or `literal_column`"""
    User, session = users(w)
    return session.scalars(select(User.id).where(text("email = :wanted")), {"wanted": ANN}).all()


# Writes


@feature
def bulk_insert(w: World) -> object:
    """`session.execute(insert(Customer), rows)`, also with `returning`, and `bulk_insert_mappings`"""
    User, session = users(w)
    session.execute(insert(User), [{"email": EVE}, {"email": None}, {"name": "x", "email": ANN}])
    session.execute(insert(User), {"email": BOB})
    made = session.scalars(insert(User).returning(User, sort_by_parameter_order=True), [{"email": EVE}, {"email": BOB}])
    returned = [(it.id, it.email) for it in made]
    session.bulk_insert_mappings(User, [{"id": 20, "email": EVE}, {"id": 21}])
    returned += session.execute(insert(User).returning(User.id, User.email), [{"id": 30, "email": EVE}]).all()
    return (
        returned,
        everybody(session, User),
        session.scalars(select(User.id).filter_by(email=EVE).order_by(User.id)).all(),
    )


@feature
def insert_values(w: World) -> object:
    """The attribute in `insert().values`, an upsert or `bulk_save_objects`"""
    User, session = users(w)
    dialect: Any = sqlite if w.engine.name == "sqlite" else postgresql
    session.execute(dialect.insert(User).on_conflict_do_nothing(), [{"id": 1, "email": EVE}])
    return everybody(session, User)


@feature
def bulk_update(w: World) -> object:
    """`update` and `delete` with a search, and `update` of other columns"""
    User, session = users(w)
    ann = session.get(User, 2)
    session.execute(update(User).where(User.email == ANN).values(name="new"))
    session.execute(delete(User).where(User.email != ANN))
    return ann.name, everybody(session, User)


@feature
def update_values(w: World) -> object:
    """`update` of the attribute, or of its primary key, tenant or person, also in a CTE"""
    User, session = users(w)
    statement: Any = update(User).where(User.id == 1).values(id=9).returning(User.id)
    return session.scalar(statement if w.engine.name == "sqlite" else select(statement.cte()))


# Sessions


@feature
def states(w: World) -> object:
    """`merge`, `refresh`, `expire`, savepoints, a new primary key, and `make_transient`"""
    User, session = users(w)
    session.merge(User(id=3, email=EVE))
    bob, ann = session.get(User, 1), session.get(User, 2)
    with session.begin_nested() as savepoint:
        bob.email = ANN
        session.flush()
        savepoint.rollback()
    bob.id = 10
    session.flush()
    session.refresh(ann)
    orm.make_transient(ann)
    ann.id = 11
    session.add(ann)
    return everybody(session, User)


@feature
def pickles(w: World) -> object:
    """A pickle or copy, back in a session"""
    User, session = users(w)
    User.__module__, globals()["User"] = __name__, User
    return w.session().merge(pickle.loads(pickle.dumps(session.get(User, 1))), load=False).email


@feature
def copy_as_new(w: World) -> object:
    """A pickle or copy, stored as a new row"""
    User, session = users(w)
    clone = copy.deepcopy(session.get(User, 1))
    orm.make_transient(clone)
    clone.id = 9
    session.add(clone)
    return everybody(session, User)


@feature
def schemas(w: World) -> object:
    """Schemas, and `schema_translate_map` on an engine, a statement or a call"""
    User = user(w, email=w.secret(person="name"))
    for schema, email in (("east", ANN), ("west", BOB)):
        engine = w.engine.execution_options(schema_translate_map={None: schema})
        w.base.metadata.create_all(engine)
        with w.session(bind=engine) as session, session.begin():
            session.add(User(id=1, name=schema, email=email))
    session, found = start(w, User(id=1, name="default", email=EVE)), []
    for query in (select(User).options(orm.load_only(User.email)), select(User).filter_by(email=ANN)):
        east: Any = {"schema_translate_map": {None: "east"}}
        for run in ({"statement": query.execution_options(**east)}, {"statement": query, "execution_options": east}):
            found.append(session.scalars(**run).one().email)
            session.close()
    return found, session.scalar(select(User.email).execution_options(**east))


@feature
def shards(w: World) -> object:
    """`ShardedSession`, and `bind_arguments`"""
    User = user(w, email=w.secret(person="name"))
    engines = {"east": w.engine, "west": w.database()}
    for engine in engines.values():
        w.base.metadata.create_all(engine)
    choosers = {"identity_chooser": lambda *_, **__: engines, "execute_chooser": lambda _: engines}
    session = w.session(ShardedSession, shards=engines, shard_chooser=lambda _, it, **__: it.name, **choosers)
    session.add_all([User(id=1, name="east", email=ANN), User(id=1, name="west", email=BOB)])
    session.commit()
    session.close()
    query = select(User).options(orm.load_only(User.email))
    return (
        session.scalars(query.options(set_shard_id("west"))).one().email,
        w.session().scalars(query, bind_arguments={"bind": engines["west"]}).one().email,
        session.scalars(select(User.name).filter_by(email=BOB)).all(),
        session.scalars(select(User.email)).all(),
    )


@feature
def listeners(w: World) -> object:
    """Listeners to flushes, and `do_orm_execute`"""
    User, session = users(w)
    seen: list[str] = []
    sa.event.listen(session, "before_flush", lambda *_: seen.extend(it.email for it in session.new))
    sa.event.listen(session, "after_flush", lambda *_: seen.extend(it.email for it in session.new))
    criteria = orm.with_loader_criteria(User, User.id > 1)
    sa.event.listen(session, "do_orm_execute", lambda it: setattr(it, "statement", it.statement.options(criteria)))
    session.add(User(email=BOB))
    return session.scalars(select(User.email).filter_by(email=BOB)).all(), seen


@feature
def autocommit(w: World) -> object:
    """Writing with AUTOCOMMIT"""
    User, _ = users(w)
    session = w.session(bind=w.engine.execution_options(isolation_level="AUTOCOMMIT"))
    session.add(User(email=EVE))
    return everybody(session, User)
