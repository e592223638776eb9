"""The client for asyncio: each call is that of ``Client``, in a thread."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextvars import copy_context
from functools import wraps
from typing import Any, Concatenate, Final, Generic, Literal, ParamSpec, Self, TypeVar, overload
from uuid import UUID

from notify_client.client import Client
from notify_client.endpoints import Endpoints
from notify_client.inbox import Inbox
from notify_client.per_process import PerProcess
from notify_client.schedules import Schedules
from notify_client.sequences import SequenceStatus
from notify_client.tenants import Tenants
from notify_client.topics import Topics

_P = ParamSpec("_P")
_R = TypeVar("_R")
_Sync = TypeVar("_Sync")
_END: Final[Any] = object()


class _Threaded(Generic[_Sync]):
    def __init__(self, sync: _Sync, threads: PerProcess[Executor]) -> None:
        self._sync, self._threads = sync, threads

    async def _run(self, call: Callable[[], _R]) -> _R:
        # The context has the caller's trace, if `requests` is instrumented.
        return await asyncio.wrap_future(self._threads.get().submit(copy_context().run, call))


def _awaited(
    method: Callable[Concatenate[Any, _P], _R],
) -> Callable[Concatenate[Any, _P], Coroutine[Any, Any, _R]]:
    """Returns a coroutine method with the signature and the docstring of ``method``."""

    async def call(self: _Threaded[Any], /, *args: _P.args, **kwargs: _P.kwargs) -> _R:
        # By name, because the fake overrides some methods.
        return await self._run(lambda: getattr(self._sync, method.__name__)(*args, **kwargs))

    wraps(method)(call)
    return call


def _iterated(
    method: Callable[Concatenate[Any, _P], Iterator[_R]],
) -> Callable[Concatenate[Any, _P], AsyncIterator[_R]]:
    """Like ``_awaited``, for a list. Any step may fetch a page, so each runs in a thread."""
    start = _awaited(method)

    async def iterate(
        self: _Threaded[Any], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> AsyncIterator[_R]:
        items = await start(self, *args, **kwargs)
        while (item := await self._run(lambda: next(items, _END))) is not _END:
            yield item

    wraps(method)(iterate)
    return iterate


class AsyncInbox(_Threaded[Inbox]):
    """``AsyncClient.inbox``."""

    list = _awaited(Inbox.list)
    poll = _awaited(Inbox.poll)
    unread_count = _awaited(Inbox.unread_count)
    mark_read = _awaited(Inbox.mark_read)
    mark_all_read = _awaited(Inbox.mark_all_read)
    archive = _awaited(Inbox.archive)
    unarchive = _awaited(Inbox.unarchive)
    delete = _awaited(Inbox.delete)
    url = _awaited(Inbox.url)


class AsyncSchedules(_Threaded[Schedules]):
    """``AsyncClient.schedules``."""

    put = _awaited(Schedules.put)
    get = _awaited(Schedules.get)
    pause = _awaited(Schedules.pause)
    resume = _awaited(Schedules.resume)
    delete = _awaited(Schedules.delete)
    list = _iterated(Schedules.list)


class AsyncTenants(_Threaded[Tenants]):
    """``AsyncClient.tenants``."""

    put = _awaited(Tenants.put)
    update = _awaited(Tenants.update)
    get = _awaited(Tenants.get)
    delete = _awaited(Tenants.delete)
    list = _iterated(Tenants.list)
    set_account = _awaited(Tenants.set_account)
    account = _awaited(Tenants.account)
    accounts = _awaited(Tenants.accounts)
    delete_account = _awaited(Tenants.delete_account)
    set_texts = _awaited(Tenants.set_texts)
    texts = _awaited(Tenants.texts)
    delete_texts = _awaited(Tenants.delete_texts)


class AsyncEndpoints(_Threaded[Endpoints]):
    """``AsyncClient.endpoints``."""

    create = _awaited(Endpoints.create)
    get = _awaited(Endpoints.get)
    list = _awaited(Endpoints.list)
    update = _awaited(Endpoints.update)
    delete = _awaited(Endpoints.delete)
    rotate = _awaited(Endpoints.rotate)
    secret = _awaited(Endpoints.secret)
    test = _awaited(Endpoints.test)
    deliveries = _iterated(Endpoints.deliveries)
    resend = _awaited(Endpoints.resend)


class AsyncTopics(_Threaded[Topics]):
    """``AsyncClient.topics``."""

    add = _awaited(Topics.add)
    remove = _awaited(Topics.remove)
    delete = _awaited(Topics.delete)
    subscribers = _iterated(Topics.subscribers)
    of_person = _iterated(Topics.of_person)


class AsyncClient(_Threaded[Client]):
    """Has the arguments and methods of ``Client``, for asyncio. Create one and keep it.

    Await each method, and use ``async for`` where ``Client`` returns an iterator. Up to
    ``concurrency`` calls run at once, in the client's own threads; further ones wait their turn.
    Cancelling a task does not stop a call that has begun, so its notification may still be sent.
    """

    def __init__(
        self,
        url: str | None = None,
        key: str | None = None,
        *,
        timeout: float = 15.0,
        retry_for: float = 30.0,
        concurrency: int = 64,
    ) -> None:
        if concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        client = Client(url, key, timeout=timeout, retry_for=retry_for)
        client._transport.keep_connections(concurrency)
        # In an outage, retries would fill the loop's own threads, which also resolve host names.
        super().__init__(
            client, PerProcess(lambda: ThreadPoolExecutor(concurrency, "notify-client"))
        )

    @property
    def sync(self) -> Client:
        """The ``Client`` that makes the calls, for code that needs one, as the outbox's relay."""
        return self._sync

    @property
    def inbox(self) -> AsyncInbox:
        return AsyncInbox(self._sync.inbox, self._threads)

    @property
    def schedules(self) -> AsyncSchedules:
        return AsyncSchedules(self._sync.schedules, self._threads)

    @property
    def tenants(self) -> AsyncTenants:
        return AsyncTenants(self._sync.tenants, self._threads)

    @property
    def endpoints(self) -> AsyncEndpoints:
        return AsyncEndpoints(self._sync.endpoints, self._threads)

    @property
    def topics(self) -> AsyncTopics:
        return AsyncTopics(self._sync.topics, self._threads)

    send = _awaited(Client.send)
    send_email = _awaited(Client.send_email)
    send_to = _awaited(Client.send_to)
    send_event = _awaited(Client.send_event)
    send_many = _awaited(Client.send_many)
    broadcast = _awaited(Client.broadcast)
    broadcast_status = _awaited(Client.broadcast_status)
    missed_runs = _iterated(Client.missed_runs)
    cancel_broadcast = _awaited(Client.cancel_broadcast)
    start_sequence = _awaited(Client.start_sequence)
    start_sequences = _awaited(Client.start_sequences)
    sequence = _awaited(Client.sequence)
    cancel_sequence = _awaited(Client.cancel_sequence)
    preview = _awaited(Client.preview)
    status = _awaited(Client.status)
    content = _awaited(Client.content)
    cancel = _awaited(Client.cancel)
    cancel_labelled = _awaited(Client.cancel_labelled)
    notifications = _iterated(Client.notifications)
    search = _iterated(Client.search)
    changes = _awaited(Client.changes)
    usage = _awaited(Client.usage)
    suppress = _awaited(Client.suppress)
    suppression = _awaited(Client.suppression)
    suppressions = _iterated(Client.suppressions)
    unsuppress = _awaited(Client.unsuppress)
    put_person = _awaited(Client.put_person)
    update_person = _awaited(Client.update_person)
    person = _awaited(Client.person)
    erase_person = _awaited(Client.erase_person)
    set_preferences = _awaited(Client.set_preferences)
    preferences = _awaited(Client.preferences)
    categories = _awaited(Client.categories)
    links = _awaited(Client.links)
    add_device = _awaited(Client.add_device)
    remove_device = _awaited(Client.remove_device)
    close = _awaited(Client.close)

    # A ParamSpec would keep only the first overload.
    @overload
    async def acknowledge(
        self, id: str | UUID, *, missing_ok: Literal[False] = ...
    ) -> SequenceStatus: ...

    @overload
    async def acknowledge(self, id: str | UUID, *, missing_ok: bool) -> SequenceStatus | None: ...

    async def acknowledge(
        self, id: str | UUID, *, missing_ok: bool = False
    ) -> SequenceStatus | None:
        """See ``Client.acknowledge``."""
        return await self._run(lambda: self._sync.acknowledge(id, missing_ok=missing_ok))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
