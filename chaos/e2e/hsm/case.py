"""The base of the tests that run nodes."""

import tempfile
import unittest
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import TypeVar

from .cluster import Cluster
from .tokens import Token

Kind = TypeVar("Kind", bound=Token)


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.numbers = count()

    def token(self, kind: Callable[..., Kind], *arguments: str | None) -> Kind:
        token = kind(self.folder / str(next(self.numbers)), *arguments)
        self.addCleanup(token.kill_servers)
        return token

    def cluster(self, *tokens: Token, settings: str = "", has_tls_keys_in_hsm: bool = False) -> Cluster:
        """Use it in a `with`, so that a failure shows the logs."""
        return Cluster(self.folder / str(next(self.numbers)), tokens, settings, has_tls_keys_in_hsm)
