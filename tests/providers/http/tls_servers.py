"""Servers behind TLS, and a provider for each."""

import ssl
from collections.abc import Callable

from notify.core.notification import Notification
from notify.providers import Provider, build_provider
from tests.support.providers.mail_peers import mail_server
from tests.support.providers.peers import OK, Serve, answering
from tests.support.providers.values import (
    hook,
    hook_settings,
    mail,
    mail_settings,
    sms,
    sms_settings,
)

Maker = Callable[[int, str | None], tuple[Provider, Notification]]


def _hook(port: int, ca: str | None) -> tuple[Provider, Notification]:
    provider = build_provider(hook_settings(ca_file=ca))
    return provider, hook(f"https://127.0.0.1:{port}/")


def _sms(port: int, ca: str | None) -> tuple[Provider, Notification]:
    return build_provider(sms_settings(f"https://127.0.0.1:{port}/", ca_file=ca)), sms()


def _mail(port: int, ca: str | None) -> tuple[Provider, Notification]:
    return build_provider(mail_settings(port, security="tls", ca_file=ca)), mail()


def _starttls(port: int, ca: str | None) -> tuple[Provider, Notification]:
    return build_provider(mail_settings(port, security="starttls", ca_file=ca)), mail()


MAKERS: list[Maker] = [_hook, _sms, _mail, _starttls]


def serving(make: Maker, tls: ssl.SSLContext) -> tuple[Serve, ssl.SSLContext | None]:
    if make is _starttls:
        return mail_server({"EHLO": b"250-peer\r\n250 STARTTLS\r\n"}, tls=tls), None
    return (mail_server() if make is _mail else answering(OK)), tls
