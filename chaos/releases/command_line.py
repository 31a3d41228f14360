"""Lists the commands, flags, exit codes and JSON members of the programs."""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any

from harness import Done, documents, run

PROGRAMS = ("conclave", "conclaved", "conclave-kms-plugin")
# A flag or an argument, with all lines of its text.
ENTRY = re.compile(r"^ {2,6}(?:(-\w), )?(--[\w-]+|[<\[][A-Z][^ \n]*)( \[?<)?(.*(?:\n(?: {8,}.*)?)*)", re.MULTILINE)
# The help describes some defaults, and does not quote them.
DESCRIPTIONS = ("all", "any", "none", "now", "you", "yours")
TYPES = {bool: "a boolean", int: "a number", float: "a number", str: "a string", list: "an array", dict: "an object"}


@cache
def ask(line: str) -> Done:
    return run(line, variables={"COLUMNS": "10000"}, check=False)


def details(subject: str, short: str, has_value: str, text: str) -> Iterator[str]:
    text = " ".join(text.split())
    yield subject
    if subject.split()[-1].startswith("--"):
        yield f"{subject} takes {'a' if has_value else 'no'} value"
    if short:
        yield f"{subject} is also {short}"
    yield from (f"{subject} reads {it}" for it in re.findall(r"\[env: (\w+)", text))
    listed = re.findall(r"\[possible values: ([^\]]*)\]", text)
    values = listed[0].split(", ") if listed else re.findall(r" - ([\w-]+)(?=:| - |$)", text.partition("Possible values:")[2])
    yield from (f"{subject} accepts {it}" for it in values)
    defaults = re.findall(r"\[default: (\S+)\]", text)
    yield from (f"{subject} defaults to {it}" for it in defaults if it not in DESCRIPTIONS)


def describe_flags(command: str, shown: dict[str, tuple[str, str, str]], released: set[str]) -> Iterator[str]:
    flags = dict(shown)
    for old in {it.split()[len(command.split()) + 1] for it in released if it.startswith(f"flag {command} --")} - set(shown):
        # With a value too few or too many, the error names the flag that the alias stands for.
        said = (ask(f"{command} {old} --help").stderr + ask(f"{command} {old}=x --help").stderr).decode()
        if (new := re.search(r"for '(--[\w-]+)", said)) and new[1] in shown:
            flags[old] = shown[new[1]]
    for name, (short, has_value, about) in flags.items():
        lines = set(details(f"flag {command} {name}", short, has_value, about))
        yield from lines
        for line in released - lines:
            value = line.removeprefix(f"flag {command} {name} accepts ")
            if value != line and ask(f"{command} {name}={value} --help").returncode == 0:
                yield line


def describe(command: str, released: set[str], global_flags: frozenset[str] = frozenset()) -> Iterator[str]:
    """Help shows no aliases. So this also tries the names that releases had."""
    done = ask(f"{command} --help")
    if done.returncode != 0:
        return
    yield f"command {command}"
    text = done.stdout.decode()
    sections = dict(re.findall(r"^([A-Z][\w ]*):\n((?:(?: .*)?\n)*)", text, re.MULTILINE))
    for number, (short, _, has_value, about) in enumerate(ENTRY.findall(sections.pop("Arguments", "")), 1):
        yield from details(f"argument {command} #{number}", short, has_value, about)
    options = "".join(it for title, it in sections.items() if not re.match("Commands|Examples?|A first session", title))
    flags = {name: (short, has_value, about) for short, name, has_value, about in ENTRY.findall(options) if name.startswith("--")}
    if global_flags and global_flags <= set(flags):
        yield f"command {command} takes the global flags"
        flags = {name: it for name, it in flags.items() if name not in global_flags}
    yield from describe_flags(command, flags, released)

    usage = re.findall(r"^Usage: (.*)", text, re.MULTILINE)[0]
    choices = re.findall(r"<--.*?>>|<--[^<]*>", usage)
    required = re.sub(r"<--.*?>>|<--[^<]*>|\[\S*|<COMMAND>", "", usage)
    yield from (f"command {command} requires choice #{it + 1}" for it in range(len(choices)))
    # By their number, so that a flag can get another name.
    yield from (f"command {command} requires flag #{it + 1}" for it in range(required.count(" --")))
    yield from (f"command {command} requires argument #{it + 1}" for it in range(re.sub(r"--\S+ <\S+", "", required).count("<")))

    shown = set(re.findall(r"^  ([a-z][\w-]*)", sections.get("Commands", ""), re.MULTILINE)) - {"help"}
    known = {found[1] for it in released if (found := re.fullmatch(rf"command {command} ([\w-]+)", it))}
    if shown and command in PROGRAMS:
        global_flags = frozenset(it for it in flags if f"{it} " in ask(f"{command} {min(shown)} --help").stdout.decode().replace("\n", " "))
    for name in shown | known:
        # A command that takes arguments would take any word, and show its own help.
        if name in shown or ask(f"{command} {name} --help").stdout != done.stdout:
            yield from describe(f"{command} {name}", released, global_flags)


def commands(released: set[str]) -> set[str]:
    return {line for program in PROGRAMS for line in describe(program, released)}


def shape(value: Any, path: str) -> Iterator[str]:
    yield path
    if value is not None:
        yield f"{path} is {TYPES[type(value)]}"
    if isinstance(value, dict):
        for name, it in value.items():
            yield from shape(it, f"{path}.{name}")
    elif isinstance(value, list):
        for it in value:
            yield from shape(it, f"{path}[]")


def names(lines: set[str]) -> set[str]:
    """The commands of `conclave` in these lines."""
    found = (it.removeprefix("command ") for it in lines if it.startswith("command conclave "))
    return {it for it in found if " requires " not in it and " takes " not in it}


def results(calls: list[Done], commands: set[str]) -> set[str]:
    """The exit codes and the JSON of these calls. `commands` has the lines of the commands."""
    # A command and its alias have the same help. A call of one counts for both.
    helps = {it: ask(f"{it} --help").stdout for it in names(commands)}
    lines = set()
    for call in calls:
        typed = next(it for length in range(len(call.args), 0, -1) if (it := " ".join(call.args[:length])) in helps)
        errors = documents(call.stderr)
        ending = str(call.returncode) if call.returncode >= 0 else "a signal"
        ending += "".join(f" for {it['error']['reason']}" for it in errors if "error" in it)
        for command in (name for name, text in helps.items() if text == helps[typed]):
            lines.add(f"exit {command} ends with {ending}")
            lines.update(line for it in documents(call.stdout) for line in shape(it, f"json {command}: $"))
            lines.update(line for it in errors for line in shape(it, f"json {command} on stderr: $"))
    return lines
