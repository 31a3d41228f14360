"""Gives each place a huge file, secrets instead of a path, and a path with `~/`."""

import base64
import contextlib
import hashlib
import json
import os
import re
import shutil
import unittest

from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from forms import KIB, KINDS, MIB
from others import OUTPUTS, PASSED_ON, RAW, STATE
from places import NODE_PLACES, PLACES
from producers import jwk, jwt, private
from world import Refused, said, shared

READERS = {place.name: place for place in PLACES + NODE_PLACES}
USES = {name: place.use for name, place in READERS.items()} | RAW | STATE | PASSED_ON | OUTPUTS
# The shortest part of a secret that counts as shown.
PART = 10


def cap(name):
    """RLIMIT_DATA. `conclaved` needs more than 256 MiB of it even for clean files."""
    return f"prlimit --data={(512 if name.startswith(('conclaved', 'node.toml')) else 256) * MIB} "


def spellings(limit):
    return rf"\b({limit}|{limit:,}|{limit // KIB} KiB|{limit / MIB:g} MiB)\b"


def secrets():
    """Each secret, and the part of it that is not the same in all secrets of its kind."""
    seed = hashlib.sha256(b"not a real secret").digest()
    key = ec.derive_private_key(int.from_bytes(seed), ec.SECP256R1())
    pem, token = private(key).decode(), jwt(ed25519.Ed25519PrivateKey.from_private_bytes(seed), {"sub": "ann"}).decode().strip()
    identity = shared().cli.read("backup.identity").decode().split()[-1]
    whole = {
        "key in base64": base64.b64encode(pem.encode()).decode(),
        "JWT": token,
        "hex": seed.hex(),
        "base64": base64.b64encode(seed).decode(),
    }
    return {name: (secret, secret) for name, secret in whole.items()} | {
        "PEM": (pem, "".join(pem.splitlines()[1:-1])),
        "age": (identity, identity.removeprefix("AGE-SECRET-KEY-1")),
        "JWK": (json.dumps(jwk(key)), jwk(key)["d"]),
    }


class HugeFiles(unittest.TestCase):
    def give(self, name):
        """Returns the call with a sparse file of 3 GiB."""
        world = shared()
        path = world.write(b"")
        os.truncate(world.cli.folder / path, 3 << 30)
        with world.using(prefix=cap(name)) as calls, contextlib.suppress(Refused):
            USES[name](world, path)
        (world.cli.folder / path).unlink(missing_ok=True)
        done = calls[-1]
        self.assertIn(done.returncode, range(100), said(done))
        self.assertNotRegex(said(done), "(?i)out of memory|allocat|panicked")
        return done

    def test_a_reader_refuses_the_file_and_names_its_limit(self):
        for name, place in READERS.items():
            with self.subTest(name):
                done = self.give(name)
                self.assertNotEqual(done.returncode, 0, said(done))
                if limit := KINDS[place.kind].limit:
                    self.assertRegex(said(done), spellings(limit))

    def test_a_message_has_a_limit(self):
        # A plaintext has no limit and no format.
        for name in sorted(RAW.keys() - {"conclave encrypt --in"}):
            with self.subTest(name):
                self.assertRegex(said(self.give(name)), spellings(64 * KIB))

    def test_the_file_does_not_pass_for_state_a_module_or_a_pin(self):
        for name in STATE | PASSED_ON:
            with self.subTest(name):
                self.assertNotEqual(self.give(name).returncode, 0)

    def test_an_output_is_not_read(self):
        for name in OUTPUTS:
            with self.subTest(name):
                self.give(name)


class Tilde(unittest.TestCase):
    def test_an_output_or_a_directory_may_be_in_the_home_directory(self):
        world = shared()
        for name, use in (STATE | PASSED_ON | OUTPUTS).items():
            with self.subTest(name), world.using() as calls:
                with contextlib.suppress(Refused):
                    use(world, f"~/{world.fresh()}")
                if (literal := world.cli.folder / "~").exists():
                    shutil.rmtree(literal)
                    self.fail("it has made a directory named ~")
                self.assertNotRegex(said(calls[-1]), "~/.*No such file")


class Secrets(unittest.TestCase):
    def shown(self, name, secret, core, output):
        world = shared()
        with world.using(output) as calls, contextlib.suppress(Refused):
            USES[name](world, secret)
        # An output now has this name, and the next place must not find it.
        made = world.cli.folder / secret.split("/")[0][:255]
        is_made = made.exists()
        shutil.rmtree(made) if made.is_dir() else made.unlink(missing_ok=True)
        # Digits can be the name of an output, and a command that succeeds says where the output is.
        text = "".join(said(call) for call in calls if not (is_made and call.returncode == 0))
        return text if any(core[start : start + PART] in text for start in range(len(core) - PART + 1)) else None

    def test_no_program_repeats_a_secret_in_the_place_of_a_path(self):
        known = secrets()
        for name in USES:
            given = dict(known)
            if re.search("(?i)pin.file|passphrase", name):
                given["word"] = ("marmalade17", "marmalade17")
            if name == "conclave access revoke <CERTIFICATE>":
                # 64 hexadecimal digits are the id of a certificate here.
                del given["hex"]
            outputs = ("text",) if re.match("conclaved [a-z]|.*pin_file", name) else ("text", "json")
            with self.subTest(name):
                found = {(kind, output): self.shown(name, *secret, output) for kind, secret in given.items() for output in outputs}
                if leaks := [f"{case}: {text}" for case, text in found.items() if text]:
                    self.fail("\n".join(leaks))
