"""`python -m unittest --verbose`, with the time of each test. CPU time counts for the test during which a process ends."""

import os
import time
import unittest


class TimedResult(unittest.TextTestResult):
    # A test begins when the last one ends, so that the first test of a class includes `setUpClass`.
    began_s, cpu_s = time.monotonic(), 0.0

    def addSuccess(self, test: unittest.TestCase) -> None:
        self.stream.write(f"{time.monotonic() - self.began_s:.1f} s, {sum(os.times()[:4]) - self.cpu_s:.1f} s of CPU, ")
        super().addSuccess(test)

    def stopTest(self, test: unittest.TestCase) -> None:
        self.began_s, self.cpu_s = time.monotonic(), sum(os.times()[:4])
        super().stopTest(test)


class TimedRunner(unittest.TextTestRunner):
    def _makeResult(self) -> TimedResult:
        return TimedResult(self.stream, self.descriptions, self.verbosity)


unittest.main(module=None, testRunner=TimedRunner, verbosity=2)
