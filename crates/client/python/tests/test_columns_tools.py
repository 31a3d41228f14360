"""Encrypted columns with SQLModel and Alembic, and the client's own package."""

import pickle
import subprocess
import sys
from typing import Annotated, Any

import sqlalchemy as sa
import sqlmodel
from alembic.autogenerate import compare_metadata, produce_migrations, render_python_code
from alembic.migration import MigrationContext
from alembic.operations import Operations
from cluster import Case
from columns import SECRET, Base, ColumnCase, OnPostgres
from harness import ROOT
from sqlalchemy.orm import DeclarativeBase, mapped_column, registry

from conclave.sqlalchemy import ColumnError, encrypted


class Patient(sqlmodel.SQLModel, table=True):
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    login: str
    email: str = sqlmodel.Field(sa_column=encrypted("columns/patients", person="login", search="columns/index").column)


class Tools(ColumnCase):
    def test_sqlmodel(self) -> None:
        Patient.metadata.create_all(self.engine)
        self.addCleanup(Patient.metadata.drop_all, self.engine)
        with sqlmodel.Session(self.engine, info={"conclave": self.client}) as session:
            session.add(Patient.model_validate({"login": "ann", "email": SECRET}))
            session.commit()
            ann = session.exec(sqlmodel.select(Patient).where(Patient.email == SECRET)).one()
            self.assertEqual(ann.model_dump(), {"id": 1, "login": "ann", "email": SECRET})
            self.assertNotIn(SECRET.encode(), pickle.dumps(ann))
            ann.email = "new"
            self.assertEqual(session.exec(sqlmodel.select(Patient.email)).all(), ["new"])
        self.assertNotIn(SECRET.encode(), self.sql("SELECT email FROM patient")[0][0])

    def test_a_declaration_that_no_mapper_takes_is_refused(self) -> None:
        def in_sqlmodel(annotation: Any, **value: Any) -> None:
            make: Any = type(sqlmodel.SQLModel)
            base = make("Own", (sqlmodel.SQLModel,), {}, registry=registry())
            body = {"__annotations__": {"id": int, "email": annotation}, "id": sqlmodel.Field(primary_key=True)}
            make("Wrong", (base,), body | value, table=True)

        def imperatively() -> None:
            own = registry()
            table = sa.Table(
                "t", own.metadata, sa.Column("id", sa.Integer, primary_key=True), sa.Column("email", sa.Text)
            )
            own.map_imperatively(type("Wrong", (), {"email": encrypted("a/b")}), table)

        column: Any = encrypted("a/b")
        attempts: list[Any] = [
            lambda: in_sqlmodel(str, email=encrypted("a/b")),
            lambda: in_sqlmodel(str, email=sqlmodel.Field(sa_column=column)),
            lambda: in_sqlmodel(Annotated[str, encrypted("a/b")]),
            imperatively,
        ]
        for number, attempt in enumerate(attempts):
            with self.subTest(number):
                self.assertRaisesRegex(ColumnError, "Wrong.email .* has not taken", attempt)
        table = sa.Table("t", sa.MetaData(), encrypted("a/b", name="email").column)
        with self.engine.connect() as connection:
            self.assertRaisesRegex(
                ColumnError, "no model has taken", connection.execute, table.insert(), {"email": "a"}
            )

    def test_alembic_writes_a_migration_that_runs(self) -> None:
        class Own(DeclarativeBase):
            pass

        class Memo(Own):
            __tablename__ = "memos"
            id = mapped_column(sa.Integer, primary_key=True)
            body = encrypted("columns/fixed", name="sealed", replaces="body", search="columns/index", unique=True)

        Base.metadata.drop_all(self.engine)
        self.addCleanup(Own.metadata.drop_all, self.engine)
        self.addCleanup(self.session.close)
        with self.engine.begin() as connection:
            context = MigrationContext.configure(connection)
            changes: Any = produce_migrations(context, Own.metadata).upgrade_ops
            exec(f"if True:\n    {render_python_code(changes)}", {"sa": sa, "op": Operations(context)})
            self.assertEqual(compare_metadata(context, Own.metadata), [])
        self.store(Memo(body="a"))
        self.assertEqual(self.session.scalars(sa.select(Memo.body).filter_by(body="a")).all(), ["a"])


class ToolsOnPostgres(Tools, OnPostgres):
    pass


class Package(Case):
    def test_the_wheel_is_built_from_the_source_archive(self) -> None:
        command = [sys.executable, "-m", "build", "--no-isolation", "--outdir", str(self.directory)]
        built = subprocess.run(command, cwd=ROOT / "crates/client/python", capture_output=True, text=True, check=False)
        self.assertEqual(built.returncode, 0, built.stdout + built.stderr)
        self.assertEqual(sorted(file.suffix for file in self.directory.iterdir()), [".gz", ".whl"])
