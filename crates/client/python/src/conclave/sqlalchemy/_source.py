"""`Source`: the database and the schemas in which a query or a flush works. All further SQL for its rows goes there."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from sqlalchemy import Connection, CursorResult, Executable
from sqlalchemy.orm import Session

from conclave.sqlalchemy._field import ColumnError, Field

TRANSLATION = "schema_translate_map"
DEFAULT_SCHEMAS = {"postgresql": "public", "sqlite": "main"}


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
        """Empty for the default schema, whether or not the model names it."""
        declared = field.sql_column.table.schema
        schema = dict(self.translation).get(declared, declared)
        return "" if schema in (None, DEFAULT_SCHEMAS.get(self.connection.dialect.name)) else str(schema)

    def execute(self, statement: Executable, parameters: Any = None) -> CursorResult[Any]:
        options = {TRANSLATION: dict(self.translation) or None}
        return self.connection.execute(statement, parameters, execution_options=options)

    def is_autocommit(self) -> bool:
        driver = self.connection.connection.dbapi_connection
        return self.connection._is_autocommit_isolation() or getattr(driver, "autocommit", None) is True

    def require_transaction(self) -> None:
        if self.is_autocommit():
            raise ColumnError("writing encrypted columns takes several statements: use a connection without AUTOCOMMIT")
