"""Checks that this host's libcurl is fit for the providers that speak HTTP/2."""

from notify.config import ProfileProvider, Settings
from notify.providers.pycurl_internals import http2_problem


def libcurl_problems(settings: Settings) -> list[str]:
    """Returns a line for each configured provider that needs a better libcurl."""
    problem = http2_problem()
    return [
        f"provider {provider.name}: {problem}"
        for channel in settings.channels.values()
        for provider in channel.providers
        if problem and isinstance(provider, ProfileProvider) and provider.profile.request.http2
    ]
