"""The site has every page, no broken link, and the same bytes in each build."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import book
import manual


class Site(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.site = self.folder / "site"

    def render(self, pages):
        """Builds a small manual with these pages, and returns its SUMMARY.md."""
        root = Path(tempfile.mkdtemp(dir=self.folder))
        for path, text in {"README.md": "# Manual\n\n## Start\n\n- [a](a.md)\n", "a.md": "# A\n", **pages}.items():
            (root / "src" / path).parent.mkdir(parents=True, exist_ok=True)
            (root / "src" / path).write_text(text)
        book.render(root, self.site)
        return (root / "src/SUMMARY.md").read_text()

    def test_the_real_manual_builds_the_same_in_another_folder_and_environment(self):
        book.build(self.site)
        other = {"TZ": "Asia/Tokyo", "LC_ALL": "C", "PYTHONHASHSEED": "1", "MDBOOK_BOOK__TITLE": "Another"}
        subprocess.run([book.__file__, self.folder / "again"], env=os.environ | other, check=True)
        subprocess.run(["diff", "--recursive", "--brief", self.site, self.folder / "again"], check=True)

    def test_the_indexes_make_the_navigation(self):
        summary = self.render(
            {
                "README.md": "# Manual\n[hsm](hsm.md)\n## Guides\n[all](guides/README.md)\n## Run\n[a](a.md)\n### Devices\n[hsm](hsm.md)\n",
                "guides/README.md": "# Guides\n[z](z.md), [a](../a.md), [b](b.md), [z](z.md)\n",
                "guides/b.md": "# B\n",
                "guides/z.md": "# Z\n",
                "hsm.md": "# HSMs\n## Settings\n[tpm](hsm/tpm.md)\n",
                "hsm/tpm.md": "# TPM\n",
            }
        )
        expected = [
            "- [Manual](README.md)",
            "- [Guides](guides/README.md)",
            "  - [Z](guides/z.md)",
            "  - [B](guides/b.md)",
            "- [Run](contents-run.md)",
            "  - [A](a.md)",
            "  - [Devices](contents-devices.md)",
            "    - [HSMs](hsm.md)",
            "      - [TPM](hsm/tpm.md)",
            "- [Files](contents-files.md)",
        ]
        self.assertEqual(summary.splitlines(), expected)

    def test_a_linked_file_or_folder_gets_a_page(self):
        self.render({"a.md": "# A\n[all](source/deploy)\n", "source/deploy/node.toml": "name = '<one>'\n"})
        self.assertIn('href="source/deploy.folder.html"', (self.site / "a.html").read_text())
        self.assertIn("&lt;one&gt;", (self.site / "source/deploy/node.toml.file.html").read_text())
        self.assertTrue((self.site / "source/deploy/node.toml").exists())

    def test_each_fault_fails_the_build(self):
        for pages, message in (
            ({"b.md": "# B\n", "a.md": "# A\n[b](b.md)\n"}, "b.md: no index links to this page"),
            ({"a.md": "# A\n[b](b.md)\n"}, "a.md: b.html: there is no such file"),
            ({"a.md": "# A\n![b](b.svg)\n"}, "a.md: b.svg: there is no such file"),
            ({"a.md": "# A\n[b](README.md#end)\n"}, "a.md: README.html#end: there is no such heading"),
            ({"a.md": "# A\n[b](#end)\n"}, "a.md: #end: there is no such heading"),
            ({"a.md": "# A\n![b](https://example.org/b.png)\n"}, "nothing from another host"),
            ({"a.md": "# A\nType <name> here.\n"}, "unclosed HTML tag"),
        ):
            with self.subTest(message), self.assertRaisesRegex(manual.ManualError, message):
                self.render(pages)

    def test_a_link_to_a_missing_source_file_fails(self):
        (self.folder / "page.md").write_text("[gone](crates/gone.rs)")
        with mock.patch.object(manual, "ROOT", self.folder), self.assertRaisesRegex(manual.ManualError, "page.md: crates/gone.rs"):
            manual.relink(self.folder / "page.md", set())

    def test_only_a_site_is_replaced(self):
        self.render({"README.md": "# Manual\n## Start\n[a](a.md) [b](b.md)\n", "b.md": "# B\n"})
        self.render({})
        self.assertFalse((self.site / "b.html").exists())
        with self.assertRaisesRegex(manual.ManualError, "other files than a site"):
            book.build(self.folder)
