"""Prints the public items of the installed package `conclave`. It runs in the environment of the Python client."""

import dataclasses
import importlib
import inspect
import re
from collections.abc import Iterator
from typing import Any

BY_POSITION = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)


def parameters(path: str, function: Any) -> Iterator[str]:
    for number, it in enumerate(inspect.signature(function).parameters.values()):
        if it.kind in BY_POSITION:
            yield f"{path} takes {it.name} as argument #{number}"
        if it.kind is not it.POSITIONAL_ONLY:
            yield f"{path} takes {it.name}"
        if it.default is not it.empty:
            yield f"{path} has {it.name}={it.default!r}"
        elif it.kind not in (it.VAR_POSITIONAL, it.VAR_KEYWORD):
            yield f"{path} requires {it.name}"


def describe(path: str, item: Any) -> Iterator[str]:
    yield path
    if inspect.isfunction(item) or inspect.ismethod(item):
        yield from parameters(path, item)
    elif inspect.ismodule(item):
        for name in getattr(item, "__all__", None) or dir(item):
            value = getattr(item, name)
            # Not what the module only imports.
            if not name.startswith("_") and (hasattr(item, "__all__") or getattr(value, "__module__", "").startswith("conclave")):
                yield from describe(f"{path}.{name}", value)
    # buf judges the messages.
    elif inspect.isclass(item) and not path.startswith("python conclave.v1."):
        yield from (f"{path} is a {it.__name__}" for it in item.__mro__[1:-1] if not it.__name__.startswith("_"))
        ours = [it for it in item.__mro__ if it.__module__.startswith("conclave")]
        names = {name for it in ours for name in (*vars(it), *inspect.get_annotations(it))}
        names.update(name for it in ours for name in re.findall(r"\bself\.(\w+)(?::[^=\n]+)? = ", inspect.getsource(it)))
        if dataclasses.is_dataclass(item):
            names -= {"__init__"}
        for name in names:
            if not name.startswith("_") or name in ("__init__", "__enter__", "__exit__", "__iter__"):
                yield from describe(f"{path}.{name}", getattr(item, name, None))


if __name__ == "__main__":
    print(*describe("python conclave", importlib.import_module("conclave")), sep="\n")
