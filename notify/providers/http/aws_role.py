"""The temporary credentials of an AWS role. Needs the extra ``aws``.

botocore finds and renews them. Its calls block and take no deadline, so they run in a thread of
their own, while sends continue with the previous credentials.
"""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import Any, Final

from botocore.config import Config
from botocore.exceptions import ClientError, NoCredentialsError
from botocore.session import Session

from notify.core.outcomes import Reason
from notify.providers.failures import login_failure
from notify.runtime.loop import Flag

# Seconds. botocore answers from memory until it begins to renew, minutes before the expiry.
_ASK_EVERY: Final = 5.0
_USABLE_FOR: Final = 60.0
_STS_TIMEOUT: Final = 5.0


@dataclass(kw_only=True, slots=True)
class _Lookup:
    """One call of botocore. Once it is ``done``, it has ``keys`` or a ``problem``."""

    done: Flag = field(default_factory=Flag)
    ended_at: float = -inf
    keys: Mapping[str, str] = field(default_factory=dict, repr=False)
    problem: str = ""


class AwsRole:
    """One provider's credentials, fetched on first use. Used by many threads or greenlets."""

    def __init__(self, region: str, proxy: str | None, clock: Callable[[], float]) -> None:
        self.region = region
        self._proxy = proxy
        self._clock = clock
        self._lock = threading.Lock()
        self._latest = self._successful = _Lookup()
        self._latest.done.set()
        self._discarded_at = -inf

    def credentials(
        self, timeout: float, refused: Mapping[str, str] | None = None
    ) -> Mapping[str, str]:
        """Returns the keys for the signer. Raises ``TemporaryFailure``.

        ``refused`` are keys that AWS has called expired. They are fetched again, but not for every
        send, because their source may have no others.
        """
        with self._lock:
            may_discard = abs(self._clock() - self._discarded_at) >= _ASK_EVERY
            if discard := may_discard and refused == self._successful.keys:
                self._discarded_at, self._successful = self._clock(), _Lookup()
                # botocore's session would return the same keys until their stated expiry.
                del self._session
            lookup, known = self._latest, self._successful
            if discard or (lookup.done.is_set() and self._age(lookup) >= _ASK_EVERY):
                lookup = _Lookup()
                threading.Thread(target=self._look_up, args=(lookup,), daemon=True).start()
                self._latest = lookup
        if self._age(known) < _USABLE_FOR:
            return known.keys
        if not lookup.done.wait(timeout):
            raise login_failure(Reason.CONNECTION_FAILED, "no AWS credentials: timed out")
        if lookup.problem:
            raise login_failure(Reason.PROVIDER_DENIED, f"no AWS credentials: {lookup.problem}")
        return lookup.keys

    def _age(self, lookup: _Lookup) -> float:
        """A clock that was set back must not delay the renewal."""
        return abs(self._clock() - lookup.ended_at)

    def _look_up(self, lookup: _Lookup) -> None:
        try:
            source = self._session.get_credentials()
            if source is None:
                raise NoCredentialsError
            found = source.get_frozen_credentials()
            token = {"session_token": found.token} if found.token else {}
            lookup.keys = {"key_id": found.access_key, "secret": found.secret_key, **token}
        except Exception as error:  # botocore also lets errors of files and parsers through.
            lookup.problem = _describe(error)
        lookup.ended_at = self._clock()
        with self._lock:
            if lookup.keys and lookup is self._latest:
                self._successful = lookup
        lookup.done.set()

    @cached_property
    def _session(self) -> Any:
        session = Session()
        session.set_config_variable("region", session.get_config_variable("region") or self.region)
        session.set_default_client_config(
            Config(
                connect_timeout=_STS_TIMEOUT,
                read_timeout=_STS_TIMEOUT,
                retries={"total_max_attempts": 2},
                proxies={"https": self._proxy} if self._proxy else None,
            )
        )
        return session


def _describe(error: Exception) -> str:
    """Names the cause without the error's message, which may quote a token."""
    if isinstance(error, NoCredentialsError):
        return "this process has no role"
    if isinstance(error, ClientError):
        code = str(error.response.get("Error", {}).get("Code"))
        if code.isalnum() and len(code) <= 40:
            return f"STS responded with {code}"
    return type(error).__name__
