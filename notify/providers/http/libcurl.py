"""Checks that this host's libcurl is fit for the providers that speak HTTP/2."""

from notify.config import ProfileProvider, Settings


def libcurl_problems(settings: Settings) -> list[str]:
    """Returns a line for each configured provider that needs a better libcurl."""
    names = [
        provider.name
        for channel in settings.channels.values()
        for provider in channel.providers
        if isinstance(provider, ProfileProvider) and provider.profile.request.http2
    ]
    if not names:
        return []
    # Imported here, because the console runs this check, and otherwise needs no libcurl.
    from notify.providers.http.pycurl_internals import http2_problem

    problem = http2_problem()
    return [f"provider {name}: {problem}" for name in names] if problem else []
