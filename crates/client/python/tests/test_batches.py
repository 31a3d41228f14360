"""Batches with a key, a context and AAD for each item, and the values that a database gives an application."""

import hashlib
from collections.abc import Iterator
from io import BytesIO
from typing import Any, cast
from uuid import UUID

from cluster import PATIENCE_S, Case, ClusterCase
from harness import slow
from wire import Wire, release_0_2

from conclave import Item, errors, person_key, v1
from conclave.errors import CallError

KEY = "demo/first"
NULL: Any = None


def good(results: list[bytes | CallError]) -> list[bytes]:
    for it in results:
        if isinstance(it, CallError):
            raise it
    return [it for it in results if isinstance(it, bytes)]


def shown(results: list[Any]) -> list[object]:
    return [it.reason if isinstance(it, CallError) else it for it in results]


class Batches(ClusterCase):
    def setUp(self) -> None:
        super().setUp()
        self.admin = self.admin.with_deadline(PATIENCE_S)

    def test_each_item_has_its_own_key_context_and_aad_in_one_call(self) -> None:
        keys = KEY, self.admin.create_key("many/second").name
        rows = [Item(b"row %d" % it, keys[it % 2], {"row": str(it % 3)}, b"%d" % it) for it in range(12)]
        with Wire() as wire:
            sealed = good(self.admin.encrypt_many(rows))
            stored = [Item(data, it.key, it.context, it.aad) for data, it in zip(sealed, rows, strict=True)]
            opened = self.admin.decrypt_many([*stored, Item(sealed[0], context=rows[0].context, aad=b"1")])
            moved = good(self.admin.reencrypt_many(Item(it.data, keys[1], it.context, it.aad) for it in stored))
        self.assertEqual(wire.uses, ["BatchEncrypt", "BatchDecrypt", "BatchReEncrypt"])
        self.assertEqual(shown(opened), [*(it.data for it in rows), "CIPHERTEXT_INVALID"])
        self.assertEqual(self.admin.decrypt(moved[0], key=keys[1], context={"row": "0"}, aad=b"0"), b"row 0")

    def test_an_empty_page_is_no_error_and_no_call(self) -> None:
        admin = self.admin
        with Wire() as wire:
            for method in admin.encrypt_many, admin.decrypt_many, admin.reencrypt_many, admin.mac_many:
                self.assertEqual(method([]), [])
            self.assertEqual((admin.encrypt_batch(KEY, []), admin.decrypt_batch(iter([]))), ([], []))
        self.assertEqual(wire.uses, [])

    @slow
    def test_a_call_stays_within_the_items_fields_and_bytes_that_a_node_takes(self) -> None:
        wide = {str(it): "" for it in range(31)}
        for rows, calls in (
            ([Item(b"", KEY)] * 1_024, 1),
            ([Item(b"", KEY)] * 1_025, 2),
            ([Item(b"", KEY, wide | {"row": str(it)}) for it in range(500)], 2),
            ([Item(bytes(65_536), KEY, aad=bytes(65_536))] * 165, 2),
        ):
            with Wire() as wire:
                self.assertEqual(len(good(self.admin.node(self.endpoints[0]).encrypt_many(rows))), len(rows))
            self.assertEqual(len(wire.uses), calls)

    def test_a_generator_may_reuse_its_buffer_and_its_context(self) -> None:
        def items() -> Iterator[Item]:
            buffer, context = bytearray(3), {}
            for name in ("ann", "bob"):
                buffer[:], context["name"] = name.encode(), name
                yield Item(buffer, KEY, context)

        first = self.admin.encrypt_many(items())[0]
        self.assertEqual(self.admin.decrypt_many([Item(cast(bytes, first), context={"name": "ann"})]), [b"ann"])

    def test_a_malformed_item_fails_alone(self) -> None:
        bad = Item(b"", "no key"), Item(b"", "0" * 32), Item(b"", KEY, {"x": "x" * 9_000}), Item(bytes(21 << 20), KEY)
        results = self.admin.encrypt_many(it for item in bad for it in (item, Item(b"good", KEY)))
        self.assertEqual(shown(results[::2]), ["INVALID_REQUEST", "KEY_NOT_FOUND", "INVALID_REQUEST", ""])
        self.assertEqual(self.admin.decrypt_batch(good(results[1::2])), [b"good"] * 4)

    def test_a_node_without_groups_gets_each_group_alone(self) -> None:
        rows = [Item(b"row %d" % it, KEY, {"row": str(it % 3)}) for it in range(6)]
        with Wire(release_0_2):
            sealed = good(self.admin.encrypt_many(rows))
            opened = self.admin.decrypt_many(Item(sealed[at], context=it.context) for at, it in enumerate(rows))
        self.assertEqual(opened, [it.data for it in rows])

    def test_an_answer_with_too_few_results_is_an_error(self) -> None:
        with Wire(lambda *_: v1.BatchEncryptResponse()), self.refused(errors.ConclaveError, "BAD_ANSWER"):
            self.admin.encrypt_many([Item(b"", KEY)])

    def test_people_get_their_keys_at_the_first_use(self) -> None:
        keys = [person_key("many/people", f"auth0|{it}") for it in range(20)]
        self.assertEqual(shown(self.admin.encrypt_many([Item(b"", keys[0])])), ["KEY_NOT_FOUND"])
        self.admin.encrypt(keys[0], b"", create_key=True)
        with Wire() as wire:
            good(self.admin.encrypt_many((Item(b"", it) for it in keys), create_keys=True))
        self.assertEqual(wire.uses, ["BatchEncrypt"])
        self.assertEqual([it.name for it in self.admin.list_keys("many/people/")], sorted(keys))

    def test_an_erasure_reaches_the_key_that_a_merge_has_renamed(self) -> None:
        name = self.admin.create_key(person_key("many/twins", "ann")).name
        twin = self.admin.create_key(f"many/released/{hashlib.sha256(name.encode()).hexdigest()[:32]}/{'1' * 32}").name
        self.assertEqual(self.admin.erase(name).state, "scheduled")
        self.assertEqual(self.admin.get_key(twin).state, v1.KEY_STATE_DESTROY_SCHEDULED)

    def test_a_page_tells_erased_from_disabled_and_shows_the_other_rows(self) -> None:
        keys = [self.admin.create_key(f"many/{it}").name for it in ("erased", "disabled", "active")]
        page = [Item(it) for it in good(self.admin.encrypt_many(Item(b"row", it) for it in keys))]
        self.admin.erase(keys[0])
        self.admin.disable_key(keys[1])
        results = self.admin.decrypt_many(page)
        self.assertEqual([type(it) for it in results], [errors.KeyErased, errors.KeyDisabled, bytes])

    def test_a_code_of_an_earlier_version_can_be_made_after_a_rotation(self) -> None:
        key = self.admin.create_key("many/index", "hmac-sha-256").name
        before = self.admin.mac(key, b"ann")
        self.admin.rotate_key(key)
        self.assertEqual(self.admin.mac(key, b"ann", version=1), before)
        both = self.admin.mac_many(Item(b"ann", key, version=it) for it in (1, 2, 3))
        self.assertEqual(shown(both), [before, self.admin.mac(key, b"ann"), "VERSION_NOT_FOUND"])


