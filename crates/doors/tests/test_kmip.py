"""The objects of KMIP: their life, their attributes, and how clients find and move them."""

import hashlib
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import conclave
from cryptography.hazmat.primitives import keywrap
from kmip.core import enums
from kmip.core.enums import BatchErrorContinuationOption, KeyFormatType, LinkType, ObjectType, Operation, QueryFunction, State, Tags
from ttlv import ACTIVE, DATE, ENUMERATION, INTERVAL, LONG, VERSIONS, KmipCase, Refused, T, aes, custom, decode, key_block, mask, name, parameters

ECB = parameters(block_cipher_mode=enums.BlockCipherMode.ECB)
BLOCK = T.DATA(bytes(16))


class Life(KmipCase):
    def test_each_state_allows_its_own_uses(self):
        kmip = self.connect((2, 0))
        id = kmip.create(name("disk"))
        material = kmip.material(id)
        self.assertEqual((kmip.state(id), len(material)), ("PRE_ACTIVE", 32))
        for operation in ["ENCRYPT", "DECRYPT"]:
            self.refuses("WRONG_KEY_LIFECYCLE_STATE", kmip, operation, id, ECB, BLOCK, saying="PRE_ACTIVE")
        kmip("ACTIVATE", id)
        sealed = T.DATA(kmip("ENCRYPT", id, ECB, BLOCK).DATA)
        for operation in ["ACTIVATE", "DESTROY"]:
            self.refuses("WRONG_KEY_LIFECYCLE_STATE", kmip, operation, id)
        with self.assertRaisesRegex(AssertionError, "deactivate it before"):
            conclave("datakey", "delete", id.replace("-", ""))
        kmip.revoke(id)
        self.refuses("WRONG_KEY_LIFECYCLE_STATE", kmip, "ENCRYPT", id, ECB, BLOCK)
        self.refuses("WRONG_KEY_LIFECYCLE_STATE", kmip, "ACTIVATE", id)
        self.assertEqual((kmip.state(id), kmip("DECRYPT", id, ECB, sealed).DATA), ("DEACTIVATED", bytes(16)))
        kmip.revoke(id, "KEY_COMPROMISE")
        self.refuses("PERMISSION_DENIED", kmip, "GET", id, saying="use-compromised")
        self.assertEqual((kmip.state(id), kmip.attributes(id).DIGEST), ("COMPROMISED", None))
        self.allow("use-compromised")
        self.assertEqual(kmip.material(id), material)
        self.refuses("WRONG_KEY_LIFECYCLE_STATE", kmip, "ENCRYPT", id, ECB, BLOCK)
        kmip("DESTROY", id)
        self.refuses("OBJECT_NOT_FOUND", kmip, "GET", id)
        self.assertEqual(kmip.locate(name("disk")), [])
        kmip.create(name("disk"))

    def test_the_audit_log_has_each_step_use_and_refusal(self):
        id = self.kmip.create()
        self.refuses("PERMISSION_DENIED", self.kmip, "ENCRYPT", id, ECB, BLOCK)
        self.kmip("ACTIVATE", id)
        self.kmip("ENCRYPT", id, ECB, BLOCK)
        self.kmip.add(id, T.COMMENT("mine"))
        self.kmip.revoke(id)
        conclave("access", "remove", self.rule)
        self.refuses("PERMISSION_DENIED", self.kmip, "GET", id)
        for operation, reasons in [
            ("GenerateDataKey", [""]),
            ("ActivateDataKey", [""]),
            ("UpdateDataKeyLabels", [""]),
            ("DeactivateDataKey", [""]),
            ("DecryptDataKey", ["KEY_STATE", "", "PERMISSION_DENIED"]),
        ]:
            seen = [(it["principal"], it["data_key_id"], it["reason"]) for it in self.records(operation)]
            self.assertEqual(seen, [(self.principal, id.replace("-", ""), it) for it in reasons], operation)

    def test_dates_and_limits_decide(self):
        soon, kmip = int(time.time()) + 3_600, self.kmip
        for attributes, state, may in [
            ([T.ACTIVATION_DATE(soon)], "PRE_ACTIVE", ""),
            ([ACTIVE, T.DEACTIVATION_DATE(soon)], "ACTIVE", "ENCRYPT DECRYPT"),
            ([ACTIVE, T.DEACTIVATION_DATE(soon - 7_200)], "DEACTIVATED", "DECRYPT"),
            ([ACTIVE, T.PROTECT_STOP_DATE(soon - 7_200)], "ACTIVE", "DECRYPT"),
            ([ACTIVE, T.PROCESS_START_DATE(soon)], "ACTIVE", "ENCRYPT"),
            ([ACTIVE, mask("DECRYPT")], "ACTIVE", "DECRYPT"),
        ]:
            id = kmip.create(*attributes)
            uses = {it: kmip.batch([(it, T.UNIQUE_IDENTIFIER(id), ECB, BLOCK)])[0] for it in ["ENCRYPT", "DECRYPT"]}
            self.assertEqual((kmip.state(id), [it for it in uses if not isinstance(uses[it], Refused)]), (state, may.split()))
        id = kmip.create(T.ACTIVATION_DATE(soon))
        kmip("MODIFY_ATTRIBUTE", id, kmip.attribute(ACTIVE))
        self.assertEqual(kmip.state(id), "ACTIVE")
        self.refuses("PERMISSION_DENIED", kmip, "MODIFY_ATTRIBUTE", id, kmip.attribute(T.ACTIVATION_DATE(soon)))

    def test_three_nodes_share_the_usage_limits_exactly(self):
        limits = T.USAGE_LIMITS(T.USAGE_LIMITS_TOTAL(7 * 16, kind=LONG), T.USAGE_LIMITS_UNIT(enums.UsageLimitsUnit.BYTE))
        id = self.kmip.create(ACTIVE, limits, mask("ENCRYPT"))
        self.kmip("CHECK", id, T.USAGE_LIMITS_COUNT(7 * 16, kind=LONG), mask("ENCRYPT"))
        self.refuses("PERMISSION_DENIED", self.kmip, "CHECK", id, mask("DECRYPT"))
        encrypt = [("ENCRYPT", T.UNIQUE_IDENTIFIER(id), ECB, BLOCK)]
        with ThreadPoolExecutor(3) as threads:
            answers = threads.map(lambda it: [it.batch(encrypt)[0] for _ in range(7)], [self.connect(node=it) for it in range(3)])
            self.assertEqual(sum(not isinstance(it, Refused) for each in answers for it in each), 7)
        self.refuses("PERMISSION_DENIED", self.kmip, "CHECK", id, T.USAGE_LIMITS_COUNT(1, kind=LONG))

    def test_an_export_shows_what_earlier_items_of_its_batch_have_used(self):
        limits = T.USAGE_LIMITS(T.USAGE_LIMITS_TOTAL(100, kind=LONG), T.USAGE_LIMITS_UNIT(enums.UsageLimitsUnit.BYTE))
        id = T.UNIQUE_IDENTIFIER(self.kmip.create(ACTIVE, limits, mask("ENCRYPT")))
        *_, exported = self.kmip.batch([("GET", id), ("ENCRYPT", id, ECB, BLOCK), ("EXPORT", id)])
        self.assertEqual(bytes(exported), bytes(self.kmip("EXPORT", id)))

    def test_rekey_moves_the_name_and_keeps_the_old_material(self):
        for kmip in self.both():
            own = name(f"tape {kmip.version}")
            old = kmip.create(ACTIVE, own, custom("slot", 7))
            material = kmip.material(old)
            new = kmip("REKEY", old).UNIQUE_IDENTIFIER
            self.assertEqual((kmip.locate(own), kmip.material(old), kmip.state(new)), ([new], material, "ACTIVE"))
            self.assertNotEqual(kmip.material(new), material)
            before, after = kmip.attributes(old), kmip.attributes(new)
            self.assertEqual((before.NAME, after.ATTRIBUTE), (None, custom("slot", 7)))
            links = [(it.LINK.LINK_TYPE, it.LINK.LINKED_OBJECT_IDENTIFIER) for it in [before, after]]
            self.assertEqual(links, [(LinkType.REPLACEMENT_OBJECT_LINK.value, new), (LinkType.REPLACED_OBJECT_LINK.value, old)])
            self.assertEqual(kmip.state(kmip("REKEY", new, T.OFFSET(3_600, kind=INTERVAL)).UNIQUE_IDENTIFIER), "PRE_ACTIVE")

    def test_rekey_replaces_an_object_whose_time_is_over(self):
        old = self.kmip.create(ACTIVE, T.PROTECT_STOP_DATE(ACTIVE.value + 3_600))
        self.kmip.revoke(old)
        self.kmip("ENCRYPT", self.kmip("REKEY", old).UNIQUE_IDENTIFIER, ECB, BLOCK)

    def test_rekey_with_an_offset_gives_an_expired_key_its_whole_life_again(self):
        old = self.kmip.create(T.ACTIVATION_DATE(1_000), T.PROTECT_STOP_DATE(4_600), T.DEACTIVATION_DATE(8_200))
        asked = int(time.time())
        new = self.kmip.attributes(self.kmip("REKEY", old, T.OFFSET(0, kind=INTERVAL)).UNIQUE_IDENTIFIER)
        # The life counts from the request, and the activation from its commit, which can be in the next second.
        lives = [(begins + 3_600, begins + 7_200) for begins in range(asked, new.ACTIVATION_DATE + 1)]
        self.assertIn((new.PROTECT_STOP_DATE, new.DEACTIVATION_DATE), lives)
        self.assertLessEqual(new.ACTIVATION_DATE, time.time())

    def test_rekey_happens_once(self):
        clients = [self.connect(node=it) for it in range(3)]
        old = self.kmip.create(ACTIVE, name("master"))
        with ThreadPoolExecutor(len(clients)) as threads:
            for round in range(10):
                answers = threads.map(lambda it: it.batch([("REKEY", T.UNIQUE_IDENTIFIER(old))])[0], clients)
                (new,) = [it.UNIQUE_IDENTIFIER for it in answers if not isinstance(it, Refused)]
                self.assertEqual((self.kmip.locate(name("master")), len(self.kmip.locate())), ([new], round + 2))
                self.refuses("PERMISSION_DENIED", self.kmip, "REKEY", old, saying=new)
                old = new
        self.kmip.add(self.kmip.locate()[-1], name("archive"))
        self.refuses("PERMISSION_DENIED", self.kmip, "REKEY", self.kmip.locate(name("archive"))[0])

    def test_a_rekey_that_does_not_fit_changes_nothing(self):
        old = self.kmip.create(ACTIVE, name("full"), *(custom(str(it), "v") for it in range(26)))
        self.refuses("GENERAL_FAILURE", self.kmip, "REKEY", old, saying="too many attributes")
        self.assertEqual((self.kmip.locate(), self.kmip.locate(name("full"))), ([old], [old]))

    def test_a_suspended_key_lets_its_objects_only_process(self):
        id = self.kmip.create(ACTIVE)
        conclave("key", "suspend", self.name)
        self.refuses("PERMISSION_DENIED", self.kmip, "ENCRYPT", id, ECB, BLOCK, saying="SUSPENDED")
        self.kmip("DECRYPT", id, ECB, BLOCK)

    def test_objects_survive_a_rotation_of_their_key(self):
        id = self.kmip.create(ACTIVE, name("old"))
        material = self.kmip.material(id)
        conclave("key", "rotate", self.name)
        while self.conclave_json("datakey", "get", id.replace("-", ""))["version"] != 2:
            self.assertEqual(self.kmip.material(id), material)
        self.assertEqual((self.kmip.locate(name("old")), self.kmip.state(id), self.kmip.material(id)), ([id], "ACTIVE", material))


