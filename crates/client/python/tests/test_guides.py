"""Runs the Python examples of the guides and of the README. They must print what their comments say."""

import os
import re
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path

from cluster import ClusterCase, bound_token
from harness import ROOT

BLOCK = re.compile(r"^```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)
PRINTS = re.compile(r"# prints: (.*)")


class Guides(ClusterCase):
    def test_the_examples_print_what_they_say(self) -> None:
        pages = [*sorted(ROOT.glob("docs/guides/*.md")), ROOT / "crates/client/python/README.md"]
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(self.directory)
        # The shell commands of logging-in.md make this file.
        Path("token").write_text(bound_token("ann"))
        self.assertGreaterEqual(sum(map(self.follow, pages)), 15, "examples are missing")

    def follow(self, page: Path) -> int:
        """Runs the examples of a page as one program, and counts them."""
        text = page.read_text("utf-8")
        blocks = list(BLOCK.finditer(text))
        names: dict[str, object] = {}
        with self.subTest(page.name):
            for block in blocks:
                # With the empty lines, a traceback names the line of the page.
                lines_before = text.count("\n", 0, block.start(1))
                with redirect_stdout(StringIO()) as printed:
                    exec(compile("\n" * lines_before + block[1], page, "exec"), names)
                expected = re.escape("".join(it + "\n" for it in PRINTS.findall(block[1]))).replace("…", ".*")
                self.assertRegex(printed.getvalue(), rf"\A{expected}\Z", f"{page}:{lines_before}")
        return len(blocks)
