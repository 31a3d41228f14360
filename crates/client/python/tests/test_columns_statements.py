"""The blind index, and statements that go around the objects of the ORM."""

from typing import Any

from columns import SECRET, ColumnCase, Customer, Line, OnPostgres, Order
from sqlalchemy import Sequence, bindparam, delete, func, insert, lambda_stmt, literal, or_, select, text, update
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import aliased, subqueryload, with_loader_criteria
from sqlalchemy.schema import CreateSequence

from conclave import errors
from conclave.sqlalchemy import ColumnError, encrypt_column

ANN, BOB = "ann@example.com", "bob@example.com"


class Searches(ColumnCase):
    def setUp(self) -> None:
        super().setUp()
        self.index = f"columns/{self.tenant}/index"
        self.store(self.customer("ann", id=1, phone=ANN, orders=[Order(address="a")]), self.customer("bob", id=2))

    def find(self, *conditions: Any) -> list[int]:
        statement = select(Customer.id).where(Customer.tenant == self.tenant, *conditions).order_by(Customer.id)
        return list(self.session.scalars(statement))

    def test_equal_values_are_found(self) -> None:
        with self.calls("mac", "decrypt"):
            ann = self.session.scalars(select(Customer).filter_by(tenant=self.tenant, email=ANN)).one()
        self.assertEqual(ann.email, ANN)
        for number, (condition, expected) in enumerate(
            [
                (Customer.email == BOB, [2]),
                (Customer.email == ANN.upper(), []),
                (Customer.email != BOB, [1]),
                (Customer.email.in_({BOB: 2}.keys()), [2]),
                (~(Customer.email == BOB), [1]),
                (Customer.email.in_([ANN, BOB, "other"]), [1, 2]),
                (Customer.email.in_([]), []),
                (Customer.email.not_in([ANN]), [2]),
                (or_(Customer.email == BOB, Customer.phone == ANN), [1, 2]),
                (Customer.phone.is_(None), [2]),
                (Customer.phone != None, [1]),  # noqa: E711
                (Customer.photo.is_not(None), []),
                (Customer.orders.any(Order.address == "a"), [1]),
            ]
        ):
            with self.subTest(number):
                self.assertEqual(self.find(condition), expected)

    def test_searches_work_in_all_kinds_of_statement(self) -> None:
        other = aliased(Customer)
        for email, expected in ((ANN, 1), (BOB, 2)):
            found = select(Customer).filter_by(tenant=self.tenant, email=email)
            for number, statement in enumerate(
                [
                    select(other).where(other.tenant.in_([self.tenant]), other.email == email),
                    select(aliased(Customer, found.subquery())),
                    select(Customer).from_statement(found.union(found)),
                    select(Customer).where(Customer.tenant == bindparam("tenant"), Customer.email == email),
                ]
            ):
                with self.subTest(number):
                    self.assertEqual(self.session.scalars(statement, {"tenant": self.tenant}).one().id, expected)
            with self.sessions() as session:
                orders = session.scalars(found.options(subqueryload(Customer.orders))).one().orders
                self.assertEqual(len(orders), 2 - expected)
        self.assertEqual(self.session.query(Customer).filter_by(tenant=self.tenant, email=ANN).count(), 1)
        self.session.execute(delete(Customer).filter_by(tenant=self.tenant, email=BOB))
        self.assertEqual(self.find(), [1])

    def test_a_bulk_update_changes_only_the_objects_that_it_finds(self) -> None:
        self.store(Order(address="b"))
        orders = {it.address: it for it in self.session.scalars(select(Order))}
        self.session.execute(update(Order).where(Order.address == "a").values(number=7))
        self.assertEqual((orders["a"].number, orders["b"].number), (7, 0))
        self.session.execute(update(Order).where(Order.address.is_not(None)).values(number=8))
        self.assertEqual((orders["a"].number, orders["b"].number), (8, 8))

    def test_a_search_spans_rotations(self) -> None:
        by_email = Customer.email == ANN
        for number in (3, 4):
            self.admin.rotate_key(self.index)
            self.store(self.customer("ann", id=number))
        with self.calls("mac"):
            self.assertEqual(self.find(by_email), [1, 3, 4])
        self.admin.disable_key(self.index, version=1)
        self.assertRaises(errors.KeyDisabled, self.find, by_email)
        self.erase(self.index, version=1)
        self.assertRaisesRegex(errors.KeyErased, "still have version 1 .* run encrypt_column", self.find, by_email)
        self.session.rollback()
        encrypt_column(self.session, Customer.email)
        with self.calls("mac"):
            self.assertEqual(self.find(by_email), [1, 3, 4])
        self.erase(self.index)
        self.assertRaises(errors.KeyErased, self.find, by_email)

    def test_entries_differ_between_columns_and_tenants(self) -> None:
        ((email, phone),) = self.sql("SELECT email_index, phone_index FROM customers WHERE id = 1")
        self.assertNotEqual(email, phone)
        # These tenants share the index key.
        tenants = [self.tenant, self.new_tenant()]
        self.store(*(Line(tenant=tenant, number=number, price=5) for tenant in tenants for number in (1, 2)))
        self.assertEqual(self.sql("SELECT count(DISTINCT price_index) FROM lines"), [(2,)])
        both = select(func.count()).where(Line.tenant.in_(tenants), Line.price == 5)
        self.assertEqual(self.session.scalar(both), 4)

    def test_a_unique_index_refuses_a_second_value(self) -> None:
        self.assertRaises(IntegrityError, self.store, Order(address="a"))

    def test_a_search_needs_its_tenant(self) -> None:
        tenant, other = Customer.tenant == self.tenant, aliased(Customer)
        for condition in (Customer.id > 0, or_(tenant, Customer.id > 0), ~tenant, other.tenant == self.tenant):
            with self.assertRaisesRegex(ColumnError, "differs for each `tenant`"):
                self.session.execute(select(Customer).where(condition, Customer.email == ANN))

    def test_what_cannot_work_is_refused_without_plaintext(self) -> None:
        run, secret = self.session.execute, SECRET
        table: Any = Customer.__table__
        row = {"tenant": self.tenant, "login": "x", "email": SECRET}
        attempts: list[Any] = [
            lambda: Customer.email.like(SECRET),
            lambda: Customer.email < SECRET,
            lambda: Customer.email.desc(),
            lambda: Customer.email == Customer.login,
            lambda: Customer.email == bindparam("email"),
            lambda: Customer.email.in_(select(Customer.login)),
            lambda: Customer.photo == b"no index",
            lambda: run(select(Customer.email).distinct()),
            lambda: run(select(Customer).order_by(Customer.email)),
            lambda: run(select(Customer).order_by("email")),
            lambda: run(select(Customer.id, Customer.email).order_by(text("2 DESC"))),
            lambda: run(select(Customer.email.label("mail")).order_by(text("id, mail"))),
            lambda: run(select(Customer.email).order_by(Customer.email)),
            lambda: run(insert(Line).from_select(["tenant"], select(Customer))),
            lambda: run(select(Customer).join(Customer.orders.and_(func.length(Order.address) > 1))),
            lambda: run(select(func.count()).select_from(Customer).group_by(Customer.email)),
            lambda: run(select(Customer).where(func.lower(Customer.email) == SECRET)),
            lambda: run(select(Customer).where(Customer.login == Customer.email)),
            lambda: run(select(Order).options(with_loader_criteria(Order, Order.address == SECRET))),
            lambda: run(lambda_stmt(lambda: select(Order).where(Order.address == secret))),
            lambda: run(insert(Customer).prefix_with("OR IGNORE"), [row, row]),
            lambda: run(insert(Customer).values([row, row])),
            lambda: run(insert(table).values(row | {"email": literal(SECRET)})),
            lambda: run(insert(Customer).from_select(["email"], select(Customer.login))),
            lambda: run(update(Customer).values(email=func.lower(SECRET))),
            lambda: run(update(Customer).values(phone=None)),
            lambda: run(update(Customer), [{"id": 1, "email": SECRET}]),
            lambda: run(update(Customer).values(login="x")),
            lambda: run(update(Customer), [{"id": 1, "tenant": "x"}]),
            lambda: run(update(table).values(id=7)),
            lambda: self.session.bulk_insert_mappings(Customer, [row], return_defaults=True),
            lambda: self.session.bulk_save_objects([Customer(**row)]),
            lambda: self.session.connection().execute(insert(table), row),
            lambda: self.session.connection().execute(select(Order).where(Order.address == SECRET)),
        ]
        with self.no_secret_in_the_log():
            for number, attempt in enumerate(attempts):
                with self.subTest(number):
                    with self.assertRaises(ColumnError) as caught:
                        attempt()
                    self.assertNotIn(SECRET, str(caught.exception))
                self.session.rollback()
            self.assertEqual(self.find(), [1, 2])

    def test_upserts_and_bulk_methods_cannot_go_around_a_flush(self) -> None:
        def save(**values: object) -> None:
            ann = self.session.get_one(Customer, 1)
            self.session.expunge(ann)
            for name, value in values.items():
                setattr(ann, name, value)
            self.session.bulk_save_objects(iter([ann]))

        def update_mappings(**values: object) -> None:
            self.session.bulk_update_mappings(Customer, iter([{"id": 1, **values}]))

        def upsert(**values: object) -> None:
            statement = self.upsert(Customer).values(id=1, tenant="x", login="x")
            self.session.execute(statement.on_conflict_do_update(index_elements=["id"], set_=values))

        before = self.sql("SELECT * FROM customers ORDER BY id")
        for write in (save, update_mappings, upsert):
            for name, value in ("login", "x"), ("tenant", "x"), ("phone", None):
                with self.subTest(write.__name__, name=name), self.assertRaisesRegex(ColumnError, f"bulk .*{name}"):
                    write(**{name: value})
                self.session.commit()
        self.assertRaisesRegex(ColumnError, "cannot change `id`", upsert, id=7)
        self.assertEqual(self.sql("SELECT * FROM customers ORDER BY id"), before)

    def upsert(self, model: type) -> Any:
        return (sqlite.insert if self.engine.name == "sqlite" else postgresql.insert)(model)

    def test_upserts_and_bulk_methods_work_on_other_columns(self) -> None:
        order = self.session.scalars(select(Order)).one()
        self.session.expunge(order)
        order.number = 1
        self.session.bulk_save_objects(iter([order]))
        self.assertEqual(self.session.scalar(select(Order.number)), 1)
        self.session.bulk_update_mappings(Order, iter([{"id": order.id, "number": 2}]))
        statement = self.upsert(Order).values(id=order.id)
        self.session.execute(statement.on_conflict_do_update(index_elements=["id"], set_={"number": Order.number + 1}))
        self.assertEqual([(it.number, it.address) for it in self.session.scalars(select(Order))], [(3, "a")])

    def test_del_clears_a_value_and_its_entry(self) -> None:
        for expired in (False, True):
            ann = self.session.get_one(Customer, 1)
            ann.phone = ANN
            self.session.commit()
            if not expired:
                self.session.refresh(ann)
            del ann.phone
            self.session.commit()
            self.assertEqual(self.sql("SELECT phone, phone_index FROM customers WHERE id = 1"), [(None, None)])

    def test_bulk_statements_work_on_other_columns(self) -> None:
        order = self.session.scalars(insert(Order).returning(Order), [{"number": 1}]).one()
        self.session.execute(update(Order), [{"id": order.id, "number": 2}])
        changed = self.session.scalars(update(Order).values(number=Order.number + 1).returning(Order))
        self.assertEqual({(it.number, it.address) for it in changed}, {(1, "a"), (3, None)})


class SearchesOnPostgres(Searches, OnPostgres):
    def test_other_statements_are_left_alone(self) -> None:
        numbers = Sequence("numbers")
        self.session.execute(CreateSequence(numbers))
        changed = update(Order).values(number=2).returning(Order.number).cte()
        for statement, expected in [
            (numbers, 1),
            (text("SELECT 1"), 1),
            (select(changed), 2),
            (select(func.count().label("n")).select_from(Customer).join(Customer.orders).order_by("n"), 1),
            (lambda_stmt(lambda: update(Order).values(number=3).returning(Order.number)), 3),
        ]:
            self.assertEqual(self.session.scalar(statement), expected)
