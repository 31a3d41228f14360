"""KMIP by hand, for requests that no client makes. All numbers come from PyKMIP, so the tests also check the door's tables."""

import datetime
import enum
import socket
import ssl
import struct
from pathlib import Path

import cluster
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from kmip.core import enums
from kmip.core.enums import CryptographicAlgorithm, CryptographicUsageMask, NameType, ObjectType, Operation, ResultReason, Tags

STRUCTURE, INTEGER, LONG, BIG, ENUMERATION, BOOLEAN, TEXT, BYTES, DATE, INTERVAL = range(1, 11)
FORMATS = {INTEGER: ">i", LONG: ">q", ENUMERATION: ">I", BOOLEAN: ">Q", DATE: ">q", INTERVAL: ">I"}
VERSIONS = [(1, 0), (1, 1), (1, 2), (1, 3), (1, 4), (2, 0), (2, 1)]


class Item:
    """An item of TTLV. `item.KEY_BLOCK` is the first child with this tag, or its value if it is no structure."""

    def __init__(self, tag: int, kind: int, value) -> None:
        self.tag, self.kind, self.value = tag, kind, value

    def all(self, name: str) -> list:
        return [it if it.kind == STRUCTURE else it.value for it in self.value if it.tag == Tags[name].value]

    def __getattr__(self, name: str):
        if not name.isupper():
            raise AttributeError(name)
        return next(iter(self.all(name)), None)

    def __bytes__(self) -> bytes:
        if self.kind == STRUCTURE:
            value = b"".join(map(bytes, self.value))
        elif self.kind == BIG:
            value = self.value.to_bytes(self.value.bit_length() // 64 * 8 + 8)
        elif self.kind in FORMATS:
            value = struct.pack(FORMATS[self.kind], self.value)
        else:
            value = self.value.encode() if self.kind == TEXT else self.value
        return struct.pack(">II", self.tag << 8 | self.kind, len(value)) + value + bytes(-len(value) % 8)

    def __eq__(self, other) -> bool:
        return isinstance(other, Item) and bytes(self) == bytes(other)

    def __repr__(self) -> str:
        return f"{self.tag:X}={self.value!r}"

    def walk(self):
        yield self
        for it in self.value if self.kind == STRUCTURE else []:
            yield from it.walk()


class Maker:
    """`T.NAME_VALUE("x")` makes an item. Its type follows from the value, unless `kind` says it."""

    def __getattr__(self, name: str):
        def make(*values, kind: int | None = None) -> Item:
            if all(it is None or isinstance(it, Item) for it in values):
                return Item(Tags[name].value, STRUCTURE, [it for it in values if it])
            (value,) = values
            if isinstance(value, enum.Enum):
                return Item(Tags[name].value, kind or ENUMERATION, value.value)
            guess = DATE if name.endswith("DATE") else {bool: BOOLEAN, int: INTEGER, str: TEXT, bytes: BYTES}[type(value)]
            return Item(Tags[name].value, kind or guess, value)

        return make


T = Maker()


def decode(data: bytes) -> list[Item]:
    items = []
    while data:
        head, length = struct.unpack(">II", data[:8])
        kind, value, data = head & 0xFF, data[8 : 8 + length], data[8 + length + -length % 8 :]
        assert len(value) == length
        if kind in FORMATS:
            (value,) = struct.unpack(FORMATS[kind], value)
        elif kind != BYTES:
            value = {STRUCTURE: decode, TEXT: bytes.decode, BIG: int.from_bytes}.get(kind, bytes)(value)
        items.append(Item(head >> 8, kind, value))
    return items


def name(text: str) -> Item:
    return T.NAME(T.NAME_VALUE(text), T.NAME_TYPE(NameType.UNINTERPRETED_TEXT_STRING))


def custom(text: str, value, kind: int | None = None) -> Item:
    values = value if isinstance(value, list) else [value]
    return T.ATTRIBUTE(T.VENDOR_IDENTIFICATION("x"), T.ATTRIBUTE_NAME(text), T.ATTRIBUTE_VALUE(*values, kind=kind))


def mask(*names: str) -> Item:
    return T.CRYPTOGRAPHIC_USAGE_MASK(sum(CryptographicUsageMask[it].value for it in names))


def parameters(**fields) -> Item:
    return T.CRYPTOGRAPHIC_PARAMETERS(*(getattr(T, tag.upper())(value) for tag, value in fields.items()))


def key_block(material: bytes, *more: Item, form=enums.KeyFormatType.RAW) -> Item:
    return T.KEY_BLOCK(T.KEY_FORMAT_TYPE(form), T.KEY_VALUE(T.KEY_MATERIAL(material)), *more)


def aes(bits: int = 256) -> list[Item]:
    return [T.CRYPTOGRAPHIC_ALGORITHM(CryptographicAlgorithm.AES), T.CRYPTOGRAPHIC_LENGTH(bits)]


ACTIVE = T.ACTIVATION_DATE(1_000_000_000)


class Refused(Exception):
    def __init__(self, item: Item) -> None:
        self.reason = ResultReason(item.RESULT_REASON).name
        super().__init__(f"{self.reason}: {item.RESULT_MESSAGE}")


class Client:
    """One connection. Attributes are always given and returned in the form of KMIP 2."""

    def __init__(self, address: str, context: ssl.SSLContext, version: tuple[int, int]) -> None:
        host, port = address.split(":")
        self.socket = context.wrap_socket(socket.create_connection((host, port), cluster.PATIENCE_S), server_hostname=host)
        self.reader, self.version = self.socket.makefile("rb"), version

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def exchange(self, message: bytes) -> Item | None:
        """`None` if the node has closed the connection."""
        self.socket.sendall(message)
        head = self.reader.read(8)
        return decode(head + self.reader.read(int.from_bytes(head[4:])))[0] if head else None

    def message(self, items: list[tuple], *options: Item) -> Item:
        version = T.PROTOCOL_VERSION(T.PROTOCOL_VERSION_MAJOR(self.version[0]), T.PROTOCOL_VERSION_MINOR(self.version[1]))
        batch = [
            T.BATCH_ITEM(T.OPERATION(Operation[operation]), T.UNIQUE_BATCH_ITEM_ID(b"%d" % number), T.REQUEST_PAYLOAD(*fields))
            for number, (operation, *fields) in enumerate(items)
        ]
        return T.REQUEST_MESSAGE(T.REQUEST_HEADER(version, *options, T.BATCH_COUNT(len(batch))), *batch)

    def batch(self, items: list[tuple], *options: Item) -> list[Item | Refused]:
        answer = self.exchange(bytes(self.message(items, *options)))
        found = answer.all("BATCH_ITEM")
        assert answer.RESPONSE_HEADER.BATCH_COUNT == len(found)
        return [Refused(it) if it.RESULT_STATUS else it.RESPONSE_PAYLOAD for it in found]

    def __call__(self, operation: str, *fields: Item | str) -> Item:
        """A text is a Unique Identifier."""
        (answer,) = self.batch([(operation, *(T.UNIQUE_IDENTIFIER(it) if isinstance(it, str) else it for it in fields))])
        if isinstance(answer, Refused):
            raise answer
        return answer

    def attribute(self, it: Item, index: int | None = None) -> Item:
        if self.version >= (2, 0):
            return it
        if it.tag == Tags.ATTRIBUTE.value:
            text, value = f"x-{it.ATTRIBUTE_NAME}", it.value[-1]
        else:
            text, value = enums.convert_attribute_tag_to_name(Tags(it.tag)), Item(Tags.ATTRIBUTE_VALUE.value, it.kind, it.value)
        return T.ATTRIBUTE(T.ATTRIBUTE_NAME(text), None if index is None else T.ATTRIBUTE_INDEX(index), value)

    def template(self, *attributes: Item, of: str = "") -> Item:
        tag = f"{of}ATTRIBUTES" if self.version >= (2, 0) else f"{of}TEMPLATE_ATTRIBUTE"
        return getattr(T, tag)(*map(self.attribute, attributes))

    def listed(self, *attributes: Item) -> list[Item]:
        return [T.ATTRIBUTES(*attributes)] if self.version >= (2, 0) else list(map(self.attribute, attributes))

    def creation(self, *attributes: Item) -> tuple:
        return "CREATE", T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), self.template(*attributes)

    def create(self, *attributes: Item) -> str:
        return self(*self.creation(*aes(), *attributes)).UNIQUE_IDENTIFIER

    def register(self, material: bytes, *attributes: Item) -> str:
        key = T.SYMMETRIC_KEY(key_block(material, *aes(len(material) * 8)))
        return self("REGISTER", T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), self.template(*attributes), key).UNIQUE_IDENTIFIER

    def material(self, id: str, *options: Item):
        return self("GET", id, *options).value[-1].KEY_BLOCK.KEY_VALUE.KEY_MATERIAL

    def locate(self, *attributes: Item, options: tuple = ()) -> list[str]:
        return self("LOCATE", *options, *self.listed(*attributes)).all("UNIQUE_IDENTIFIER")

    def add(self, id: str, it: Item) -> Item:
        return self("ADD_ATTRIBUTE", id, T.NEW_ATTRIBUTE(it) if self.version >= (2, 0) else self.attribute(it))

    def attributes(self, id: str) -> Item:
        answer = self("GET_ATTRIBUTES", id)
        if self.version >= (2, 0):
            return answer.ATTRIBUTES
        found = [(it.ATTRIBUTE_NAME, it.value[-1]) for it in answer.all("ATTRIBUTE")]
        return T.ATTRIBUTES(*(
            T.ATTRIBUTE(T.VENDOR_IDENTIFICATION("x"), T.ATTRIBUTE_NAME(text[2:]), it) if text.startswith("x-")
            else Item(enums.convert_attribute_name_to_tag(text).value, it.kind, it.value)
            for text, it in found
        ))

    def state(self, id: str) -> str:
        return enums.State(self.attributes(id).STATE).name

    def revoke(self, id: str, reason: str = "SUPERSEDED") -> None:
        self("REVOKE", id, T.REVOCATION_REASON(T.REVOCATION_REASON_CODE(enums.RevocationReasonCode[reason])))


