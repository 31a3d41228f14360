"""Tests the built programs against real PKCS#11 tokens, and against imitations of the HSMs that people own."""
