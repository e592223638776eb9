"""Finds a notification's route without blocking the worker's event loop.

A route is a notification's sender and destination (a country or an email domain). Workers track
failures by route, so that a provider which refuses one country loses only that traffic. For most
phone numbers, the calling code gives the destination. But +1 and +7 are shared by several
countries, and telling those apart needs numbering plans that are slow to load. This module looks
such numbers up in a thread, and caches the results.
"""

from typing import Final

from notify.core.channels import has_phone_numbers
from notify.core.notification import Notification
from notify.formats.recipients import country_of
from notify.formats.recipients.routes import SHARED_CODES, Route, route_of
from notify.runtime.loop import in_thread

# A cache of the country for each prefix, such as "+1876". There are at most 2,000 such prefixes.
_COUNTRIES: Final[dict[str, str]] = {}


def find_route(notification: Notification) -> Route:
    """Returns the notification's route, using a thread only for a prefix that is not cached."""
    number = notification.recipient
    is_phone = has_phone_numbers(notification.channel)
    if not (is_phone and number.startswith(SHARED_CODES)):
        return route_of(notification)
    if (country := _COUNTRIES.get(number[:5])) is None:
        country = in_thread(country_of, number)
        # Do not cache the result for an invalid number, since others with its prefix may be valid.
        if not country.isupper():
            return route_of(notification)
        _COUNTRIES[number[:5]] = country
    return route_of(notification, country)
