"""Each row of the manual's table of features says what its program does."""

import re

from cluster import ClusterCase
from columns import postgres_url
from features import PROGRAMS
from harness import ROOT
from twins import world

from conclave.sqlalchemy import ColumnError

ROW = re.compile(r"^\| (.+) \| (works|refused) \|.*$", re.MULTILINE)


class Features(ClusterCase):
    def postgres(self) -> str | None:
        return None

    def test_each_row_is_true(self) -> None:
        rows = dict(ROW.findall((ROOT / "docs/reference/encrypted-columns-features.md").read_text("utf-8")))
        self.assertEqual(list(rows), list(PROGRAMS))
        for name, verdict in rows.items():
            with self.subTest(name):
                with world(None, self.postgres()) as plain:
                    expected = PROGRAMS[name](plain)
                with world(self.admin, self.postgres()) as secret:
                    if verdict == "works":
                        self.assertEqual(PROGRAMS[name](secret), expected)
                    else:
                        self.assertRaises(ColumnError, PROGRAMS[name], secret)
                    self.assertEqual(secret.leaks(), [])


class FeaturesOnPostgres(Features):
    def postgres(self) -> str | None:
        return postgres_url()
