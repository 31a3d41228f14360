"""The client's methods for the lifecycle of keys, and for their labels and aliases."""

import re
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from datetime import timedelta, timezone
from hashlib import sha256

from grpc import StatusCode

from conclave import v1
from conclave._erasure import AWAITED, Erasure
from conclave._items import PERSON_DIGITS, Pairs, as_enum, as_pairs
from conclave.errors import AlreadyExists, FailedPrecondition, NotFound, PermissionDenied

from . import services
from .base import _Base

ERASED = (v1.KEY_STATE_DESTROY_SCHEDULED, v1.KEY_STATE_DESTROYED)
_PERSON_KEY = re.compile(rf"(?!.*/released/).*/[0-9a-f]{{{PERSON_DIGITS}}}")


class _Keys(_Base):
    async def create_key(
        self,
        name: str,
        algorithm: str = "aes-256-gcm",
        *,
        protection: str = "software",
        labels: Pairs = None,
        rotate_every: timedelta | None = None,
        exportable: bool = False,
        pre_active: bool = False,
    ) -> v1.Key:
        """Creates a key. The first part of its name is the keyring. With `pre_active`, it waits for `activate_key`."""
        request = v1.CreateKeyRequest(
            name=name,
            algorithm=as_enum(v1.Algorithm, algorithm),
            protection=as_enum(v1.Protection, protection),
            labels=as_pairs(labels, "labels"),
            rotation_period=rotate_every,
            exportable=exportable,
            pre_active=pre_active,
        )
        return await self.key_service.create_key(request)

    async def get_key(self, name: str) -> v1.Key:
        """Returns a key with its versions."""
        return await self.key_service.get_key(v1.GetKeyRequest(name=name))

    async def list_keys(
        self, prefix: str = "", *, labels: Pairs = None, state: str | None = None
    ) -> AsyncIterator[v1.Key]:
        """Yields the keys that you may see and that meet all conditions, from all pages."""
        filters = [v1.LabelFilter(name=name, value=value) for name, value in (labels or {}).items()]
        request = v1.ListKeysRequest(prefix=prefix, labels=filters, state=as_enum(v1.KeyState, state))
        while True:
            page = await self.key_service.list_keys(request)
            for key in page.keys:
                yield key
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def get_public_key(self, name: str, *, version: int = 0) -> v1.PublicKey:
        """Returns the public half of a version, as `der`, `pem` and `jwk`."""
        return await self.key_service.get_public_key(v1.GetPublicKeyRequest(name=name, version=version))

    async def rotate_key(self, name: str) -> v1.Key:
        """Makes a new primary version. Older versions still decrypt."""
        return await self.key_service.rotate_key(v1.RotateKeyRequest(name=name))

    async def set_key_rotation(self, name: str, every: timedelta | None) -> v1.Key:
        """Sets the rotation period: an hour to ten years. With `None`, the key is only rotated by hand."""
        return await self.key_service.set_key_rotation(v1.SetKeyRotationRequest(name=name, rotation_period=every))

    async def update_key_labels(self, name: str, labels: Pairs = None, *, remove: Iterable[str] = ()) -> v1.Key:
        """Adds or changes `labels`, and removes the labels that `remove` names. The other labels stay."""
        names = [remove] if isinstance(remove, str) else remove
        request = v1.UpdateKeyLabelsRequest(name=name, set=as_pairs(labels, "labels"), remove=names)
        return await self.key_service.update_key_labels(request)

    # States

    async def activate_key(self, name: str, *, version: int = 0) -> v1.Key:
        """Puts a pre-active key or version into service."""
        return await self.key_service.activate_key(v1.TransitionRequest(name=name, version=version))

    async def suspend_key(self, name: str, *, version: int = 0) -> v1.Key:
        """Until it is resumed, the key or version protects nothing new. It still decrypts and verifies."""
        return await self.key_service.suspend_key(v1.TransitionRequest(name=name, version=version))

    async def resume_key(self, name: str, *, version: int = 0) -> v1.Key:
        """Puts a suspended key or version back into service."""
        return await self.key_service.resume_key(v1.TransitionRequest(name=name, version=version))

    async def disable_key(self, name: str, *, version: int = 0) -> v1.Key:
        """Stops every use of a key or version until it is enabled."""
        return await self.key_service.disable_key(v1.TransitionRequest(name=name, version=version))

    async def enable_key(self, name: str, *, version: int = 0) -> v1.Key:
        """Gives a disabled key or version the state that it had before."""
        return await self.key_service.enable_key(v1.TransitionRequest(name=name, version=version))

    async def deactivate_key(self, name: str, *, version: int = 0) -> v1.Key:
        """Ends all use of a key or version for ever."""
        return await self.key_service.deactivate_key(v1.TransitionRequest(name=name, version=version))

    async def mark_key_compromised(self, name: str, *, version: int = 0) -> v1.Key:
        """The key or version protects nothing new. Reading its data needs the permission `use-compromised`."""
        return await self.key_service.mark_key_compromised(v1.TransitionRequest(name=name, version=version))

    # Destruction

    async def destroy_key(
        self, name: str, *, version: int = 0, after: timedelta | None = None, force: bool = False
    ) -> v1.Key:
        """Stops every use of a key or version, and destroys it `after` 1 to 90 days: 30 by default.

        Without `force`, the cluster refuses if the key was used recently, or wraps registered data keys.
        """
        request = v1.ScheduleKeyDestructionRequest(name=name, version=version, waiting_period=after, force=force)
        return await self.key_service.schedule_key_destruction(request)

    async def cancel_key_destruction(self, name: str, *, version: int = 0) -> v1.Key:
        """A key or version that was in service is then disabled: `enable_key` brings it back."""
        return await self.key_service.cancel_key_destruction(v1.TransitionRequest(name=name, version=version))

    async def get_destruction_certificate(self, name: str, *, version: int = 0) -> v1.DestructionCertificate:
        """Returns the proof that a key or version is destroyed. Before that, the reason is `NOT_DESTROYED`."""
        request = v1.GetDestructionCertificateRequest(name=name, version=version)
        return await self.key_service.get_destruction_certificate(request)

    async def erase(self, name: str, *, after: timedelta | None = None, create: bool = False) -> Erasure:
        """Stops every use of a key, even if it was just used, and destroys it `after` 1 to 90 days: 30 by default.

        Repeat the call until the result has the certificate. A repetition keeps the date. When the call returns, no
        node and no region uses the key any more. Otherwise it raises `Unavailable`, perhaps with `REGIONS_PENDING`.

        With `create`, a missing key is created and erased, so that no value can move to it later. This also happens
        if a model of this process is moving an encrypted column to such keys, with `previous`.

        After a takeover or a restore, a site that has not returned may have a key that this one lacks. For a missing
        key, the call then raises `FailedPrecondition` with `REGION_STATE`, also with `create`. If both sites had made a
        key for this person, the call erases both. The second has its own certificate, and the name
        `KEYRING/released/HASH/ID`, with 32 digits of the SHA-256 of the first name.
        """
        # For a key that is stopped or gone, home waits for the regions, as for a change. A region would not wait.
        home, request = services.KeyService(self._caller.without_regions()), v1.GetKeyRequest(name=name)
        try:
            key = await home.get_key(request)
        except NotFound as missing:
            if missing.is_in_split:
                refusal = FailedPrecondition(f"nothing was erased: {missing.message}", "REGION_STATE")
                refusal.code, refusal.endpoint = StatusCode.FAILED_PRECONDITION, missing.endpoint
                raise refusal from missing
            if not create and not any(names.fullmatch(name) for names in list(AWAITED.values())):
                return Erasure(name, "no-key")
            with suppress(AlreadyExists):
                await self.create_key(name)
            key = await home.get_key(request)
        if key.state not in ERASED:
            try:
                key = await self.destroy_key(name, after=after, force=True)
            except FailedPrecondition:
                # Another caller may have been faster.
                key = await home.get_key(request)
                if key.state not in ERASED:
                    raise
        twins = [await self.erase(twin.name, after=after) for twin in await self._twins(home, key.name)]
        at = max([key.destruction.at.ToDatetime(timezone.utc), *(twin.at for twin in twins if twin.at)])
        if key.state == v1.KEY_STATE_DESTROY_SCHEDULED or any(twin.state == "scheduled" for twin in twins):
            return Erasure(key.name, "scheduled", at)
        return Erasure(key.name, "destroyed", at, await self.get_destruction_certificate(name))

    async def _twins(self, home: services.KeyService, name: str) -> list[v1.Key]:
        """If two sites have each made a key for one person, their merge has renamed the second one."""
        if not _PERSON_KEY.fullmatch(name):
            return []
        prefix = f"{name.partition('/')[0]}/released/{sha256(name.encode()).hexdigest()[:32]}/"
        try:
            return list((await home.list_keys(v1.ListKeysRequest(prefix=prefix))).keys)
        except PermissionDenied:
            return []  # The caller has rights on this one key only.

    # Aliases

    async def create_alias(self, alias: str, key: str) -> v1.Alias:
        """Gives a key another name in its keyring. An alias works wherever a key is used or read."""
        return await self.key_service.create_alias(v1.CreateAliasRequest(alias=alias, key=key))

    async def update_alias(self, alias: str, key: str, *, expected_key: str = "") -> v1.Alias:
        """Moves an alias to another key. With `expected_key`, only if the alias still leads to that key."""
        request = v1.UpdateAliasRequest(alias=alias, key=key, expected_key=expected_key)
        return (await self.key_service.update_alias(request)).alias

    async def delete_alias(self, alias: str) -> None:
        """Deletes an alias. Its key stays."""
        await self.key_service.delete_alias(v1.DeleteAliasRequest(alias=alias))

    async def list_aliases(self, prefix: str = "", *, key: str = "") -> AsyncIterator[v1.Alias]:
        """Yields the aliases that you may see, from all pages."""
        request = v1.ListAliasesRequest(prefix=prefix, key=key)
        while True:
            page = await self.key_service.list_aliases(request)
            for alias in page.aliases:
                yield alias
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token
