"""Puts the console together."""

from fastapi import FastAPI

from notify.web.services import Services


def build_console(services: Services) -> FastAPI:
    app = FastAPI(openapi_url=None)
    app.state.services = services
    return app
