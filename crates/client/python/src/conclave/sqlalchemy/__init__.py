"""Encrypted columns for SQLAlchemy's ORM, with synchronous and asynchronous sessions.

    class Customer(Base):
        email: Mapped[str] = encrypted("shop/customers", search="shop/index")

    Session = sessionmaker(engine, info={"conclave": Client()})

A program gets the same result as with plain columns, or an error, and then nothing is stored.
docs/guides/encrypted-columns.md is the guide.
"""

from conclave.sqlalchemy._field import ERASED, Binding, ColumnError, Erased
from conclave.sqlalchemy._mapping import encrypted
from conclave.sqlalchemy._migration import Progress, encrypt_column

__all__ = ["ERASED", "Binding", "ColumnError", "Erased", "Progress", "encrypt_column", "encrypted"]