class Values(ClusterCase):
    def test_none_never_becomes_empty_data(self) -> None:
        admin = self.admin
        with Wire() as wire:
            for call in (
                lambda: admin.encrypt(KEY, NULL),
                lambda: admin.decrypt(NULL),
                lambda: admin.reencrypt(NULL),
                lambda: admin.mac(KEY, NULL),
                lambda: admin.verify_mac(KEY, NULL, mac=b""),
                lambda: admin.verify(KEY, b"", signature=NULL),
                lambda: admin.encrypt_batch(KEY, [NULL]),
                lambda: admin.decrypt_batch([NULL]),
                lambda: admin.encrypt_many([*[Item(b"", KEY)] * 1_024, Item(NULL, KEY)]),
            ):
                self.assertRaisesRegex(TypeError, "must be bytes, not NoneType: keep NULL as NULL", call)
        self.assertEqual(wire.uses, [])

    def test_the_buffers_of_database_drivers_work(self) -> None:
        for kind in memoryview, bytearray:
            sealed = self.admin.encrypt(KEY, kind(b"text"), aad=kind(b"row"))
            self.assertEqual(self.admin.decrypt(kind(sealed), aad=kind(b"row")), b"text")
            self.assertEqual(self.admin.decrypt_many([Item(kind(sealed), aad=kind(b"row"))]), [b"text"])
            (sealed,) = good(self.admin.encrypt_batch(KEY, [kind(b"text")]))
            self.assertEqual(self.admin.decrypt_batch([kind(sealed)]), [b"text"])

    def test_a_wrong_type_is_named_without_its_value(self) -> None:
        wrong: Any
        for wrong, text in (
            ({"id": 17}, r"^context\['id'\] must be str, not int: convert it with str\(\)$"),
            ({17: "id"}, "the names in context must be str"),
            ("id=17", "context must be a dict of str, not str$"),
        ):
            self.assertRaisesRegex(TypeError, text, self.admin.encrypt, KEY, b"", context=wrong)
            self.assertRaisesRegex(TypeError, text, self.admin.generate_data_key, KEY, context=wrong)
        self.assertRaisesRegex(TypeError, "not str: encode it first$", self.admin.encrypt, KEY, "secret")
        self.assertRaisesRegex(TypeError, "must be a conclave.Item, not bytes", self.admin.decrypt_many, [b""])

    def test_a_field_that_a_call_would_ignore_is_refused(self) -> None:
        self.assertRaisesRegex(ValueError, "covers only the message", self.admin.mac_many, [Item(b"", aad=b"row")])
        self.assertRaisesRegex(ValueError, "names its version", self.admin.decrypt_many, [Item(b"", version=1)])

    def test_a_stream_is_called_a_stream(self) -> None:
        self.admin.encrypt_stream(KEY, BytesIO(bytes(40_000)), stream := BytesIO())
        with self.refused(errors.InvalidArgument, "CIPHERTEXT_INVALID") as caught:
            self.admin.reencrypt(stream.getvalue())
        page = [Item(stream.getvalue())]
        for error in caught.exception, *self.admin.reencrypt_many(page), *self.admin.decrypt_many(page):
            self.assertIn("this ciphertext is a stream", str(error))


class People(Case):
    def test_any_id_names_a_key(self) -> None:
        digits = hashlib.sha256("auth0|zoë".encode()).hexdigest()[:32]
        self.assertEqual(person_key("shop/people", "auth0|zoë"), f"shop/people/{digits}")
        self.assertEqual(person_key("shop", 17), person_key("shop", "17"))
        self.assertEqual(person_key("shop", UUID(int=10)), person_key("shop", "00000000-0000-0000-0000-00000000000a"))

    def test_people_without_an_id_do_not_share_a_key(self) -> None:
        self.assertRaises(TypeError, person_key, "shop", None)
        self.assertRaises(ValueError, person_key, "shop", "")

    def test_an_item_does_not_show_its_data(self) -> None:
        self.assertNotIn("hunter2", repr(Item(b"hunter2", aad=b"hunter2")))
