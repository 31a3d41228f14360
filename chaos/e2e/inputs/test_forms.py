"""Takes each place that reads a file through all forms of its kind, and proves that the table of places is complete."""

import hashlib
import itertools
import re
import unittest

from command_line import ENTRY, ask
from cryptography.hazmat.primitives.serialization import load_pem_public_key
from forms import BOM, KINDS, LOCKED, encoded, forms, powershell
from harness import slow
from others import ELSEWHERE, NO_PATHS, OUTPUTS, PASSED_ON, RAW, STATE
from places import NODE_PLACES, PLACES
from uses import SECRET, check, wrap
from world import Refused, shared

PATH = re.compile(r"[<\[](FILE|DIR|PLACE|PACK|PATH)[>\]]|(?i:\b(files?|director(y|ies)|folders?)\b)")


def entries(command, inherited=frozenset()):
    """Each option that takes a value and each argument, with its help. A global option counts once."""
    sections = dict(re.findall(r"^([A-Z][\w ]*):\n((?:(?: .*)?\n)*)", ask(f"{command} --help").stdout.decode(), re.MULTILINE))
    listed = "".join(text for title, text in sections.items() if not re.match("Commands|Examples?|A first session", title))
    found = {(entry[2], " ".join(entry[0].split())) for entry in ENTRY.finditer(listed) if entry[3] or not entry[2].startswith("--")}
    yield from ((f"{command} {name}", about) for name, about in found - inherited)
    for name in set(re.findall(r"^  ([a-z][\w-]*)", sections.get("Commands", ""), re.MULTILINE)) - {"help"}:
        yield from entries(f"{command} {name}", inherited or found)


def passphrase_for(*names):
    return {"CONCLAVE_PASSPHRASE_FILE": "passphrase"} if any(LOCKED in name for name in names) else {}


def outcome(action, *arguments):
    try:
        return action(*arguments)
    except Refused as refusal:
        return str(refusal)


class Table(unittest.TestCase):
    def test_the_tables_have_exactly_the_paths_that_help_shows(self):
        shown = dict(itertools.chain(entries("conclave"), entries("conclaved")))
        known = {place.name for place in PLACES} | {*RAW, *STATE, *PASSED_ON, *OUTPUTS, *ELSEWHERE}
        paths = {name for name, about in shown.items() if PATH.search(about)}
        self.assertEqual(paths - known - NO_PATHS, set(), "add these to places.py, or to others.py if they promise no forms")
        self.assertEqual({name for name in known if name.startswith("conclave")} - paths, set(), "help does not show these as paths")
        variables = set(re.findall(r"CONCLAVE_[A-Z_]+", " ".join(shown.values()) + ask("conclave --help").stdout.decode()))
        self.assertEqual(variables - known - NO_PATHS, set())

    def test_each_kind_has_a_place(self):
        self.assertEqual({place.kind for place in PLACES + NODE_PLACES}, set(KINDS))


class Forms(unittest.TestCase):
    """Gets one test for each place, below."""

    def all_forms(self, place):
        world = shared()
        clean = place.clean(world)
        expected = place.use(world, world.write(clean))
        self.assertTrue(expected, "an empty result proves nothing")
        wrong = []
        for name in place.only or forms(place.kind, clean):
            promised = forms(place.kind, place.clean(world) if place.only else clean)
            with world.using(**passphrase_for(name)):
                if (found := outcome(place.use, world, world.write(promised[name]))) != expected:
                    wrong.append(f"{name}: {found}")
        if not place.only and (found := outcome(place.use, world, "~/" + world.write(clean))) != expected:
            wrong.append(f"path with ~/: {found}")
        if wrong:
            self.fail("\n".join([f"the clean file gives {expected}", *wrong]))

    def test_node_toml(self):
        world = shared()
        clean = {place.name.split()[1]: (place.kind, place.clean(world)) for place in NODE_PLACES}
        files = {key: world.write(data) for key, (_, data) in clean.items()}
        expected = check(world, files)
        self.assertNotEqual(expected, check(world, {}), "the result must show that the revocation list was read")
        self.assertEqual(check(world, {key: f"~/{path}" for key, path in files.items()}), expected)
        for row in itertools.zip_longest(*(forms(*source).items() for source in clean.values())):
            chosen = {key: form for key, form in zip(clean, row, strict=True) if form}
            names = {key: name for key, (name, _) in chosen.items()}
            with self.subTest(names), world.using(**passphrase_for(*names.values())):
                self.assertEqual(check(world, files | {key: world.write(data) for key, (_, data) in chosen.items()}), expected)


def forms_test(place):
    """Only the first place of each kind of file is in the first tier."""

    def test(self):
        self.all_forms(place)

    return test if place is next(other for other in PLACES if other.kind == place.kind) else slow(test)


for number, place in enumerate(PLACES):
    setattr(Forms, f"test_{number:02}_" + re.sub(r"\W+", "_", place.name), forms_test(place))


class RawData(unittest.TestCase):
    SAMPLES = (BOM + b"text \r\n\r\n", powershell(b"text\n"), b"\n  text\r", b"00ff" * 8 + b"\n", encoded(SECRET)["base64, wrapped"])

    def test_plaintexts_stay_as_they_are(self):
        world = shared()
        for data in self.SAMPLES:
            for source, stdin in ((f"--in {world.write(data)}", b""), ("", data)):
                self.assertEqual(world.cli.data("decrypt", world.cli.data(f"encrypt demo/first {source}", stdin)), data)

    def test_messages_stay_as_they_are(self):
        world = shared()
        key = load_pem_public_key(world.cli.run("conclave key public demo/ed25519"))
        codes = set()
        for data in (*self.SAMPLES, b"text", b"text\n", BOM + b"text", b"\x00\xff" * 8, SECRET):
            path = world.write(data)
            signature = world.cli(f"sign demo/ed25519 --in {path}")["signature"]
            key.verify(bytes.fromhex(signature), data)
            world.cli(f"verify demo/ed25519 --in {path} --signature {signature}")
            code = world.cli(f"mac demo/hmac-sha-256 --in {path}")["mac"]
            self.assertNotIn(code, codes)
            codes.add(code)

    def test_raw_key_material_keeps_bytes_that_look_like_a_mark_or_a_line_end(self):
        world = shared()
        for data in (BOM + SECRET[:27] + b"\r\n", b"\xff\xfe" + SECRET[:29] + b"\n", b" " + hashlib.sha256().digest()[:30] + b" "):
            self.assertEqual(wrap("--public-key partner.pub --material {}")(world, world.write(data)), data)
            registered = world.cli(f"datakey register demo/first --in {world.write(data)}")["data_key_id"]
            self.assertEqual(world.cli.data(f"datakey decrypt {registered}"), data)
