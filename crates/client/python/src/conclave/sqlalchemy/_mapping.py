"""`encrypted`, and the listeners that connect its columns to SQLAlchemy."""

from copy import copy
from datetime import datetime
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from sqlalchemy import Column, ColumnClause, LargeBinary, Table, event
from sqlalchemy.orm import MappedColumn, Mapper, Session, mapped_column
from sqlalchemy.types import NullType

from conclave import _erasure
from conclave.sqlalchemy import (
    _added,
    _bulk,
    _codecs,
    _declarations,
    _flushing,
    _loading,
    _other_classes,
    _pickling,
    _record,
    _rules,
    _scopes,
    _statements,
    _unique,
)
from conclave.sqlalchemy._field import ERASED, Binding, ColumnError, Declaration, Field
from conclave.sqlalchemy._model import Model
from conclave.sqlalchemy._types import Encrypted, Plain

OPTIONS = ("name", "nullable", "deferred", "deferred_group", "comment", "doc", "init", "repr", "kw_only")

_declared: WeakKeyDictionary[Mapper[Any], list[str]] = WeakKeyDictionary()


def encrypted(
    key: str,
    *,
    person: str | None = None,
    search: str | None = None,
    unique: bool = False,
    type: type = str,
    replaces: str | ColumnClause[Any] | None = None,
    bound_to: tuple[str, str] | tuple[str | None, str, str] | None = None,
    previous: Binding | None = None,
    movable: bool = False,
    **options: Any,
) -> MappedColumn[Any]:
    """Declares an encrypted attribute, in place of `mapped_column`.

    In SQLModel: `Field(sa_column=encrypted(…).column)`.

    Args:
        key: The key's name. An attribute in braces gives each tenant its own key: `shop/{tenant}`.
        person: The attribute with a person's id. The key is then `person_key(key, id)`, and is made at its first use.
            `key` is then only a prefix: a key of that name has no effect. Use a random id that never changes.
        search: The HMAC key of a blind index, for `==` and `in_`. The index is the new column `COLUMN_index`.
        unique: Makes the blind index unique, for each tenant.
        type: `str`, `bytes`, `int`, `float`, `bool`, `Decimal`, `date`, `datetime`, `UUID`, a class of `Enum`, or for
            JSON `dict` or `list`.
        replaces: A plain column whose values count until `encrypt_column` has moved them. If its type converts values,
            name that too: `column("seen", UTCDateTime())`.
        bound_to: After a table or column was renamed: the first names of both, which then count for ever. A third name
            before them is the schema, or `None` to bind no schema.
        previous: What the values were bound to before the model changed. They count until `encrypt_column` has run,
            and new values are bound in this way until it begins.
        movable: Lets a person's last row get an id that has no key yet. Without it, that counts as renaming the person.
        options: For `mapped_column`: `name`, `nullable`, `deferred`, `deferred_group`, `comment`, `doc`, `init`,
            `repr` and `kw_only`.
    """
    if refused := [name for name in options if name not in OPTIONS]:
        raise ColumnError(f"an encrypted column cannot have `{refused[0]}`, but only {', '.join(OPTIONS)}")
    codec = _codecs.codec_of(type)
    if not codec:
        raise ColumnError(f"an encrypted column holds {_codecs.NAMES}, not {type!r}: convert the values")
    if search and not codec.canonical:
        raise ColumnError("JSON cannot be searched: put the value to search for into a column of its own")
    if bound_to is not None and (isinstance(bound_to, str) or len(bound_to) not in (2, 3)):
        raise ColumnError("`bound_to` is (table, column) or (schema, table, column)")
    if previous is not None and not isinstance(previous, Binding):
        raise ColumnError("`previous` is a Binding, such as `Binding(table=…)`")
    if unique and not search:
        raise ColumnError("only a blind index can be unique: give encrypted() a key in `search`")
    column_type = Encrypted()
    plain, plain_type = (replaces.name, replaces.type) if isinstance(replaces, ColumnClause) else (replaces, NullType())
    old = None if isinstance(plain_type, NullType) else plain_type
    column_type.declared = Declaration(key, person, search, unique, type, plain, old, bound_to, previous, movable)
    if plain:
        options["nullable"] = True
    return mapped_column(column_type, **options)


@event.listens_for(Mapper, "instrument_class")
def _note_declarations(mapper: Mapper[Any], mapped: type) -> None:
    """The mapper is about to replace the attributes of the class."""
    _declared[mapper] = list(_declarations.in_values(mapped))


