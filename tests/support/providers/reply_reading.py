"""Reads a vendor's request as the API does, without a process."""

from notify.providers.receipts.reading import read_events
from notify.providers.receipts.replies import read_reply
from tests.support.providers.receipt_examples import provider_named


def read_replies(settings, name, request, id="", **changes):
    """Returns all results. Signatures count only if ``changes`` gives the provider secrets."""
    scope, provider = provider_named(settings, name)
    provider = provider.model_copy(update={"replies_callback": "desk", "secrets": {}} | changes)
    scope = scope._replace(id=id)
    return [
        result
        for event in read_events(request, provider, provider.receipt_spec)
        for result in read_reply(event, provider, scope, settings, request.received_at)
    ]
