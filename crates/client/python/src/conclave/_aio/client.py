"""`AsyncClient`: its connection, and the parts that have its methods."""

import copy
from collections.abc import Callable, Sequence
from dataclasses import replace

from conclave import _config
from conclave._config import File
from conclave._limits import DEADLINE_DEFAULT_S
from conclave._pool import Pool

from .access import _Access
from .encryption import _Encryption
from .keys import _Keys
from .regions import RegionalCaller
from .sharing import SharingCaller
from .signatures import _Signatures


class AsyncClient(_Keys, _Encryption, _Signatures, _Access):
    """Calls a cluster, no matter which node answers. Make one client, and use it everywhere in your program.

    A call that fails raises a subclass of `ConclaveError`. Names of algorithms, protections, states and schemes are
    those of the command line, such as `ecdsa-p256`. Version 0 means the primary version, or the key as a whole.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        ca: File | None = None,
        cert: File | None = None,
        cert_key: File | None = None,
        token_file: File | None = None,
        token: Callable[[], str] | None = None,
        api_key: str | None = None,
        web: str | Sequence[str] | None = None,
        principal: str = "",
        deadline_s: float = DEADLINE_DEFAULT_S,
    ) -> None:
        """Reads its files now, and connects at the first call. An argument that you leave out comes from its variable.

        Args:
            endpoints: The nodes, `host:port` each (`CONCLAVE_ENDPOINTS`).
            ca: A file with the authorities of the nodes (`CONCLAVE_CA`).
            cert: A file with the client's certificate (`CONCLAVE_CERT`).
            cert_key: A file with its private key (`CONCLAVE_CERT_KEY`).
            token_file: Instead of a certificate: a file with a token to log in with (`CONCLAVE_TOKEN_FILE`).
            token: Instead of a file: a function that returns a token. Another thread calls it for each login.
            api_key: Instead of a certificate: the secret of an API key. The client can then only use keys.
            web: The web ports of the nodes, for logins and API keys (`CONCLAVE_WEB`).
            principal: Only needed if the token matches the bindings of several principals.
            deadline_s: How long a call may take, all attempts together.
        """
        pool = Pool(_config.endpoints(endpoints, web, api_key is not None))
        identity = _config.identity(
            ca=ca,
            cert=cert,
            cert_key=cert_key,
            token_file=token_file,
            token=token,
            api_key=api_key,
            web=web,
            principal=principal,
            deadline_s=deadline_s,
        )
        self._set_caller(SharingCaller(pool, identity, deadline_s))
        self._kids = {}

    def with_deadline(self, deadline_s: float) -> "AsyncClient":
        """Returns this client with another deadline. Both clients share their connections and their login."""
        return self._with(replace(self._caller, deadline_s=deadline_s))

    def with_regions(self, *regions: "AsyncClient") -> "AsyncClient":
        """Returns this client of a home, with clients of its regions. It shares their connections and their logins.

        A use of a key goes to the cluster that answers first, and to the others if that cluster has no lease, is down,
        or lacks the key. Reads and changes of keys go to this client's cluster, and to the others if it is down or is
        no longer home. A change goes on only if it has certainly done nothing. A read that a region answers is no
        acknowledgement of a change. The deadline of this client counts for all clusters together.
        """
        return self._with(RegionalCaller.of(self._caller, *(it._caller for it in regions)))

    def node(self, endpoint: str) -> "AsyncClient":
        """Returns a client that calls only one node: for example, to seal this node or to get its status."""
        return self._with(SharingCaller(Pool([endpoint]), self._caller.identity, self._caller.deadline_s))

    async def close(self) -> None:
        """Closes the connections, when their calls have ended. A later call connects again."""
        self._caller.close()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"AsyncClient({','.join(self._caller.pool.endpoints)!r})"

    def _with(self, caller: SharingCaller) -> "AsyncClient":
        client = copy.copy(self)
        client._set_caller(caller)
        return client
