#!/usr/bin/env python3
"""Copies the manual for the package `conclave`, so that its links work without a checkout.

    manual.py FOLDER

The pages go into FOLDER, and the other files that users need into FOLDER/source. A link to anything else becomes a path in the source code.
"""

import os
import re
import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGED = (
    "docs/**/*.md",
    "docs/**/*.svg",
    "docs/reference/openapi.json",
    "docs/internals/format/check_vectors.py",
    "docs/internals/format/vectors/*",
    "docs/operate/console/*-light.png",
    "CHANGELOG.md",
    "Containerfile",
    "LICENSE",
    "README.md",
    "SECURITY.md",
    "cluster/deploy/*",
    "cluster/kubernetes/chart/**/*",
    "cluster/monitoring/*",
    "crates/client/examples/*",
    "crates/client/python/README.md",
    "crates/evidence/frameworks/*",
    "crates/evidence/verify.py",
    "proto/**/*.proto",
)
# Without a colon, so not a URL.
RELATIVE_LINK = re.compile(r"(?P<image>!?)\[(?P<text>[^\]]*)\]\((?P<path>[^\s():#]+)(?P<anchor>#[^\s)]*)?\)")


class ManualError(Exception):
    """Has one line for each fault of the manual."""


def place(path: Path) -> Path:
    """Where a file or a folder of the checkout is in the manual."""
    return path.relative_to(ROOT / "docs") if path.is_relative_to(ROOT / "docs") else "source" / path.relative_to(ROOT)


def relink(page: Path, present: set[Path]) -> str:
    def replace(link: re.Match[str]) -> str:
        target = (page.parent / link["path"]).resolve()
        if target in present:
            return f"{link['image']}[{link['text']}]({os.path.relpath(place(target), place(page).parent)}{link['anchor'] or ''})"
        if not target.exists():
            raise ManualError(f"{page.relative_to(ROOT)}: {link['path']}: there is no such file")
        path = str(target.relative_to(ROOT))
        return link["text"] if link["text"].strip("`") == path else f"{link['text']} (`{path}` in the source code)"

    return RELATIVE_LINK.sub(replace, page.read_text(encoding="utf-8"))


def copy_manual(folder: Path) -> None:
    files = {file for pattern in PACKAGED for file in ROOT.glob(pattern) if file.is_file()}
    present = files | {parent for file in files for parent in file.parents}
    for file in files:
        copy = folder / place(file)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix == ".md":
            copy.write_text(relink(file, present), encoding="utf-8")
        else:
            shutil.copyfile(file, copy)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        copy_manual(Path(sys.argv[1]))
    except ManualError as error:
        sys.exit(str(error))
