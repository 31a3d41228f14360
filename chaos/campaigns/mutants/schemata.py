"""Mutant schemata: source that has all mutants at once. The variable MUTANT switches one on (docs/adr/0063)."""

import collections
import hashlib
import itertools
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

# For the root of each crate. With the variable REACHED, each function notes in that file that it was called.
SWITCH = """
fn active_mutant(first_call: &std::sync::Once, function: &str) -> u64 {
    use std::{env::var, fs::File, io::Write, sync::LazyLock};
    static ACTIVE: LazyLock<u64> = LazyLock::new(|| var("MUTANT").map_or(0, |number| number.parse().unwrap()));
    first_call.call_once(|| {
        if let Ok(path) = var("REACHED") {
            File::options().append(true).open(path).unwrap().write_all(function.as_bytes()).unwrap();
        }
    });
    *ACTIVE
}
"""


@dataclass(frozen=True)
class Function:
    name: str
    body: range
    returns_iterator: bool


@dataclass(frozen=True)
class Mutant:
    # Without line numbers, so that it outlasts edits. The second equal change in a function ends with "#2".
    name: str
    file: str
    position: str
    span: range
    replacement: str
    # None in constants, where nothing can be switched at run time.
    function: Function | None

    @property
    def number(self) -> int:
        return int.from_bytes(hashlib.sha256(self.name.encode()).digest()[:8])


def read_mutants(source: str, listed: list[dict[str, Any]]) -> list[Mutant]:
    """Reads what `cargo mutants --list --json` says about one file."""
    line_starts = [0, *(newline.end() for newline in re.finditer("\n", source))]

    def span_of(item: dict[str, Any]) -> range:
        start, end = (line_starts[at["line"] - 1] + at["column"] - 1 for at in (item["span"]["start"], item["span"]["end"]))
        return range(start, end)

    functions = [
        Function(
            f"{item['file']}: {item['function']['function_name']}",
            span_of(item),
            bool(re.match(r"-> impl \w*Iterator", item["function"]["return_type"])),
        )
        for item in listed
        if item["genre"] == "FnValue" and "const fn " not in source[span_of(item["function"]).start : span_of(item).start]
    ]
    functions.sort(key=lambda function: function.body.start)
    seen: collections.Counter[str] = collections.Counter()
    mutants = []
    for item in listed:
        file, line, column, change = item["name"].split(":", 3)
        seen[change] += 1
        name = f"{file}:{change}" + (f" #{seen[change]}" if seen[change] > 1 else "")
        span = span_of(item)
        outermost = next((function for function in functions if span.start in function.body), None)
        mutants.append(Mutant(name, file, f"{line}:{column}", span, item["replacement"], outermost))
    return mutants


def embed(source: str, mutants: Iterable[Mutant]) -> tuple[str, dict[int, Mutant]]:
    """Gives each function one more body for each of its mutants. Also returns whose each new line is, to explain the compiler's errors."""
    text, copied = "", 0
    owners: dict[int, Mutant] = {}
    for function, group in itertools.groupby(sorted(mutants, key=lambda mutant: mutant.span.start), lambda mutant: mutant.function):
        if function is None:
            continue
        start, stop = function.body.start, function.body.stop
        # All bodies of a function must have one type, and each closure has its own.
        before, after = ("Iterator::collect::<Vec<_>>({", "\n}).into_iter()") if function.returns_iterator else ("{", "\n}")
        text += source[copied:start] + "static FIRST_CALL: std::sync::Once = std::sync::Once::new();\n"
        text += f'let active_mutant = crate::active_mutant(&FIRST_CALL, "{function.name}\\n");\n'
        for mutant in group:
            body = source[start : mutant.span.start] + mutant.replacement + " " + source[mutant.span.stop : stop]
            first_line = text.count("\n") + 1
            text += f"if active_mutant == {mutant.number} {{ return {before}{body}{after}; }}\n"
            owners.update(dict.fromkeys(range(first_line, text.count("\n") + 1), mutant))
        text += before + source[start:stop] + after
        copied = stop
    return text + source[copied:], owners
