"""One load of the program `load` or of a door, and what came of it."""

from __future__ import annotations

from dataclasses import dataclass

from processes import Unmeasured

# Above this share of failed requests a run measures failures.
FAILED_SHARE_MAX = 0.01


@dataclass(frozen=True)
class Shape:
    """What is asked for."""

    operation: str = "encrypt"  # mixed, encrypt, decrypt, data-key, create-key
    callers: int = 64
    keys: int = 1000  # for mixed
    payload_bytes: int = 32
    batch: int = 1
    connections: int = 8  # callers are spread over them
    unary: bool = False  # one gRPC call for each request
    door: str = ""  # "aws" encrypts, and "vault" does the mix, through that door, with a connection for each caller
    through: str = "leader"  # leader or follower
    protection: str = "software"  # software or hsm


@dataclass(frozen=True)
class Outcome:
    """Figures of one run, warm-up excluded."""

    items_per_second: float
    requests: int
    failed: int
    first_failure: str = ""

    @property
    def has_failed(self) -> bool:
        """Whether it measured something else than answers."""
        return self.requests == 0 or self.failed > FAILED_SHARE_MAX * self.requests

    def checked(self, system: str) -> Outcome:
        """Itself, unless it measured something else than answers."""
        if self.has_failed:
            raise Unmeasured(
                f"{system} answered {self.requests} requests and failed {self.failed}: "
                f"{self.first_failure or 'see its logs'}"
            )
        return self
