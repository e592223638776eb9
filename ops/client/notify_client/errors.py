"""The client's exceptions, and which one each of the API's problems becomes."""

from collections.abc import Mapping
from typing import Any, ClassVar, Final


class NotifyError(Exception):
    """The base class of all errors.

    ``id`` is the notification's id, ``type`` the API's name for the problem, and ``fields`` maps
    each invalid field to what is wrong with it. If ``retryable`` is true, the same call can
    succeed later, and is safe to repeat with that id. If ``foreign`` is true, the response came
    from another server, such as a proxy.
    """

    retryable: ClassVar[bool] = False

    def __init__(
        self,
        message: str,
        *,
        id: str | None = None,
        type: str | None = None,
        fields: Mapping[str, str] | None = None,
        retry_after: float = 0.0,
        foreign: bool = False,
    ) -> None:
        super().__init__(message)
        self.id = id
        self.type = type
        self.fields = dict(fields or {})
        self.retry_after = retry_after
        self.foreign = foreign


class InvalidRequest(NotifyError):
    """The request is invalid or too large. Nothing was sent."""


class IdReused(InvalidRequest):
    """The id belongs to a notification with other content. This one was not sent."""


class NotAllowed(NotifyError):
    """The API key is wrong or lacks a permission."""


class NotFound(NotifyError):
    """The application has no notification or sequence with this id, or no such person exists."""


class TooLate(NotifyError):
    """The notification can no longer be cancelled, or a newer change to a person exists.

    With the ``type`` "sequence-cancelled", the sequence can no longer be acknowledged.
    """


class RateLimited(NotifyError):
    """The API key's rate limit is exceeded."""

    retryable = True


class Unavailable(NotifyError):
    """Notify did not respond, or has an outage. The notification may or may not be queued."""

    retryable = True


class InvalidCallback(NotifyError):
    """A callback is forged, too old or malformed."""


_BY_STATUS: Final[dict[int, type[NotifyError]]] = {
    401: NotAllowed,
    403: NotAllowed,
    404: NotFound,
    409: TooLate,
    429: RateLimited,
}


def from_problem(problem: Mapping[str, Any], retry_after: float = 0.0) -> NotifyError:
    """Returns the exception for an RFC 9457 problem of the API."""
    name, status = problem["type"].rpartition("/")[2], problem["status"]
    kind = _BY_STATUS.get(status, Unavailable if status >= 500 else InvalidRequest)
    fields = {
        each.get("parameter") or each.get("pointer", "").removeprefix("#/"): each["detail"]
        for each in problem.get("errors") or ()
    }
    return (IdReused if name == "id-reused" else kind)(
        problem["detail"],
        id=problem.get("id"),
        type=name,
        fields=fields,
        retry_after=retry_after,
        foreign=problem["type"] != f"/problems/{name}",
    )
