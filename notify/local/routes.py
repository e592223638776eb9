"""What ``notify up`` says about where messages go."""

from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from notify.config import Settings
from notify.config.destinations import destination, is_sandbox, listed_providers
from notify.config.providers import reports_clicks
from notify.config.types import is_loopback


def real_channels(settings: Settings, environ: Mapping[str, str]) -> list[str]:
    """The channels whose messages can reach people."""
    return [
        name
        for name, channel in settings.channels.items()
        if name != "webhook" and not all(is_sandbox(e, environ) for e in listed_providers(channel))
    ]


def route_lines(settings: Settings, environ: Mapping[str, str]) -> Iterator[str]:
    """Yields a heading, and a line for each channel that has providers."""
    yield "\nWhere messages go:"
    for name, channel in settings.channels.items():
        places: dict[str, list[str]] = {}
        for provider in listed_providers(channel):
            places.setdefault(destination(provider, environ), []).append(provider.name)
        text = "; ".join(f"{place} ({', '.join(names)})" for place, names in places.items())
        if text:
            yield f"  {name:<8} {text}"
    if not real_channels(settings, environ):
        yield 'To send real messages, see "notify providers add --help".'


def link_warnings(settings: Settings, environ: Mapping[str, str]) -> Iterator[str]:
    """Yields a warning for each URL on this machine that a real provider's messages depend on."""
    real = " and ".join(real_channels(settings, environ))
    channels = settings.channels.values()
    awaits_clicks = any(reports_clicks(each) for own in channels for each in own.providers)
    for key, url, effect in (
        ("links.url", settings.links.url, "recipients cannot open unsubscribe or preference links"),
        ("receipts.url", settings.receipts.url, "a vendor cannot post receipts"),
    ):
        # "notify up" sets this variable for the sandbox's receipts. No vendor's clicks reach it.
        is_ours = key == "receipts.url" and "NOTIFY_RECEIPTS_URL" in environ and not awaits_clicks
        if real and url and not is_ours and is_loopback(urlsplit(url).hostname or ""):
            yield (
                f"{key} leads to localhost ({url}), so for real {real} messages, {effect}; set it"
                " to a public URL in notify.toml"
            )
