"""The client's methods for signatures, tokens and message authentication codes."""

import time
from collections.abc import Iterable, Mapping
from typing import Any

from conclave import _jwt, _uses, v1
from conclave._items import Data, Item, collect
from conclave._limits import KNOWN_KIDS_MAX, TOKEN_VERSIONS_MAX
from conclave.errors import CallError, InvalidArgument

from .base import _Base

VERIFYING = (v1.KEY_STATE_ACTIVE, v1.KEY_STATE_SUSPENDED)


class _Signatures(_Base):
    # The `kid` of each version that `verify_jwt` has seen, by key id and number. It is public, and never changes.
    _kids: dict[tuple[bytes, int], str]

    async def sign(
        self,
        key: str,
        message: Data | None = None,
        *,
        digest: Data | None = None,
        scheme: str | None = None,
        version: int = 0,
    ) -> v1.SignResponse:
        """Signs a message of up to 64 KiB, or the digest of a message. Keep `version` with `signature`."""
        return await self._caller.use(_uses.sign(key, version, scheme, _uses.message_or_digest(message, digest)))

    async def verify(
        self,
        key: str,
        message: Data | None = None,
        *,
        digest: Data | None = None,
        signature: Data,
        version: int = 0,
        scheme: str | None = None,
    ) -> None:
        """Raises `InvalidArgument`, with the reason `SIGNATURE_INVALID`, if the signature does not match."""
        await self._caller.use(_uses.verify(key, version, scheme, _uses.message_or_digest(message, digest), signature))

    # Codes

    async def mac(self, key: str, message: Data, *, version: int = 0) -> v1.GenerateMacResponse:
        """Makes the HMAC of a message of up to 64 KiB. Keep `version` with `mac`."""
        return await self._caller.use(_uses.MAC.use(Item(message, key, version=version)))

    async def mac_many(self, items: Iterable[Item]) -> list[v1.GenerateMacResponse | CallError]:
        """Like `mac`, with one call for each 1,024 items. An item that fails has its error in its place."""
        return await self._many(_uses.MAC, collect(items))

    async def verify_mac(self, key: str, message: Data, *, mac: Data, version: int = 0) -> None:
        """Raises `InvalidArgument`, with the reason `MAC_INVALID`, if the code does not match."""
        await self._caller.use(_uses.verify_mac(key, version, message, mac))

    # Tokens

    async def sign_jwt(self, key: str, claims: Mapping[str, Any], *, alg: str | None = None) -> str:
        """Returns a JWT with exactly these claims, as `conclave sign --jwt` does. Takes two calls.

        If a rule such as `allow jwks read on KEY` publishes the key, the earlier version signs after a rotation until
        caches of the JWKS have the new one. Otherwise the new version signs at once. Only an RSA key has a choice of
        `alg`: `RS256` by default, or for example `PS256`.
        """
        payload = _jwt.encode_claims(claims)
        public = await self.key_service.get_public_key(v1.GetPublicKeyRequest(name=key, for_tokens=True))
        schemes = _jwt.algs(key, public.algorithm)
        alg = alg or next(iter(schemes))
        if alg not in schemes:
            raise ValueError(f"key {key} cannot sign with {alg}: it has {', '.join(schemes)}")
        signed = f"{_jwt.encode_object({'alg': alg, 'kid': _jwt.kid(public), 'typ': 'JWT'})}.{payload}"
        # A rotation, or an alias that moves, must not come between the `kid` and the signature.
        made = await self.sign(public.name, signed.encode(), scheme=schemes[alg], version=public.version)
        return f"{signed}.{_jwt.encode(made.signature)}"

    async def verify_jwt(
        self, key: str, token: str, *, audience: str | None = None, issuer: str | None = None, leeway_s: float = 0
    ) -> dict[str, Any]:
        """Returns the claims of a JWT that one of the key's 256 newest versions has signed. Or raises `TokenError`.

        The token needs `exp`. If it has `aud`, you must give the `audience`. Each token takes two calls, so disabling
        a version ends its tokens at once. Those who have no access to the cluster verify with the JWKS.
        """
        parsed = _jwt.Token.parse(token)
        found = await self.key_service.get_key(v1.GetKeyRequest(name=key, without_waiting=True, for_use="Verify"))
        scheme = _jwt.algs(key, found.algorithm).get(parsed.alg)
        version = await self._version_with(parsed.kid, found) if scheme else None
        if version is None:
            raise _jwt.invalid(f"its alg and kid do not belong to key {key}")
        out_of_service = _jwt.invalid(f"version {version.number} of key {key} is out of service")
        is_in_service = found.state in VERIFYING and version.state in VERIFYING
        # The node is asked in any case, so that a refusal has its audit record.
        try:
            await self.verify(
                found.name, parsed.signed, signature=parsed.signature, version=version.number, scheme=scheme
            )
        except CallError as error:
            if not is_in_service:
                raise out_of_service from None
            if isinstance(error, InvalidArgument):
                raise _jwt.invalid("its signature does not match") from None
            raise
        if not is_in_service:
            raise out_of_service
        parsed.check_claims(audience, issuer, time.time(), leeway_s)
        return parsed.claims

    async def _version_with(self, kid: str, key: v1.Key) -> v1.KeyVersion | None:
        for version in reversed(key.versions[-TOKEN_VERSIONS_MAX:]):
            known = self._kids.get((key.key_id, version.number))
            if known is None and not version.lacks_material:
                request = v1.GetPublicKeyRequest(name=key.name, version=version.number)
                public = await self.key_service.get_public_key(request)
                if len(self._kids) >= KNOWN_KIDS_MAX:
                    self._kids.clear()
                known = self._kids[public.key_id, version.number] = _jwt.kid(public)
            if known == kid:
                return version
        return None