class Attributes(KmipCase):
    VALUES = [
        custom("text", "#not hex"), custom("lines", "a\nb"), custom("a#1", "ä"), custom("number", -7), custom("bytes", b"\0\1"),
        custom("date", 86_400, DATE), custom("whole", [T.NAME_VALUE("x")]), T.OBJECT_GROUP("g"), T.CONTACT_INFORMATION("1"),
        T.APPLICATION_SPECIFIC_INFORMATION(T.APPLICATION_NAMESPACE("LIBRARY-LTO"), T.APPLICATION_DATA("A1")), ECB,
    ]  # fmt: skip

    def test_each_value_comes_back_through_another_node_and_version_and_finds_its_object(self):
        first, second = self.both()
        other, id = first.create(), first.create(*self.VALUES[:5])
        for it in self.VALUES[5:]:
            second.add(id, it)
        material = first.material(id)
        for kmip in [first, second]:
            for it in self.VALUES:
                self.assertIn(it, kmip.attributes(id).value)
            found = kmip.attributes(id)
            self.assertEqual(found.DIGEST.DIGEST_VALUE, hashlib.sha256(material).digest())
            for it in found.value:
                is_shared = it in kmip.attributes(other).value
                self.assertEqual(sorted(kmip.locate(it)), sorted([id, other] if is_shared else [id]), it)

    def test_instances_keep_their_index_in_kmip_1(self):
        kmip = self.kmip
        id = kmip.create(*(T.OBJECT_GROUP(it) for it in "abc"), name("one"))
        delete = ["DELETE_ATTRIBUTE", id, T.ATTRIBUTE_NAME("Object Group"), T.ATTRIBUTE_INDEX(1)]
        self.assertEqual(kmip(*delete).ATTRIBUTE.ATTRIBUTE_VALUE, "b")
        self.refuses("ITEM_NOT_FOUND", kmip, *delete)
        kmip("MODIFY_ATTRIBUTE", id, kmip.attribute(T.OBJECT_GROUP("z"), 2))
        self.assertEqual(kmip.add(id, T.OBJECT_GROUP("d")).ATTRIBUTE.ATTRIBUTE_INDEX, 3)
        self.assertEqual(kmip.attributes(id).all("OBJECT_GROUP"), ["a", "z", "d"])
        kmip("MODIFY_ATTRIBUTE", id, kmip.attribute(name("two")))
        self.assertEqual([kmip.locate(name(it)) for it in ["one", "two"]], [[], [id]])

    def test_kmip_2_names_instances_by_their_value(self):
        kmip = self.connect((2, 0))
        id, (a, b, c) = kmip.create(), map(T.OBJECT_GROUP, "abc")
        kmip("SET_ATTRIBUTE", id, T.NEW_ATTRIBUTE(a))
        kmip.add(id, b)
        self.refuses("ATTRIBUTE_SINGLE_VALUED", kmip, "SET_ATTRIBUTE", id, T.NEW_ATTRIBUTE(c))
        kmip("MODIFY_ATTRIBUTE", id, T.CURRENT_ATTRIBUTE(b), T.NEW_ATTRIBUTE(c))
        kmip("DELETE_ATTRIBUTE", id, T.CURRENT_ATTRIBUTE(a))
        self.assertEqual(kmip("GET_ATTRIBUTES", id, T.ATTRIBUTE_REFERENCE(Tags.OBJECT_GROUP)).ATTRIBUTES.value, [c])
        self.assertIn(Tags.OBJECT_GROUP.value, kmip("GET_ATTRIBUTE_LIST", id).all("ATTRIBUTE_REFERENCE"))
        kmip("DELETE_ATTRIBUTE", id, T.ATTRIBUTE_REFERENCE(Tags.OBJECT_GROUP))
        self.assertIsNone(kmip.attributes(id).OBJECT_GROUP)
        for it in [T.STATE(State.ACTIVE), T.CRYPTOGRAPHIC_LENGTH(128), mask("SIGN"), T.EXTRACTABLE(False)]:
            self.refuses("ATTRIBUTE_READ_ONLY", kmip, "SET_ATTRIBUTE", id, T.NEW_ATTRIBUTE(it))

    def test_no_client_gets_what_its_version_lacks(self):
        last_tags = [Tags.PASSWORD, Tags.X_509_CERTIFICATE_SUBJECT, Tags.ATTESTATION_CAPABLE_INDICATOR, Tags.CAPABILITY_INFORMATION, Tags.REPLACE_EXISTING]
        vendors = T.ATTRIBUTE(T.VENDOR_IDENTIFICATION("acme"), T.ATTRIBUTE_NAME("rack"), T.ATTRIBUTE_VALUE(1))
        id = self.connect((2, 1)).register(bytes(16), T.COMMENT("new"), vendors, parameters(block_cipher_mode=enums.BlockCipherMode.GCM, salt_length=1))
        for version, last in zip(VERSIONS, last_tags):
            kmip = self.connect(version)
            found = kmip.attributes(id)
            self.assertLessEqual(max(it.tag for each in found.value for it in each.walk()), last.value)
            self.assertEqual((found.COMMENT, found.ATTRIBUTE), ("new" if version == (1, 4) else None, None))
            listed = kmip("GET_ATTRIBUTE_LIST", id).all("ATTRIBUTE_NAME")
            self.assertEqual({enums.convert_attribute_name_to_tag(it).value for it in listed}, {it.tag for it in found.value})
        self.assertEqual(self.connect((2, 0)).attributes(id).ATTRIBUTE, vendors)

    def test_an_object_has_room_for_a_storage_array_and_can_be_revoked_when_it_is_full(self):
        many = [custom(f"{it:0128}", "v" * 128) for it in range(20)]
        id = self.kmip.create(ACTIVE, name("n" * 128), T.OBJECT_GROUP("array"), mask("ENCRYPT"), *many)
        self.assertEqual(self.kmip.attributes(id).all("ATTRIBUTE"), many)
        with self.assertRaisesRegex(Refused, "the limit is 32"):
            for it in range(20):
                self.kmip.add(id, custom(str(it), "v"))
        self.kmip.revoke(id, "KEY_COMPROMISE")
        self.assertEqual(self.kmip.state(id), "COMPROMISED")


