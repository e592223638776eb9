"""Which providers and which callback URL belong to each application, and a check of their use."""

from notify.core.channels import PHONE_CHANNELS
from notify.core.kinds import Kind
from tests.simulation.consent import Number
from tests.simulation.model import application_of

SHARED_SMS, DEDICATED_SMS = ("texts", "standby"), "bank-texts"
WHATSAPP = ("chats", "other-chats")
PERSONAL_CHANNELS = (*PHONE_CHANNELS, "email")


def callback_path(application):
    return f"/callback/{application}"


def numbers_on(channel, setup):
    """The numbers of a channel's providers, to which people can reply."""
    if channel == "whatsapp":
        return [*map(Number, WHATSAPP)]
    dedicated = [Number(DEDICATED_SMS, "bank", setup.stop_scope)] * setup.has_purposes
    return [*map(Number, SHARED_SMS), *dedicated]


def providers_for(notification, world, generation=1):
    """The providers that may send a message to a person, or the one that evaluates a run.

    A second try must not go to the provider that has reported the first as undelivered.
    """
    if world.observer.is_second_try(notification.id, generation):
        failed = [each.provider for each in world.observer.receipts[notification.id, 1][:1]]
        return [each for each in providers_for(notification, world) if each not in failed]
    if notification.channel == "person":
        return ("router",)
    if notification.channel == "email":
        return ("mails",)
    if notification.channel == "whatsapp":
        return WHATSAPP
    is_dedicated = world.setup.has_purposes and application_of(notification.id) == "bank"
    return (DEDICATED_SMS,) if is_dedicated else SHARED_SMS


def check_routes(world):
    model, observer = world.model, world.observer
    for id, deliveries in observer.deliveries.items():
        for each in deliveries:
            if each.notification.channel in PERSONAL_CHANNELS:
                used = {request.provider for request in each.requests}
                allowed = {*providers_for(each.notification, world, each.generation)}
                model.expect(used <= allowed, "went to a provider that is not for it", id)
    for id, paths in observer.callback_paths.items():
        wanted = {callback_path(each) for each in callbacks_of(id, model)}
        model.expect(paths <= wanted, "its callback went to the wrong place", id)


def callbacks_of(id, model):
    """The callbacks that the requests behind a notification have named."""
    own = model.published[id]
    if own.kind in (Kind.DIGEST, Kind.MESSAGE) and model.is_of_a_digest(id):
        # A digest takes its callback from one of its items, which may have left it since.
        targets = (e for e in model.targets.values() if e.workflow == own.template)
    else:
        targets = model.targets_behind(id)
    requests = {each.request for each in targets} | ({id} & model.requests.keys())
    return {model.requests[each].get("callback") for each in requests} - {None}
