"""Finds a notification's route on the worker's event loop."""

from typing import Final

from notify.core.channels import has_phone_numbers
from notify.core.notification import Notification
from notify.formats.recipients import country_of
from notify.formats.recipients.routes import SHARED_CODES, Route, route_of
from notify.runtime.loop import in_thread

# The country of each prefix of the shared calling codes, of which there are 2,000.
_COUNTRIES: Final[dict[str, str]] = {}


def find_route(notification: Notification) -> Route:
    """Returns the route. The numbering plans load in a thread, and only if a number needs them."""
    number = notification.recipient
    is_phone = has_phone_numbers(notification.channel)
    if not (is_phone and number.startswith(SHARED_CODES)):
        return route_of(notification)
    if (country := _COUNTRIES.get(number[:5])) is None:
        country = in_thread(country_of, number)
        if not country.isupper():  # an invalid number says nothing about the others
            return route_of(notification)
        _COUNTRIES[number[:5]] = country
    return route_of(notification, country)
