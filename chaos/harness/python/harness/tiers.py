"""`make test` skips each test or class that is marked `@slow`. `make test-all` sets ALL_TESTS=yes."""

import os
import unittest

ALL_TESTS = os.environ.get("ALL_TESTS") == "yes"
slow = unittest.skipUnless(ALL_TESTS, "`make test-all` runs this test")
