"""What a process has used, from the kernel's own /proc."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path


def _field(file: Path, name: str) -> int:
    found = re.search(rf"^{name}:\s+(\d+)", file.read_text(), re.MULTILINE)
    return int(found.group(1)) if found else 0


def rss_mib(pid: int) -> float:
    """Resident memory of a process."""
    return _field(Path(f"/proc/{pid}/status"), "VmRSS") / 1024


@dataclass(frozen=True)
class Usage:
    """Time and wake-ups are those of the threads that still run."""

    cpu_us: float
    wake_ups: int
    bytes_written: int

    @staticmethod
    def of(pid: int) -> Usage:
        """Since the start of the process."""
        threads = list(Path(f"/proc/{pid}/task").iterdir())
        return Usage(
            sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1000,
            sum(_field(thread / "status", "voluntary_ctxt_switches") for thread in threads),
            _field(Path(f"/proc/{pid}/io"), "wchar"),
        )

    def __sub__(self, before: Usage) -> Usage:
        return Usage(
            self.cpu_us - before.cpu_us, self.wake_ups - before.wake_ups, self.bytes_written - before.bytes_written
        )
