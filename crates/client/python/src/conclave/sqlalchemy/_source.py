"""`Source`: the database and the schemas in which a query or a flush works. All further SQL for its rows goes there."""

from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from typing import Any
from weakref import WeakSet

from sqlalchemy import Connection, CursorResult, Executable, Table, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session

from conclave.sqlalchemy._field import ColumnError, Field

TRANSLATION = "schema_translate_map"
DEFAULT_SCHEMAS = {"postgresql": "public", "sqlite": "main"}
INSUFFICIENT_PRIVILEGE = "42501"
BINARY_COLUMN = {
    "postgresql": "SELECT 1 FROM pg_attribute "
    "WHERE attrelid = to_regclass(:table) AND attname = :name AND atttypid = to_regtype('bytea')",
    "sqlite": "SELECT 1 FROM pragma_table_info(:table, coalesce(:schema, 'main')) "
    "WHERE name = :name AND upper(type) IN ('BLOB', 'BYTEA')",
}

_begun: WeakSet[Any] = WeakSet()
"""SQLAlchemy's transactions in which we have sent BEGIN."""


@dataclass(frozen=True)
class Source:
    connection: Connection
    translation: tuple[tuple[str | None, str | None], ...]

    @staticmethod
    def of(connection: Connection) -> "Source":
        return Source(connection, tuple((connection.get_execution_options().get(TRANSLATION) or {}).items()))

    @staticmethod
    def of_statement(
        session: Session, statement: Any, bind_arguments: Mapping[str, Any], options: Mapping[str, Any]
    ) -> "Source":
        """`options` are those of the call to `execute`. They count most, and those of the statement least."""
        connection = session.connection(dict(bind_arguments))
        merged = {**statement._execution_options, **connection.get_execution_options(), **options}
        return Source(connection, tuple((merged.get(TRANSLATION) or {}).items()))

    def schema(self, field: Field) -> str:
        return self.named_schema(field.sql_column.table)

    def named_schema(self, table: Table) -> str:
        """Empty for the default schema, whether or not the model names it."""
        schema = self.schema_of(table)
        return "" if schema in (None, DEFAULT_SCHEMAS.get(self.connection.dialect.name)) else str(schema)

    def schema_of(self, table: Table) -> str | None:
        return dict(self.translation).get(table.schema, table.schema)

    def name_of(self, table: Table) -> str:
        """As it stands in SQL."""
        preparer = self.connection.dialect.identifier_preparer
        # For drivers that take % as a parameter, `quote` doubles it.
        return ".".join(preparer.quote(it) for it in (self.schema_of(table), table.name) if it).replace("%%", "%")

    def attempt(self) -> AbstractContextManager[object]:
        """Surrounds statements that may fail. In PostgreSQL, that would end the transaction."""
        guarded = self.connection.dialect.name == "postgresql" and not self.is_autocommit()
        return self.connection.begin_nested() if guarded else nullcontext()

    def execute(self, statement: Executable, parameters: Any = None) -> CursorResult[Any]:
        options = {TRANSLATION: dict(self.translation) or None}
        return self.connection.execute(statement, parameters, execution_options=options)

    def has_binary_column(self, table: Table, name: str) -> bool:
        """Asks the database each time, because a migration may add the column while the application runs."""
        dialect, names = self.connection.dialect, {"table": table.name, "schema": self.schema_of(table), "name": name}
        if dialect.name == "postgresql":
            names["table"] = self.name_of(table)
        query = BINARY_COLUMN.get(dialect.name)
        return query is not None and self.execute(text(query), names).first() is not None

    def may_hide_rows(self, table: Table) -> bool:
        """Whether row-level security applies to this role. With FORCE, it does so to the owner, too."""
        query = text("SELECT row_security_active(to_regclass(:table))")
        is_postgres = self.connection.dialect.name == "postgresql"
        return is_postgres and bool(self.execute(query, {"table": self.name_of(table)}).scalar())

    def is_autocommit(self) -> bool:
        """Asks the driver too, because `connect_args` and listeners set its mode without SQLAlchemy."""
        pooled = self.connection.connection
        if self.connection._is_autocommit_isolation() or getattr(pooled.dbapi_connection, "autocommit", None) is True:
            return True
        return getattr(self._sqlite(), "autocommit", None) is True

    def require_transaction(self) -> None:
        if self.is_autocommit():
            raise ColumnError(
                "writing encrypted columns takes several statements: use a connection without AUTOCOMMIT, and "
                "without the driver's `autocommit=True`"
            )

    def lacks_begin(self) -> bool:
        """Without an isolation level, sqlite3 begins no transaction. But a listener may have sent BEGIN."""
        driver = self._sqlite()
        return getattr(driver, "isolation_level", "") is None and not driver.in_transaction

    def begin(self) -> None:
        """Stands in for sqlite3's BEGIN. Call it only where an error makes the session roll back."""
        if self.lacks_begin():
            self.connection.exec_driver_sql("BEGIN")
            _begun.add(self.connection.get_transaction())

    def commit(self) -> None:
        """Ends what `begin` has begun, because the program may never commit."""
        if (transaction := self.connection.get_transaction()) in _begun:
            _begun.discard(transaction)
            self.connection.exec_driver_sql("COMMIT")

    def _sqlite(self) -> Any:
        """aiosqlite wraps the connection of sqlite3, and does not pass on `autocommit`."""
        driver = self.connection.connection.driver_connection
        return getattr(driver, "_conn", driver) if self.connection.dialect.name == "sqlite" else None


def is_denied(error: DBAPIError) -> bool:
    return INSUFFICIENT_PRIVILEGE in (getattr(error.orig, "sqlstate", ""), getattr(error.orig, "pgcode", ""))
