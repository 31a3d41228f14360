"""Says which clusters may answer a call of a client with regions. The Rust client has the same routes."""

from dataclasses import dataclass
from enum import Enum, auto

from google.protobuf.message import Message

KEYS, ACCESS, USES = (f"/conclave.v1.{it}Service" for it in ("Key", "Access", "Crypto"))
READS = {"GetDataKey", "GetImportJob", "GetKey", "GetPublicKey", "ListDataKeys"}
LISTS = {"ListAliases", "ListKeys"}
KEYS_AT_HOME = {"GetDestructionCertificate", "GetKeyHistory", "ListImportJobs"}
ACCESS_AT_HOME = {"ChangeRules", "DrawCredential", "Grant", "ListRules", "RefreshIssuer", "Revoke"}
# Only home serves these uses, and two homes must not register one data key.
USES_AT_HOME = {"ExportKey", "RegisterDataKey"}


class Kind(Enum):
    READ = auto()
    CHANGE = auto()  # It goes on only while it has certainly done nothing.
    AT_HOME = auto()  # Like a change. But its keyring is not known, so it leaves the first cluster only after ASK_HOME.


@dataclass(frozen=True)
class Route:
    kind: Kind
    # None if the call has only an id. An id means the same in all clusters.
    keyring: str | None = None

    @property
    def is_by_id(self) -> bool:
        return self.kind != Kind.AT_HOME and self.keyring is None


def route_of(path: str, request: Message) -> Route | None:
    """None for a use that regions serve, and for a call that stays in the first cluster."""
    service, _, call = path.rpartition("/")
    if service == USES and (call in USES_AT_HOME or getattr(request, "register", False)):
        return Route(Kind.CHANGE, _keyring(request))
    if (service == ACCESS and call in ACCESS_AT_HOME) or (service == KEYS and call in KEYS_AT_HOME):
        return Route(Kind.AT_HOME)
    if service != KEYS:
        return None
    keyring = _keyring(request)
    if call in LISTS:
        # Another cluster would list only a part of several keyrings.
        return None if keyring is None else Route(Kind.READ, keyring)
    return Route(Kind.READ if call in READS else Kind.CHANGE, keyring)


def _keyring(request: Message) -> str | None:
    for field in "name", "alias", "prefix", "key":
        if isinstance(name := getattr(request, field, None), str):
            return name.partition("/")[0] if "/" in name else None
    return getattr(request, "keyring", None)
