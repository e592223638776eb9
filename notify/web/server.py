"""Serves the API and the console with uvicorn."""

import asyncio

import uvicorn
from fastapi import FastAPI

from notify.config import Settings
from notify.config.web import socket_address
from notify.telemetry.logs import set_up_logging
from notify.web.api.app import build_api
from notify.web.console.app import build_console
from notify.web.services import open_services


def run_api(settings: Settings) -> None:
    """Serves until SIGTERM or SIGINT."""
    set_up_logging(settings.log.level, settings.log.format)
    with open_services(settings) as services:
        services.metrics.serve(settings, "api")
        servers = [_server(build_api(services), settings.api.listen)]
        if settings.console.listen:
            servers.append(_server(build_console(services), settings.console.listen))

        async def serve() -> None:
            await asyncio.gather(*(server.serve() for server in servers))

        asyncio.run(serve())


def _server(app: FastAPI, listen: str) -> uvicorn.Server:
    # A path can hold a secret, so there is no access log.
    config = uvicorn.Config(app, log_config=None, access_log=False, proxy_headers=False)
    address = socket_address(listen)
    if isinstance(address, str):
        config.uds = address
    else:
        config.host, config.port = address
    return uvicorn.Server(config)
