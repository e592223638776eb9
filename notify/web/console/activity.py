"""Activity: the log of all notifications. Its filters are the parameters of its URL."""

from contextlib import suppress
from datetime import datetime, time, timedelta
from typing import Annotated, Any, Final

from fastapi import APIRouter, Query, Request, Response
from pydantic import BaseModel, Field, model_validator

from notify.core.channels import CHANNELS, channel_title
from notify.core.labels import TENANT_LABEL
from notify.core.lifecycle.record import Result, State
from notify.core.notification import MAX_LABELS
from notify.errors import InvalidInput, StoreUnavailable
from notify.formats.recipients.pasted import pasted_label, unwrapped
from notify.lookup.folding import list_folded
from notify.lookup.listing import UNLISTED_STATES, list_notifications
from notify.lookup.readings import check_label_names
from notify.stores.archive import RecordFilter
from notify.web.console.access import Viewer
from notify.web.console.names import row_values
from notify.web.console.pages import PAGE_SIZE, redirect_to_filters, render, used_filters
from notify.web.console.times import ZONE, read_bound
from notify.web.console.wording import upper_first
from notify.web.services import Services, ServicesDep

router = APIRouter()

FAILURES: Final = (State.FAILED, State.UNDELIVERED, State.UNKNOWN)
ANY_FAILURE: Final = ",".join(FAILURES)
_STATE_NAMES: Final[dict[str, str]] = {
    State.FAILED: "Failed before sending",
    State.SENT: "Sent, no receipt",
}
_PERIODS: Final = {
    "1h": "Last hour",
    "today": "Today",
    "yesterday": "Yesterday",
    "24h": "Last 24 hours",
    "7d": "Last 7 days",
}
_DAYS_AGO: Final = {"today": 0, "yesterday": 1}
# An id prefix with a digit is taken for an application only if so many notifications share it.
_SHARED_BY: Final = 20
_MAX_WITHOUT_KEY: Final = 8


class ActivityQuery(BaseModel):
    """``state`` may list several, with commas. ``internal`` adds callbacks and heartbeats, and
    ``runs`` the runs and digests whose messages are listed."""

    state: list[str] = Field(default=[], max_length=len(State))
    result: str = ""
    channel: str = ""
    application: str = ""
    period: str = ""
    template: str = ""
    provider: str = ""
    tenant: str = ""
    label: list[str] = Field(default=[], max_length=MAX_LABELS)
    since: str = ""
    until: str = ""
    internal: bool = False
    runs: bool = False
    after: str | None = None

    @model_validator(mode="before")
    @classmethod
    def _without_unused_fields(cls, given: dict[str, Any]) -> dict[str, Any]:
        used = used_filters(given)
        return used | {name: [*filter(None, given.get(name, ()))] for name in ("state", "label")}

    @property
    def filters(self) -> dict[str, Any]:
        return self.model_dump(exclude={"after"}, exclude_defaults=True)

    def to_filter(self) -> RecordFilter:
        """Raises ``InvalidInput`` with a ``field``."""
        try:
            states = [State(name) for each in self.state for name in each.split(",")]
        except ValueError:
            raise InvalidInput(
                f"must be one of {', '.join(_listed_states())}", field="state"
            ) from None
        if self.result and self.result not in [*Result]:
            raise InvalidInput(f"must be one of {', '.join(Result)}", field="result")
        if self.channel and self.channel not in CHANNELS:
            raise InvalidInput(f"must be one of {', '.join(CHANNELS)}", field="channel")
        if not all("=" in each for each in self.label):
            raise InvalidInput("must be NAME=VALUE", field="label")
        labels = dict(pasted_label(each).split("=", 1) for each in self.label)
        if len(labels) < len({*map(pasted_label, self.label)}):
            raise InvalidInput("must have only one value for each name", field="label")
        labels |= {TENANT_LABEL: unwrapped(self.tenant)} if self.tenant else {}
        since, until = self._bounds()
        asks_for_internal = self.internal or self.application or self.provider
        return RecordFilter(
            state=states,
            result=Result(self.result) if self.result else None,
            channel=self.channel or None,
            application=self.application or None,
            template=self.template or None,
            provider=self.provider or None,
            labels=labels,
            since=since,
            until=until,
            hide_internal=not (asks_for_internal or "callback" in labels),
            bounded=True,
            limit=PAGE_SIZE,
            cursor=self.after,
        )

    def _bounds(self) -> tuple[datetime | None, datetime | None]:
        """Returns the time that ``period``, ``since`` and ``until`` have in common."""
        starts = [read_bound("since", self.since)] if self.since else []
        ends = [read_bound("until", self.until)] if self.until else []
        if self.period in _DAYS_AGO:
            day = datetime.now(ZONE.get()).date() - timedelta(days=_DAYS_AGO[self.period])
            starts.append(datetime.combine(day, time.min, ZONE.get()))
            ends.append(datetime.combine(day + timedelta(days=1), time.min, ZONE.get()))
        elif self.period in _PERIODS:
            starts.append(read_bound("period", self.period))
        elif self.period:
            raise InvalidInput(f"must be one of {', '.join(_PERIODS)}", field="period")
        return max(starts, default=None), min(ends, default=None)


