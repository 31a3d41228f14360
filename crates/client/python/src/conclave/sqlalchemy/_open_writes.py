"""Waits for the open writes to a table, for `encrypt_column`. Their rows may have a key's earlier version.

A lock would stop the application's later writes meanwhile, and would take a grant on the whole table.
"""

from sqlalchemy import func, select, text
from sqlalchemy.exc import DBAPIError, OperationalError

from conclave.sqlalchemy._model import Model
from conclave.sqlalchemy._source import Source, is_denied

PAUSE_SECONDS = 0.05
PAUSES_MAX = 200

WRITERS = text(
    "SELECT virtualtransaction FROM pg_locks JOIN pg_database d ON d.oid = database "
    "WHERE datname = current_database() AND relation = to_regclass(:table) AND mode = 'RowExclusiveLock' "
    "AND pid IS DISTINCT FROM pg_backend_pid()"
)


def wait(source: Source, model: Model) -> int:
    """Returns how many of these transactions are still open. If the database does not tell, that counts as one."""
    try:
        with source.attempt():
            if source.connection.dialect.name == "postgresql":
                return _poll(source, source.name_of(model.fields[0].sql_column.table))
            # SQLite has one writer, and waits for it until the driver's `timeout`.
            model.rows(source, model.select().limit(0), lock=True)
            return 0
    except DBAPIError as error:
        if is_denied(error) or (source.connection.dialect.name == "sqlite" and isinstance(error, OperationalError)):
            return 1
        raise


def _poll(source: Source, table: str) -> int:
    writers = set(source.execute(WRITERS, {"table": table}).scalars())
    for _ in range(PAUSES_MAX):
        if not writers:
            break
        # A pause in Python would block the event loop of an AsyncSession.
        source.execute(select(func.pg_sleep(PAUSE_SECONDS)))
        writers &= set(source.execute(WRITERS, {"table": table}).scalars())
    return len(writers)
