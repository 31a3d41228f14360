"""Tests of what needs no server: `python3 -m unittest discover benches/versus`."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import machine
import wrk
from processes import Children, Unmeasured, read_line


class Loading(unittest.TestCase):
    """The script for wrk, and what it prints."""

    def test_strings_are_quoted_for_lua(self) -> None:
        request = wrk.Request("/k-", '{"a": "\\n"}', {"X-Token": "t"})
        script = wrk.script(request)
        self.assertIn(r'wrk.body = "{\034a\034: \034\092n\034}"', script)

    def test_figures_are_found(self) -> None:
        told = '{"requests":10,"us":2000000,"p50_us":1500,"p99_us":9000,"refused":1,"broken":2}'
        figures = wrk.parse(f"Running 2s test\n\nFIGURES {told}\n")
        self.assertEqual(figures, wrk.Figures(requests=10, seconds=2.0, p50_ms=1.5, p99_ms=9.0, failed=3))
        with self.assertRaises(Unmeasured):
            wrk.parse("unable to connect")


class Running(unittest.TestCase):
    """Real processes."""

    def setUp(self) -> None:
        self.children = Children(Path(tempfile.mkdtemp()))
        self.addCleanup(self.children.clean_up)

    def test_all_that_was_started_ends(self) -> None:
        child = self.children.start([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
        self.children.clean_up()
        self.assertIsNotNone(child.poll())
        self.assertFalse(self.children.scratch.exists())

    def test_failures_say_why(self) -> None:
        with self.assertRaisesRegex(Unmeasured, "out of cheese"):
            self.children.run([sys.executable, "-c", "raise SystemExit('out of cheese')"], 30)
        with self.assertRaisesRegex(Unmeasured, "did not end"):
            self.children.run([sys.executable, "-c", "import time; time.sleep(60)"], 0.5)

    def test_lines_come_one_by_one_until_the_end(self) -> None:
        child = self.children.start([sys.executable, "-c", "print('a\\nb')"], stdout=subprocess.PIPE)
        buffer = bytearray()
        self.assertEqual([read_line(child, buffer, 30) for _ in range(3)], ["a", "b", None])

    def test_the_kernel_tells_of_this_process(self) -> None:
        self.assertGreater(machine.rss_mib(os.getpid()), 1)
        before = machine.Usage.of(os.getpid())
        (self.children.scratch / "file").write_bytes(bytes(10_000))
        self.children.run([sys.executable, "-c", ""], 30)
        used = machine.Usage.of(os.getpid()) - before
        self.assertGreaterEqual(used.bytes_written, 10_000)
        self.assertGreater(used.cpu_us, 0)
        self.assertGreater(used.wake_ups, 0)


if __name__ == "__main__":
    unittest.main()