class Locate(KmipCase):
    def test_only_exact_matches_the_newest_first(self):
        for kmip in self.both():
            group = T.OBJECT_GROUP(str(kmip.version))
            names = [f"{kmip.version}{it}" for it in ["key", "Key", "key ", "key*"]]
            ids = [kmip.create(name(it), group, mask("ENCRYPT", "DECRYPT")) for it in names]
            self.assertEqual([kmip.locate(name(it)) for it in names], [[it] for it in ids])
            self.assertEqual(kmip.locate(group, mask("DECRYPT"), T.INITIAL_DATE(0), T.INITIAL_DATE(2**40)), ids[::-1])
            page = kmip("LOCATE", T.MAXIMUM_ITEMS(2), T.OFFSET_ITEMS(1), *kmip.listed(group))
            self.assertEqual((page.LOCATED_ITEMS, page.all("UNIQUE_IDENTIFIER")), (4, ids[2:0:-1]))
            for other in [mask("SIGN"), T.STATE(State.ACTIVE), custom("missing", ""), T.CERTIFICATE_LENGTH(0), T.KEY_VALUE_PRESENT(True), name(names[1])]:
                self.assertEqual(kmip.locate(name(names[0]), other), [], other)
            self.refuses("INVALID_FIELD", kmip.locate, T.NAME())

    def test_of_many_clients_only_one_gets_a_name(self):
        clients = [self.connect(node=it % 3) for it in range(6)]
        with ThreadPoolExecutor(len(clients)) as threads:
            for number in range(10):
                own = name(f"master {number}")
                answers = threads.map(lambda it: it.batch([it.creation(*aes(), own)])[0], clients)
                made = [it.UNIQUE_IDENTIFIER for it in answers if not isinstance(it, Refused)]
                self.assertEqual((len(made), self.kmip.locate(own)), (1, made))
        self.assertEqual(len(self.kmip.locate()), 10)
        self.refuses("NON_UNIQUE_NAME_ATTRIBUTE", self.connect((2, 0)).add, made[0], name("master 0"))

    def test_a_search_reads_all_pages(self):
        for _ in range(2):
            self.kmip.batch([self.kmip.creation(*aes())] * 110)
        self.assertEqual(len(set(self.kmip.locate(*aes()))), 220)

    def test_another_tenant_sees_nothing_and_draws_nobody_to_itself(self):
        id, other = self.kmip.create(name("secret")), self.tenant()
        conclave("key", "create", f"{other}/kmip")
        conclave("access", "add", f"allow {self.principal} user on {other}")
        theirs = self.connect(files=self.certificate(other))
        their_id = theirs.create(name("secret"))
        self.assertEqual((theirs.locate(), self.kmip.locate(name("secret"))), ([their_id], [id]))
        for kmip, foreign in [(theirs, id), (self.kmip, their_id)]:
            for operation in ["GET", "GET_ATTRIBUTES", "ACTIVATE", "DESTROY"]:
                self.refuses("ITEM_NOT_FOUND", kmip, operation, foreign)
        self.refuses("PERMISSION_DENIED", self.connect(files=self.certificate(f"{self.keyring}.other")).locate)

    def test_a_missing_key_is_not_an_empty_list(self):
        other = self.tenant()
        kmip = self.connect(files=self.certificate(other))
        self.refuses("GENERAL_FAILURE", kmip.locate, name("master"), saying="conclave key create")
        conclave("key", "create", f"{other}/real")
        conclave("alias", "set", f"{other}/kmip", f"{other}/real")
        for call in [kmip.locate, kmip.create]:
            self.refuses("GENERAL_FAILURE", call, saying="is an alias")

    def test_a_name_that_a_key_has_too_finds_neither(self):
        id = self.kmip.create(name("master"))
        conclave("key", "create", f"{self.name}/master")
        self.refuses("GENERAL_FAILURE", self.kmip.locate, name("master"), saying=id)


