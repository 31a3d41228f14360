"""Random programs give the same results on encrypted columns as on plain ones, or are refused and store nothing."""

import os
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from typing import Any, Self
from unittest import mock

from cluster import Case, ClusterCase
from columns import postgres_url
from harness import ALL_TESTS, ROOT, slow
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.errors import FlakyFailure
from programs import SHAPES, STEPS, Program, Shape, Step
from sqlalchemy import bindparam
from twins import world

from conclave import ConclaveError
from conclave.sqlalchemy import (
    ColumnError,
    _added,
    _binding,
    _expressions,
    _index,
    _loading,
    _model,
    _other_classes,
    _rules,
    _scopes,
    _source,
    _text,
    _types,
    _unique,
    _writes,
)

SEED = int(os.environ.get("COLUMNS_SEED", "1"))
EXAMPLES = int(os.environ.get("COLUMNS_EXAMPLES", "300" if ALL_TESTS else "12"))


class DifferentialCase(ClusterCase):
    maxDiff = None

    def postgres(self) -> str | None:
        return None

    def explore(self, examples: int, *phases: Phase) -> None:
        set_hypothesis_home_dir(self.directory)

        @seed(SEED)
        @settings(
            max_examples=examples,
            phases=phases,
            deadline=None,
            database=None,
            suppress_health_check=list(HealthCheck),
            report_multiple_bugs=False,
        )
        @given(SHAPES, STEPS)
        def compare(shape: Shape, steps: list[Step]) -> None:
            self.compare(shape, steps)

        compare()

    def compare(self, shape: Shape, steps: list[Step]) -> None:
        """The plain program leaves out the refused steps. So the databases stay equal only if these left nothing."""
        results = {}
        with world(self.admin, self.postgres()) as secret:
            try:
                program = Program(secret, shape)
            except ColumnError:
                self.assertEqual(shape.unique, "constraint")
                return
            for number, step in enumerate(steps):
                try:
                    results[number] = program.run(number, step)
                except ConclaveError as error:
                    self.assertTrue(program.may_refuse(step), f"step {number}: {error}")
            contents = program.contents()
            self.assertEqual(secret.leaks(), [])
        with world(None, self.postgres()) as plain:
            program = Program(plain, shape)
            self.assertEqual(results, {number: program.run(number, steps[number]) for number in results})
            self.assertEqual(contents, program.contents())


class Differential(DifferentialCase):
    def test_results_are_equal(self) -> None:
        self.explore(EXAMPLES, Phase.generate, *([Phase.shrink] if ALL_TESTS else []))


class DifferentialOnPostgres(Differential):
    def postgres(self) -> str | None:
        return postgres_url()


def _nothing(*_: object, **__: object) -> None:
    pass


def _session_source(query: Any) -> _source.Source:
    return _source.Source.of(query.session.connection())


class _CallableSearches(ExitStack):
    """Like a patch, this can be entered more than once."""

    def __enter__(self) -> Self:
        def parameter(key: None, search: Any, **options: Any) -> Any:
            return bindparam(key, callable_=partial(list, search), **options)

        def search_in(operand: Any) -> Any:
            return operand.callable.args[0] if isinstance(getattr(operand, "callable", None), partial) else None

        self.enter_context(mock.patch.object(_types, "bindparam", parameter))
        self.enter_context(mock.patch.object(_expressions, "_search_in", search_in))
        return self


def _all_versions(_source: object, _cell: object, start: int, end: int) -> range:
    return range(start, min(end, start + 1) if end < _index.VERSION_MAX else start)


FAULTS: dict[str, Any] = {
    "a write is not read back": mock.patch.object(_model.Model, "check_stored", _nothing),
    "a row is read again over the session's connection": mock.patch.object(_loading, "_source", _session_source),
    "a search is a callable, which a lambda caches": _CallableSearches(),
    "a placeholder can be hashed": mock.patch.object(_types.Ciphertext, "__hash__", object.__hash__),
    "a unique constraint on ciphertext is accepted": mock.patch.object(_rules, "check_table", _nothing),
    "uniqueness ends at a rotation": mock.patch.object(_unique, "_check", _nothing),
    "another column of a unique index changes unseen": mock.patch.object(_scopes, "check", _nothing),
    "fragments of text are not checked": mock.patch.object(_text, "check_fragment", _nothing),
    "the binding is not checked": mock.patch.object(_binding, "_check", _nothing),
    "a search asks for retired versions": mock.patch.object(_index, "_used_versions", _all_versions),
    "a search misses rows of retired versions": mock.patch.object(_index, "_used_versions", lambda *_: ()),
}


class Detours(DifferentialCase):
    def test_each_step_finds_its_fault(self) -> None:
        shape = Shape("generated", str, "no", "one", False, False, False, True)
        faults: list[tuple[str, int, Any]] = [
            ("merge", 0, mock.patch.object(_added, "discard_changes", _nothing)),
            ("scrub", 2, mock.patch.object(_writes.Write, "revise", _nothing)),
            ("bypass", 1, mock.patch.object(_other_classes, "links", lambda _: [])),
        ]
        for action, style, fault in faults:
            steps = [Step("add", None, (0, 1), 0, 1), Step(action, None, (1, 1), 0, style)]
            with self.subTest(action):
                self.compare(shape, steps)
                with fault, self.assertRaises((AssertionError, ConclaveError)):
                    self.compare(shape, steps)


@slow
class Faults(DifferentialCase):
    def test_each_fault_is_found(self) -> None:
        for name, fault in FAULTS.items():
            # With a fault, a program may fail only sometimes, because a node need not offer all versions of a key.
            with self.subTest(name), fault, self.assertRaises((AssertionError, ConclaveError, FlakyFailure)):
                self.explore(400, Phase.generate)


@slow
class FaultsOnPostgres(Faults):
    def postgres(self) -> str | None:
        return postgres_url()


@slow
class OlderSqlalchemy(Case):
    def test_all_tests_of_columns_pass_with_2_0(self) -> None:
        need = [f"{ROOT}/cluster/dev/prerequisites.sh", "sqlalchemy-2.0"]
        path = os.pathsep.join([subprocess.check_output(need, text=True).strip(), os.environ["PYTHONPATH"]])
        variables = {**os.environ, "PYTHONPATH": path, "ALL_TESTS": "no", "COLUMNS_EXAMPLES": str(EXAMPLES)}
        version = subprocess.check_output(
            [sys.executable, "-c", "import sqlalchemy as s; print(s.__version__)"], env=variables
        )
        self.assertTrue(version.startswith(b"2.0."), version)
        folder = ROOT / "crates/client/python/tests"
        command = [sys.executable, "-m", "harness", *sorted(file.stem for file in folder.glob("test_columns*.py"))]
        done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr[-20_000:])