@router.post("/activity")
async def apply_filters(request: Request, user: Viewer) -> Response:
    return await redirect_to_filters(request)


@router.get("/activity")
def activity(
    request: Request, services: ServicesDep, user: Viewer, query: Annotated[ActivityQuery, Query()]
) -> Response:
    values: dict[str, Any] = {"query": query, "choices": filter_choices(services, query)}
    try:
        wanted = query.to_filter()
        read = list_notifications if query.runs else list_folded
        page = read(wanted, services.stores.records, services.schedules)
        if not (page.records or page.scheduled):  # A dead letter may have any label.
            check_label_names(dict(wanted.labels))
    except InvalidInput as error:
        field = error.field
        errors = {field: str(error)} if field != "cursor" else {"": "this page link is invalid"}
        return render(request, "activity.html", status=400, errors=errors, **values)
    values |= row_values(
        [*(each.record for each in page.scheduled), *page.records], services.stores
    )
    return render(request, "activity.html", page=page, wanted=wanted, **values)


def filter_choices(services: Services, query: ActivityQuery) -> dict[str, dict[str, str]]:
    """Returns the options of each list in the form, including a value that only the URL has."""
    settings = services.settings
    providers = [each.name for channel in settings.channels.values() for each in channel.providers]
    states = {each: _STATE_NAMES.get(each, upper_first(each)) for each in _listed_states()}
    choices: dict[str, dict[str, str]] = {
        "state": {ANY_FAILURE: "Any failure", **states},
        "channel": {each: channel_title(each) for each in settings.channels},
        "application": {each: each for each in application_names(services)},
        "result": {each: upper_first(each.replace("_", " ")) for each in Result},
        "period": _PERIODS,
        "template": {each: each for each in services.templates.names()},
        "provider": {each: each for each in sorted(providers)},
    }
    chosen = query.model_dump() | {"state": ",".join(query.state)}
    for name, options in choices.items():
        choices[name] = {"": "Any", **options}
        choices[name].setdefault(chosen[name], chosen[name].replace(",", ", "))
    return choices


def application_names(services: Services) -> list[str]:
    """Returns the names of API keys, and the busiest other id prefixes, as Python clients use."""
    names = {key.name for key in services.settings.api_keys.values()}
    with suppress(StoreUnavailable):
        others = [
            name
            for name, count in services.stores.records.recent_prefixes().items()
            if name not in names and (count >= _SHARED_BY or not any(map(str.isdigit, name)))
        ]
        names.update(others[:_MAX_WITHOUT_KEY])
    return sorted(names)


def _listed_states() -> list[str]:
    return [each.value for each in State if each not in UNLISTED_STATES]