class Transfer(KmipCase):
    def wrapping(self, id: str, tag: str, encoding: str, *more):
        information = T.ENCRYPTION_KEY_INFORMATION(T.UNIQUE_IDENTIFIER(id), *more)
        return getattr(T, tag)(T.WRAPPING_METHOD(enums.WrappingMethod.ENCRYPT), information, T.ENCODING_OPTION(enums.EncodingOption[encoding]))

    def test_wrapped_keys_go_out_and_come_in(self):
        kmip, kek, material = self.kmip, os.urandom(32), os.urandom(16)
        by, id = kmip.register(kek, ACTIVE, mask("WRAP_KEY", "UNWRAP_KEY")), kmip.register(material)
        self.assertEqual(kmip.material(id, self.wrapping(by, "KEY_WRAPPING_SPECIFICATION", "NO_ENCODING")), keywrap.aes_key_wrap(kek, material))
        whole = kmip("GET", id, self.wrapping(by, "KEY_WRAPPING_SPECIFICATION", "TTLV_ENCODING")).SYMMETRIC_KEY
        self.assertEqual(decode(keywrap.aes_key_unwrap(kek, whole.KEY_BLOCK.KEY_VALUE))[0].KEY_MATERIAL, material)
        for mode in ["AES_KEY_WRAP_PADDING", "GCM", "CBC"]:
            how = parameters(block_cipher_mode=enums.BlockCipherMode[mode])
            for encoding in ["NO_ENCODING", "TTLV_ENCODING"]:
                wrapped = kmip("GET", id, self.wrapping(by, "KEY_WRAPPING_SPECIFICATION", encoding, how)).SYMMETRIC_KEY
                self.assertNotIn(material, bytes(wrapped))
                again = kmip("REGISTER", T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), kmip.template(), wrapped).UNIQUE_IDENTIFIER
                self.assertEqual(kmip.material(again), material)
        forged = T.SYMMETRIC_KEY(key_block(bytes(24), *aes(128), self.wrapping(by, "KEY_WRAPPING_DATA", "NO_ENCODING")))
        self.refuses("CRYPTOGRAPHIC_FAILURE", kmip, "REGISTER", T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), kmip.template(), forged)
        kmip.revoke(by)
        self.refuses("PERMISSION_DENIED", kmip, "GET", id, self.wrapping(by, "KEY_WRAPPING_SPECIFICATION", "NO_ENCODING"))

    def test_an_object_moves_to_another_keyring_with_its_id_and_state(self):
        other = self.tenant()
        conclave("key", "create", f"{other}/kmip")
        files = self.certificate(other)
        for kmip in self.both():
            there, own = self.connect(kmip.version, files=files), name(str(kmip.version))
            id = kmip.create(ACTIVE, own, custom("a", 1))
            kmip.revoke(id)
            kind, *exported = kmip("EXPORT", id).value
            there("IMPORT", *exported, kind)
            self.assertEqual((there.locate(own), there.material(id), there.state(id)), ([id], kmip.material(id), "DEACTIVATED"))
            self.assertEqual(there.attributes(id).ORIGINAL_CREATION_DATE, kmip.attributes(id).INITIAL_DATE)
            self.refuses("OBJECT_ALREADY_EXISTS", there, "IMPORT", *exported, T.REPLACE_EXISTING(True))
        conclave("access", "add", f"deny {self.principal} change-data-key on {self.keyring}")
        self.kmip("IMPORT", "17", *self.kmip.listed(T.STATE(State.COMPROMISED)), T.SYMMETRIC_KEY(key_block(bytes(16), *aes(128))))
        self.assertEqual(self.kmip.state("17"), "COMPROMISED")
        conclave("access", "remove", f"deny {self.principal} change-data-key on {self.keyring}")
        self.assertEqual(self.kmip.state(self.kmip("REKEY", "17").UNIQUE_IDENTIFIER), "ACTIVE")

    def test_a_symmetric_key_has_three_formats_and_its_true_length(self):
        id = self.kmip.register(bytes(range(24)))
        self.assertEqual(self.kmip.material(id, T.KEY_FORMAT_TYPE(KeyFormatType.TRANSPARENT_SYMMETRIC_KEY)).KEY, bytes(range(24)))
        self.refuses("KEY_FORMAT_TYPE_NOT_SUPPORTED", self.kmip, "GET", id, T.KEY_FORMAT_TYPE(KeyFormatType.PKCS_8))
        short = T.SYMMETRIC_KEY(key_block(bytes(16), *aes()))
        self.refuses("INVALID_FIELD", self.kmip, "REGISTER", T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), self.kmip.template(), short)
        self.refuses("FEATURE_NOT_SUPPORTED", self.kmip.register, bytes(16), T.EXTRACTABLE(False))


