"""``notify api``: serves the API and the console with uvicorn, and SMTP with aiosmtpd.

Each has a thread with its own event loop, and so its own pool of threads for handlers: slow pages
cannot take the threads that sending needs. The main thread takes the signals, follows the file of
API keys, and feeds systemd's watchdog while every loop runs.
"""

import logging
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final

from fastapi import FastAPI

from notify.config import Settings
from notify.config.platform import require_shared_archive
from notify.runtime.telemetry.jobs import Jobs
from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.memory import release_large_buffers, tune_garbage_collector
from notify.runtime.telemetry.reloading import Reloader, adopt_log, adoptable, start_log
from notify.runtime.telemetry.systemd import Reporter, tell_stopping
from notify.stores.clock import following_clock
from notify.stores.losses.sharing import announcing_archive
from notify.web.api.app import build_api
from notify.web.api.inbox_events import HeldStreams
from notify.web.api_key_file import KeyFile, with_current_keys
from notify.web.console.app import build_console
from notify.web.monitoring import RequestMonitor
from notify.web.services import Services, open_services
from notify.web.sockets import address_of, configured_addresses, listening_at, open_sockets
from notify.web.uvicorn_internals import WebServer

if TYPE_CHECKING:
    from notify.web.smtp.server import SmtpServer

log = logging.getLogger(__name__)

_APPLICATIONS: Final = {"api": build_api, "console": build_console}
# While a thread checks a large body, another request waits so many seconds for the interpreter's
# lock after each of its system calls. Python's default of 5 ms adds up to more than a second.
_SWITCH_INTERVAL: Final = 0.0005


def run_api(settings: Settings, extend_console: Callable[[FastAPI], None] | None = None) -> None:
    """Serves until SIGTERM or SIGINT, and then answers the requests that have begun.

    It starts while RabbitMQ, Redis or the archive is away. ``extend_console`` may add pages.
    Raises ``ConfigError``.
    """
    start_log(settings)
    stop = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    reporter = Reporter()
    settings.console.check_login()
    require_shared_archive(settings.archive.url)
    with open_sockets(settings) as sockets, announcing_archive(settings, "api"):
        addresses = {name: address_of(listener) for name, listener in sockets.items()}
        with open_services(listening_at(addresses, settings)) as services:
            # A reload runs in a thread of its own, and must not bring back a revoked key.
            key_file, replacing_settings = KeyFile(settings.directory), threading.Lock()

            def adopt(old: Settings, new: Settings) -> Settings:
                with replacing_settings:
                    new = with_current_keys(adoptable(services.settings, new))
                    services.adopt(listening_at(addresses, new))
                adopt_log(old, new)
                return listening_at(configured_addresses(old), new)

            def update_keys() -> None:
                with replacing_settings:
                    updated = with_current_keys(services.settings)
                    if updated is not services.settings:
                        services.adopt(updated)

            def update_categories() -> None:
                categories = services.stores.categories
                categories.refresh()
                with replacing_settings:
                    if categories != services.settings.categories:
                        current = {"categories": dict(categories)}
                        services.adopt(services.settings.model_copy(update=current))

            sections = list(Settings.model_fields)
            Reloader(settings, adopt=adopt, sections=sections, then=reporter.resumed).watch()
            apps = {name: make(services) for name, make in _APPLICATIONS.items() if name in sockets}
            if extend_console and "console" in apps:
                extend_console(apps["console"])
            web_servers = {
                name: WebServer(HeldStreams(RequestMonitor(app, name, services.metrics)))
                for name, app in apps.items()
            }
            smtp = _smtp_server(services, sockets)
            servers: list[WebServer | SmtpServer] = [*web_servers.values(), *filter(None, [smtp])]
            services.metrics.serve(settings, "api")
            tune_garbage_collector()
            release_large_buffers()
            sys.setswitchinterval(_SWITCH_INTERVAL)
            clock = following_clock(services.stores.ledger, stop)
            with Jobs({"clock": clock}, stop) as jobs, ThreadPoolExecutor() as pool:
                running = [pool.submit(web_servers[name].run, [sockets[name]]) for name in apps]
                running += [pool.submit(smtp.run)] if smtp else []
                log.info("ready", extra=event(what="api", **addresses))
                reporter.status(", ".join(f"{name} at {at}" for name, at in addresses.items()))
                while not stop.is_set() and not any(each.done() for each in running):
                    time.sleep(0.2)
                    last_tick = min(each.last_tick for each in servers)
                    if time.monotonic() - last_tick < 1 and jobs.alive():
                        reporter.alive()
                    if key_file.changed():
                        update_keys()
                    update_categories()
                tell_stopping("answering the last requests")
                services.inbox_streams.close()
                for server in servers:
                    server.should_exit = True
                for future in running:
                    future.result()
    log.info("stopped", extra=event(what="api"))


def _smtp_server(services: Services, sockets: Mapping[str, socket.socket]) -> "SmtpServer | None":
    """Loads aiosmtpd only for a site that uses it."""
    if not (listeners := {name: sockets[name] for name in sockets.keys() - _APPLICATIONS.keys()}):
        return None
    from notify.web.smtp.server import SmtpServer

    services.settings.smtp.check_tls()
    return SmtpServer(services, listeners)
