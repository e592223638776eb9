"""All scenarios, in the order in which they run."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from benching.against import Own
from benching.scenarios import (
    accounts,
    api,
    archiving,
    broadcast,
    broadcast_status,
    commands,
    console,
    content,
    cost,
    delivering,
    emailing,
    end_to_end,
    events,
    growth,
    inbox,
    memory,
    outbox,
    people,
    publishing,
    receipts,
    recovering,
    recurring,
    rendering,
    scale,
    schedules,
    second_tries,
    sequences,
    shipped,
    signed_email,
    small_site,
    smtp,
    starts,
    steady,
    storage,
    streams,
    urgent,
)
from benching.stage import Stage
from benching.values import Findings


@dataclass(frozen=True)
class Scenario:
    name: str
    title: str
    run: Callable[[Stage], Findings]
    by_default: bool = True
    own: Own | None = None
    """The contestants that ``--against`` compares with those of another commit."""
    paired: Callable[[Stage, Stage], Findings] | None = None
    """Instead, a comparison of its own. ``--against`` makes it by default, or on request."""


SCENARIOS: Final = (
    Scenario("shipped", "As shipped", shipped.run, own=shipped.own),
    Scenario("content", "Kept content", content.run, by_default=False),
    Scenario("second-tries", "Second tries", second_tries.run, by_default=False),
    Scenario("accounts", "Tenants' accounts", accounts.run, by_default=False),
    Scenario("deliver", "Delivering and recording", delivering.run, paired=delivering.compare),
    Scenario("api", "The HTTP API", api.run, paired=api.compare),
    Scenario("receipts", "Receipts in the API", receipts.run),
    Scenario("archive", "Receipts and purging in the archive", archiving.run),
    Scenario("end-to-end", "End to end", end_to_end.run, own=end_to_end.own),
    Scenario("cost", "Cost of one SMS", cost.run, own=cost.own),
    Scenario("urgent", "Urgent latency", urgent.run),
    Scenario("email", "Email", emailing.run, own=emailing.own),
    Scenario("signed", "Signed HTML email", signed_email.run, own=signed_email.own),
    Scenario("smtp", "Relaying by SMTP", smtp.run, by_default=False, paired=smtp.compare),
    Scenario("render", "Rendering HTML", rendering.run, own=rendering.own),
    Scenario("publish", "Publishing", publishing.run),
    Scenario("outbox", "The outbox", outbox.run, by_default=False),
    Scenario("people", "Runs for people", people.run, by_default=False, own=people.own),
    Scenario("broadcast", "A large broadcast", broadcast.run, by_default=False),
    Scenario(
        "status",
        "The status of a large broadcast",
        broadcast_status.run,
        by_default=False,
        own=broadcast_status.own,
    ),
    Scenario("events", "Events for endpoints", events.run, by_default=False),
    Scenario("scale", "Shards and parallel archivers", scale.run, by_default=False),
    Scenario("small", "A small site", small_site.run, by_default=False, own=small_site.own),
    Scenario("steady", "Everyday traffic", steady.run, by_default=False, paired=steady.run),
    Scenario("memory", "Memory", memory.run, by_default=False),
    Scenario("storage", "Storage", storage.run, by_default=False),
    Scenario("growth", "A hundred times the data", growth.run, by_default=False),
    Scenario("recover", "Recovery", recovering.run, by_default=False),
    Scenario("recurring", "A schedule for each user", recurring.run, by_default=False),
    Scenario("sequences", "Sequences", sequences.run, by_default=False),
    Scenario("starts", "Many starts of sequences", starts.run, by_default=False, own=starts.own),
    Scenario(
        "commands", "A large site's commands", commands.run, by_default=False, own=commands.own
    ),
    Scenario("schedules", "Schedules", schedules.run, by_default=False),
    Scenario(
        "console", "Searches and the console", console.run, by_default=False, paired=console.run
    ),
    Scenario("inbox", "Listing an inbox", inbox.run, by_default=False),
    Scenario("streams", "Idle event streams", streams.run, by_default=False),
)