class Batches(KmipCase):
    def test_each_version_is_discovered_and_lists_its_own_operations(self):
        found = self.connect((3, 0))("DISCOVER_VERSIONS").all("PROTOCOL_VERSION")
        self.assertEqual([(it.PROTOCOL_VERSION_MAJOR, it.PROTOCOL_VERSION_MINOR) for it in found], VERSIONS[::-1])
        self.assertEqual(self.kmip("DISCOVER_VERSIONS", found[-1], found[2]).value, [found[2], found[-1]])
        self.refuses("UNSUPPORTED_PROTOCOL_VERSION", self.connect((3, 0)), "LOCATE")
        query = ["QUERY", T.QUERY_FUNCTION(QueryFunction.QUERY_OPERATIONS)]
        newest = [Operation(self.connect(it)(*query).all("OPERATION")[-1]).name for it in VERSIONS]
        self.assertEqual(newest, ["QUERY", "DISCOVER_VERSIONS", "JOIN_SPLIT_KEY", "JOIN_SPLIT_KEY", "EXPORT", "SET_ATTRIBUTE", "SET_ATTRIBUTE"])
        self.refuses("OPERATION_NOT_SUPPORTED", self.kmip, "POLL")

    def test_the_placeholder_is_one_object_or_none(self):
        kmip, go_on = self.kmip, T.BATCH_ERROR_CONTINUATION_OPTION(BatchErrorContinuationOption.CONTINUE)
        create = kmip.creation(*aes(), name("only"))
        made, activated, got = kmip.batch([create, ("ACTIVATE",), ("GET",)])
        self.assertEqual({it.UNIQUE_IDENTIFIER for it in [made, activated, got]}, {made.UNIQUE_IDENTIFIER})
        for second in [create, ("LOCATE",), ("LOCATE", *kmip.listed(name("none")))]:
            self.assertEqual(kmip.batch([kmip.creation(*aes()), second, ("DESTROY",)], go_on)[2].reason, "ITEM_NOT_FOUND")
        self.assertEqual(len(kmip.batch([create, kmip.creation(*aes())])), 1)
        self.assertEqual(len(kmip.locate()), 4)

    def test_an_error_stops_the_items_that_would_share_its_commit(self):
        limits = T.USAGE_LIMITS(T.USAGE_LIMITS_TOTAL(16, kind=LONG), T.USAGE_LIMITS_UNIT(enums.UsageLimitsUnit.BYTE))
        kmip, go_on = self.kmip, T.BATCH_ERROR_CONTINUATION_OPTION(BatchErrorContinuationOption.CONTINUE)
        active, early, limited = kmip.create(ACTIVE), kmip.create(), kmip.create(ACTIVE, limits)
        good, missing, refused, counted = (("ENCRYPT", T.UNIQUE_IDENTIFIER(it), ECB, BLOCK) for it in [active, "none", early, limited])

        def failures(items, *options):
            return [isinstance(it, Refused) for it in kmip.batch(items, *options)]

        self.assertEqual(failures([good] * 3 + [missing] + [good] * 9), [False] * 3 + [True])
        lines = conclave("audit", "list", "--keyring", self.keyring, "--limit", "1000", "--output", "json").splitlines()
        records = [json.loads(it)["record"] for it in lines]
        self.assertEqual([it["reason"] for it in records if it["operation"] == "DecryptDataKey"], ["", "", "", "KEY_NOT_FOUND"])
        # Only the node refuses this object, so the later items have begun. They must change nothing.
        self.assertEqual(failures([good, refused, counted, ("GET", T.UNIQUE_IDENTIFIER(active))]), [False, True])
        self.assertTrue(kmip.attributes(active).FRESH)
        self.assertEqual(failures([good, refused, good, missing, good, counted, counted, good], go_on), [bool(it) for it in (0, 1, 0, 1, 0, 0, 1, 0)])

    def test_each_page_of_locate_is_a_part_of_the_whole_answer(self):
        kmip, groups = self.kmip, [T.OBJECT_GROUP("a"), T.OBJECT_GROUP("ab")]
        made = [kmip.create(*groups[: it % 3], *[ACTIVE] * (it % 2), custom("n", it % 4)) for it in range(24)]
        kmip.material(made[1])
        fresh = T.OBJECT_GROUP_MEMBER(enums.ObjectGroupMember.GROUP_MEMBER_FRESH)
        for attributes, options, fits in [
            ([], [], lambda _: True),
            ([groups[0]], [fresh], lambda it: it % 3 and it != 1),
            ([groups[1], T.STATE(State.ACTIVE), T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY)], [], lambda it: it % 6 == 5),
            ([custom("n", 2), T.CRYPTOGRAPHIC_LENGTH(256)], [], lambda it: it % 4 == 2),
            ([groups[0], ACTIVE], [], lambda it: it % 3 and it % 2),
            ([T.FRESH(False)], [], lambda it: it == 1),
            ([T.OBJECT_TYPE(ObjectType.SECRET_DATA)], [], lambda _: False),
        ]:
            whole = kmip.locate(*attributes, options=options)
            self.assertCountEqual(whole, [id for it, id in enumerate(made) if fits(it)])
            for offset, count in [(0, 0), (0, 1), (2, 3), (20, 9)]:
                page = kmip("LOCATE", T.MAXIMUM_ITEMS(count), T.OFFSET_ITEMS(offset), *options, *kmip.listed(*attributes))
                self.assertEqual((page.LOCATED_ITEMS, page.all("UNIQUE_IDENTIFIER")), (len(whole), whole[offset : offset + count]))

    def test_a_refused_option_changes_nothing(self):
        twice = [self.kmip.creation(*aes())] * 2
        for option, reason in [
            (T.BATCH_ERROR_CONTINUATION_OPTION(BatchErrorContinuationOption.UNDO), "FEATURE_NOT_SUPPORTED"),
            (T.ASYNCHRONOUS_INDICATOR(1, kind=ENUMERATION), "FEATURE_NOT_SUPPORTED"),
            (T.MAXIMUM_RESPONSE_SIZE(128), "RESPONSE_TOO_LARGE"),
        ]:
            self.assertEqual([it.reason for it in self.kmip.batch(twice, option)], [reason])
        self.assertEqual(self.kmip.locate(), [])
        query = [("QUERY", T.QUERY_FUNCTION(QueryFunction.QUERY_OPERATIONS))]
        size = len(bytes(self.kmip.exchange(bytes(self.kmip.message(query)))))
        self.assertTrue(self.kmip.batch(query, T.MAXIMUM_RESPONSE_SIZE(size))[0].OPERATION)
        self.assertEqual(self.kmip.batch(query, T.MAXIMUM_RESPONSE_SIZE(size - 1))[0].reason, "RESPONSE_TOO_LARGE")