@event.listens_for(Mapper, "after_mapper_constructed")
def _add_fields(mapper: Mapper[Any], mapped: type) -> None:
    others = [*_declarations.in_annotations(mapped), *_declarations.in_fields_of_bases(mapped)]
    for name in [*_declared.pop(mapper, ()), *(name for name in others if name in mapper.columns)]:
        _declarations.check_is_taken(mapper, name)
    for attribute, column in list(mapper.columns.items()):
        if not isinstance(column.type, Encrypted) or not isinstance(column, Column):
            continue
        if column.type.mapped is None:
            column.type.mapped = _field(mapper, attribute, column, column.type.declared)
        elif isinstance(column.table, Table) and column.table is not column.type.field.sql_column.table:
            # A copy of the table, as `to_metadata` makes it, keeps the names that values are bound to.
            column.type.mapped = field = copy(column.type.field)
            field.mapper, field.sql_column = mapper, column
            _other_classes.register(field)
    if isinstance(mapper.local_table, Table):
        _rules.keep_ids_apart(mapper.local_table)


def _field(mapper: Mapper[Any], attribute: str, column: Column[Any], declared: Declaration) -> Field:
    table = column.table
    if not isinstance(table, Table):
        raise ColumnError(f"{mapper.class_.__name__}.{attribute} is encrypted, so first map its table to a class")
    row_id = [mapper.get_property_by_column(it).key for it in table.primary_key]
    field = Field(declared, mapper, attribute, column, row_id)
    if not row_id:
        raise ColumnError(f"{field} is bound to its row, so the table needs a primary key")
    for name in field.bound:
        if name not in mapper.columns or isinstance(mapper.columns[name].type, Encrypted):
            raise ColumnError(f"{field} names `{name}`, which is no plain column of {mapper.class_.__name__}")
        mapper.columns[name].info[_rules.BINDS] = name, field
    _rules.FIELDS.setdefault(table.name, WeakSet()).add(field)
    if declared.person:
        table.metadata.info.setdefault(_rules.PEOPLE, []).append(mapper.columns[declared.person])
        if (old := field.previous) and (old.declared.key, old.declared.person) != (declared.key, declared.person):
            _erasure.AWAITED[field] = field.key_pattern()
    added: list[Column[Any]] = []
    if field.index:
        added.append(Column(field.index, LargeBinary, index=True, unique=declared.unique))
    if field.plain:
        if declared.kind is datetime and not declared.replaced_type and hasattr(mapper.class_, "__pydantic_fields__"):
            raise ColumnError(
                f"{field} replaces a time, whose zone SQLModel may have added at each read: "
                f"give its type, as in `replaces=column({declared.replaces!r}, OldModel.__table__.c[…].type)`"
            )
        added.append(Column(declared.replaces, Plain(field.codec, declared.replaced_type), key=field.plain))
    for new in added:
        if any(new.name == it.name or new.key == it.key for it in table.columns):
            raise ColumnError(f"{field} adds the column `{new.name}` itself: give the model's column another `name`")
        if mapper.has_property(new.key) and not mapper.concrete:
            raise ColumnError(
                f"{field} adds the attribute `{new.key}`, which {mapper.class_.__name__} has already: rename that "
                "attribute, or the encrypted one and its column"
            )
        table.append_column(new)
        mapper.add_property(new.key, _added.AddedProperty(new, deferred=True))
    _other_classes.register(field)
    return field


@event.listens_for(Mapper, "mapper_configured")
def _listen(mapper: Mapper[Any], mapped: type) -> None:
    """Runs late, so that the application's own listeners to writes see values instead of placeholders."""
    _rules.check_mapper(mapper)
    model = Model(mapper)
    if not model.fields:
        return
    for field in model.fields:
        _rules.check_field(mapper, field)
        attribute = getattr(mapped, field.attribute)
        event.listen(attribute, "set", partial(_check_value, field))
        event.listen(attribute, "init_scalar", partial(_pickling.check_has_value, field), raw=True)
    for name in ("load", "refresh"):
        event.listen(mapper, name, partial(_loading.loaded, model), raw=True)
    event.listen(mapper, "before_insert", partial(_flushing.before_insert, model), raw=True)
    event.listen(mapper, "before_update", partial(_flushing.before_update, model), raw=True)
    event.listen(mapper, "after_insert", _flushing.after_write, raw=True, insert=True)
    event.listen(mapper, "after_update", partial(_flushing.after_update, model), raw=True, insert=True)
    event.listen(mapper, "pickle", partial(_pickling.expire, model), raw=True)
    _pickling.guard_class(model, mapped)


def _check_value(field: Field, _target: object, value: object, *_: object) -> None:
    # A merge copies ERASED to an object that has it already.
    if value is not None and value is not ERASED:
        field.check(value)


_bulk.guard_session_methods()
_pickling.guard_merge()
event.listen(Table, "after_create", _record.after_create)
event.listen(Mapper, "before_update", _other_classes.before_update, raw=True)
event.listen(Mapper, "after_update", _other_classes.after_update, raw=True)
event.listen(Session, "do_orm_execute", _statements.execute)
event.listen(Session, "after_flush", _flushing.after_flush, insert=True)
event.listen(Session, "after_soft_rollback", _flushing.after_rollback)
event.listen(Session, "before_commit", _scopes.before_commit)
event.listen(Session, "before_commit", _unique.before_commit)
event.listen(Session, "after_transaction_end", _scopes.after_transaction_end)
event.listen(Session, "after_transaction_end", _unique.after_transaction_end)
