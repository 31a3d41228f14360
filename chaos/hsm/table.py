"""The page that says what works on each device. Tests compare their rows with it, and write them with CONCLAVE_REWRITE_GOLDEN=1."""

from collections.abc import Sequence

from harness import ROOT

PAGE = ROOT / "docs/reference/hsm-devices.md"
HEAD = """\
# What works on which HSM

**No hardware has run.** A *real* token is software that others wrote. An *imitation* is SoftHSM within the limits that a vendor
documents: [its file](../../chaos/hsm/devices/README.md) names the sources, and what is not known. The real device may do more, or less.
`conclaved check` tells you about yours. [The manual](../operate/hsm.md) explains the columns, and has the settings of each device.

A test (`chaos/hsm/test_devices.py`) runs one node on each token, with `hsm.residency = "token"`. With `CONCLAVE_REWRITE_GOLDEN=1`, the
test rewrites this page. `make test` runs it on SoftHSM, and `make test-all` on the other tokens.
The row of openCryptoki needs root, and comes from `chaos/harness/run opencryptoki`.

| device | real or imitation | start | ceremony | restart without custodians | SOFTWARE keys | HSM keys | TLS key | seal |
|---|---|---|---|---|---|---|---|---|
"""


def read() -> dict[str, list[str]]:
    """The rows by device. Empty if the page is missing."""
    lines = PAGE.read_text().splitlines() if PAGE.exists() else []
    rows = [line.strip("| ").split(" | ") for line in lines if line.startswith("| ")][1:]
    return {row[0]: row for row in rows}


def write(row: Sequence[str]) -> None:
    """Keeps the rows of other devices. Real tokens come first."""
    rows = sorted((read() | {row[0]: list(row)}).values(), key=lambda cells: (cells[1] != "real", cells[0].lower()))
    PAGE.write_text(HEAD + "".join(f"| {' | '.join(cells)} |\n" for cells in rows))
