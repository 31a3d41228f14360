"""The page that says what works on each device. Tests compare their rows with it, and write them with CONCLAVE_REWRITE_GOLDEN=1."""

from collections.abc import Sequence

from harness import ROOT

PAGE = ROOT / "docs/reference/hsm-devices.md"
HEAD = """\
# What works on which HSM

**No hardware has run.** The second column says what did:

- *real module*: a software token that others wrote.
- *imitation*: SoftHSM within the limits, and at the speed, that a vendor documents. [Its file](../../chaos/e2e/hsm/devices/README.md) names
  the sources, and what is not known. The real device may do more, or less.
- *imitation, source read*: the same, and we have compared our calls with the source of the vendor's module.
- *read only*: nothing. The row is what we expect from the module's source.

`conclaved check` tells you about yours. [The manual](../operate/hsm.md) explains the columns, and has the settings of each device.

A test (`chaos/e2e/hsm/test_devices.py`) runs one node on each token, with `hsm.residency = "token"`. With `CONCLAVE_REWRITE_GOLDEN=1`, the
test rewrites this page. `make test` runs it on SoftHSM, and `make test-all` on the other tokens.
The row of openCryptoki needs root, and comes from `chaos/harness/run opencryptoki`.

| device | what ran | start | ceremony | restart without custodians | SOFTWARE keys | HSM keys | TLS key | wrapping mechanism |
|---|---|---|---|---|---|---|---|---|
"""
REAL, IMITATION, SOURCE_READ, READ_ONLY = KINDS = ("real module", "imitation", "imitation, source read", "read only")


def read() -> dict[str, list[str]]:
    """The rows by device. Empty if the page is missing."""
    lines = PAGE.read_text().splitlines() if PAGE.exists() else []
    rows = [line.strip("| ").split(" | ") for line in lines if line.startswith("| ")][1:]
    return {row[0]: row for row in rows}


def write(row: Sequence[str]) -> None:
    """Keeps the rows of other devices. Those that are `read only` are written by hand."""
    rows = sorted((read() | {row[0]: list(row)}).values(), key=lambda cells: (KINDS.index(cells[1]), cells[0].lower()))
    PAGE.write_text(HEAD + "".join(f"| {' | '.join(cells)} |\n" for cells in rows))
