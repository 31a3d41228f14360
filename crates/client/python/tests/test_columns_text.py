"""Encrypted columns that a statement or a constraint names by text."""

from typing import Any

from sqlalchemy import CheckConstraint, Column, ForeignKey, Integer, String, func, literal_column, select, text, union
from sqlalchemy.dialects import postgresql
from sqlalchemy.orm import aliased, joinedload, mapped_column, relationship
from test_columns_outcomes import OutcomeCase

from conclave.sqlalchemy import ColumnError


class Text(OutcomeCase):
    def setUp(self) -> None:
        super().setUp()
        world = self.world
        self.Home = world.model("Home", id=_key(), owner=mapped_column(ForeignKey("person.id")), street=world.secret())
        self.Person = world.model("Person", id=_key(), email=world.secret(), homes=relationship(self.Home))
        self.Shop = world.model("Shop", id=_key(), email=mapped_column(String))
        world.base.metadata.create_all(world.engine)
        self.store(self.Person(id=1, email="ann", homes=[self.Home(), self.Home()]), self.Shop(id=1, email="shop"))
        self.session = world.session()

    def test_names_of_encrypted_columns_are_refused(self) -> None:
        Person, Shop, other = self.Person, self.Shop, aliased(self.Person, name="d")
        ids: Any = select(Person.id)
        name: Any = "email"
        for query in [
            select(other.id).where(text("d.email = 'a'")),
            select(other.id).where(literal_column("d.email") == "a"),
            select(other.id).order_by(text("d.id, d.email")),
            ids.where(text("email = 'a' and id in (select owner from home)")),
            ids.where(text("id in (select owner from home where street = 'a')")),
            ids.where(text("exists (select 1 from shop, home as h where h.street = 'a')")),
            ids.where(text("exists (select 1 from home where email = 'a')")),
            ids.where(Person.id.in_(text("select owner from home where street = 'a'"))),
            ids.where(text("email = 'a'"), Person.id.in_(select(Shop.id))),
            ids.join(Person.homes).where(text("street = 'a'")),
            select(func.count()).select_from(Person).group_by("email"),
            select(func.rank().over(order_by="email")).select_from(Person),
            ids.ext(postgresql.distinct_on(name)) if hasattr(ids, "ext") else ids.distinct(name),
            select(Person).from_statement(union(select(Person), select(Person)).order_by("email")),
            select(Person).from_statement(union(select(Person), select(Person)).order_by(text("email"))),
        ]:
            with self.subTest(str(query)):
                self.assertRaisesRegex(ColumnError, "cannot read", self.session.execute, query)

    def test_plain_columns_of_the_same_name_and_tests_for_null_work(self) -> None:
        Person, Shop = self.Person, self.Shop
        for query in [
            select(Person.id).where(text("id in (select id from shop where email = 'shop')")),
            select(Person.id).where(text("id in (select s.id from shop s where s.email = 'shop')")),
            select(Shop.id).where(text("email = 'shop'"), Shop.id.in_(select(Person.id))).order_by("email"),
            select(Person.id).where(text("email NOTNULL")),
            select(text("count(email)")).select_from(Person),
            select(Person.id.label("email")).order_by("email"),
        ]:
            with self.subTest(str(query)):
                self.assertEqual(self.session.scalars(query).all(), [1])

    def test_a_constraint_may_test_for_null_and_limit_the_size(self) -> None:
        def declare(rule: Any) -> None:
            columns = {"id": _key(), "phone": Column(String), "__table_args__": (CheckConstraint(rule),)}
            self.model("person", columns).registry.configure()

        allowed = ["num_nonnulls(email, phone) = 1", "coalesce(email, phone) IS NOT NULL", "length(email) < 5000"]
        for rule in [*allowed, "email NOTNULL OR phone ISNULL"]:
            declare(rule)
        for refused in ["coalesce(email, phone) <> ''", "length(email) > 3", "num_nulls(nullif(email, '')) = 0"]:
            self.assertRaisesRegex(ColumnError, "cannot work", declare, refused)

    def test_a_bare_attribute_stands_beside_a_joined_collection(self) -> None:
        query = select(self.Person, self.Person.email).options(joinedload(self.Person.homes))
        self.assertEqual([(len(it.homes), email) for it, email in self.session.execute(query).unique()], [(2, "ann")])
        self.assertRaisesRegex(Exception, r"unique\(\)", self.session.execute(query).all)


def _key() -> Any:
    return mapped_column(Integer, primary_key=True)
