"""Derives the navigation of the site from the manual's own indexes, so that there is one table of contents (docs/adr/0082).

README.md is the first index. A page that has a folder is the index of this folder, as are `guides/README.md` and `operate/hsm.md`.
The first link to a page gives the page its place. In a README.md, each heading is a group.
"""

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

LINK_TO_PAGE = re.compile(r"\]\(([^\s():#]+\.md)\)")


@dataclass
class Entry:
    title: str
    page: Path
    children: list["Entry"] = field(default_factory=list)


class Contents:
    """Reads a copy of the manual, and adds a page to it for each group."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.group_pages: list[Path] = []
        first = folder / "README.md"
        self.listed = {first}
        # The introduction links to pages that have their places further down.
        _, sections = split(first.read_text(encoding="utf-8"), level=2)
        self.entries = [Entry(title_of(first), first), *self.groups(first, sections, level=2)]

    def summary(self) -> str:
        """The text of mdBook's SUMMARY.md."""

        def lines(entries: list[Entry], indent: str) -> str:
            return "".join(
                f"{indent}- [{entry.title}]({entry.page.relative_to(self.folder)})\n{lines(entry.children, indent + '  ')}"
                for entry in entries
            )

        return lines(self.entries, "")

    def read(self, index: Path, text: str, level: int) -> list[Entry]:
        """The entries of a part of an index, whose groups have headings of this level."""
        introduction, sections = split(text, level) if index.name == "README.md" else (text, [])
        entries = []
        for link in LINK_TO_PAGE.findall(introduction):
            page = Path(os.path.normpath(index.parent / link))
            if page not in self.listed and page.is_relative_to(folder_of(index)):
                self.listed.add(page)
                is_index = folder_of(page).is_dir() and not page.is_relative_to(self.folder / "source")
                children = self.read(page, page.read_text(encoding="utf-8"), level=2) if is_index else []
                entries.append(Entry(title_of(page), page, children))
        return entries + self.groups(index, sections, level)

    def groups(self, index: Path, sections: list[tuple[str, str]], level: int) -> list[Entry]:
        entries = []
        for title, text in sections:
            children = self.read(index, text, level + 1)
            if len(children) == 1 and children[0].title == title:
                entries += children
            elif children:
                page = index.with_name(f"contents-{re.sub(r'[^a-z0-9]+', '-', title.lower())}.md")
                with page.open("x", encoding="utf-8") as file:
                    file.write(f"# {title}\n" + re.sub(rf"(?m)^#{{{level - 1}}}(?=#)", "", text))
                self.group_pages.append(page)
                self.listed.add(page)
                entries.append(Entry(title, page, children))
        return entries


def split(text: str, level: int) -> tuple[str, list[tuple[str, str]]]:
    """The text before the first heading of this level, and each such heading with its text."""
    introduction, *parts = re.split(rf"(?m)^#{{{level}}} (.+)$", text)
    return introduction, list(zip(parts[::2], parts[1::2], strict=True))


def folder_of(index: Path) -> Path:
    return index.parent if index.name == "README.md" else index.with_suffix("")


def title_of(page: Path) -> str:
    heading = re.search(r"(?m)^# (.+)$", page.read_text(encoding="utf-8"))
    return heading[1] if heading else page.stem