class KmipCase(cluster.Case):
    """Has a principal of KMIP with the rule of the guide, and its connection in `self.kmip`."""

    def setUp(self) -> None:
        super().setUp()
        self.addresses = cluster.variables()["CONCLAVE_KMIP"].split(",")
        self.name, self.principal = f"{self.keyring}/kmip", f"{self.keyring}.database"
        self.rule = f"allow {self.principal} user,change-data-key,delete-data-key on {self.keyring}"
        cluster.conclave("key", "create", self.name)
        cluster.conclave("access", "add", self.rule)
        self.cert, self.key = self.certificate(self.principal)
        self.kmip = self.connect()

    def allow(self, acts: str) -> None:
        cluster.conclave("access", "add", f"allow {self.principal} {acts} on {self.keyring}")

    def certificate(self, principal: str) -> tuple[Path, Path]:
        pki = Path(self.ca).parent
        model, key = x509.load_pem_x509_certificate((pki / "app.pem").read_bytes()), ec.generate_private_key(ec.SECP256R1())
        uri = model.extensions.get_extension_for_class(x509.SubjectAlternativeName).value[0].value.removesuffix("app") + principal
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, principal)])
        dates = datetime.datetime(2020, 1, 1), datetime.datetime(2100, 1, 1)
        builder = x509.CertificateBuilder(model.issuer, subject, key.public_key(), x509.random_serial_number(), *dates)
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri)]), False)
        signed = builder.sign(serialization.load_pem_private_key((pki / "ca.key").read_bytes(), None), hashes.SHA256())
        files, pem = (self.directory / f"{principal}.pem", self.directory / f"{principal}.key"), serialization.Encoding.PEM
        files[0].write_bytes(signed.public_bytes(pem))
        files[1].write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        return files

    def connect(self, version=(1, 4), node: int = 0, files: tuple | None = None, tls=ssl.TLSVersion.TLSv1_3) -> Client:
        context = ssl.create_default_context(cafile=self.ca)
        context.maximum_version = tls
        if files != ():
            context.load_cert_chain(*(files or (self.cert, self.key)))
        client = Client(self.addresses[node], context, version)
        self.addCleanup(client.close)
        return client

    def both(self):
        """A connection for each of the two forms of messages."""
        return [self.kmip, self.connect((2, 1), node=1)]

    def refuses(self, reason: str, call, *arguments, saying: str = "") -> None:
        with self.assertRaises(Refused) as caught:
            call(*arguments)
        self.assertEqual(caught.exception.reason, reason, caught.exception)
        self.assertIn(saying, str(caught.exception))
