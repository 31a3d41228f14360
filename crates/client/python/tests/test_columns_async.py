"""Encrypted columns in an `AsyncSession`."""

import asyncio
import threading
from typing import Any

from columns import ColumnCase, CountingClient, Customer, OnPostgres, Order
from harness import PATIENCE_S
from sqlalchemy import select
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import selectinload

from conclave import AsyncClient, errors
from conclave.sqlalchemy import encrypt_column


class WaitingClient(CountingClient):
    """Decrypts only when the event loop runs meanwhile."""

    loop: asyncio.AbstractEventLoop

    def decrypt_many(self, items: Any) -> Any:
        has_run = threading.Event()
        self.loop.call_soon_threadsafe(has_run.set)
        assert has_run.wait(PATIENCE_S), "the event loop is blocked"
        return super().decrypt_many(items)


class Async(ColumnCase):
    def test_with_an_async_client(self) -> None:
        async def run() -> None:
            async with AsyncClient() as client:
                await self.use(client)

        asyncio.run(run())

    def test_a_synchronous_client_does_not_block_the_event_loop(self) -> None:
        async def run() -> None:
            client.loop = asyncio.get_running_loop()
            await self.use(client)

        self.client = client = WaitingClient()
        write, search, refresh, stream = ["mac", "encrypt"] * 2, ["mac", "decrypt"], ["decrypt"], ["decrypt"] * 2
        with client, self.calls(*write, *search, *refresh, *stream, "decrypt", "mac", "encrypt"):
            asyncio.run(run())

    def test_a_synchronous_session_refuses_an_async_client(self) -> None:
        self.sessions.configure(info={"conclave": AsyncClient()})
        self.assertRaisesRegex(errors.ConfigError, "give it a Client", self.store, self.customer("ann"))

    async def use(self, client: object) -> None:
        engine = create_async_engine(self.url.replace("sqlite:", "sqlite+aiosqlite:"))
        try:
            async with AsyncSession(engine, info={"conclave": client}) as session:
                session.add_all([self.customer("ann", orders=[Order(address="a")]), self.customer("bob")])
                await session.commit()
                search = select(Customer).filter_by(tenant=self.tenant, email="ann@example.com")
                ann = (await session.scalars(search.options(selectinload(Customer.orders)))).one()
                self.assertEqual((ann.email, ann.orders[0].address), ("ann@example.com", "a"))
                await session.refresh(ann, ["email"])
                self.assertEqual(ann.email, "ann@example.com")
                await session.close()
                stream = await session.stream_scalars(select(Customer).execution_options(yield_per=1))
                self.assertEqual({it.email async for it in stream}, {"ann@example.com", "bob@example.com"})
                await session.commit()
                self.assertEqual((await session.run_sync(encrypt_column, Customer.email)).visited, 2)
        finally:
            await engine.dispose()


class AsyncOnPostgres(Async, OnPostgres):
    pass
