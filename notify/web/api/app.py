"""Puts the HTTP API together."""

from fastapi import FastAPI

from notify.web.api import receipts
from notify.web.services import Services


def build_api(services: Services) -> FastAPI:
    app = FastAPI(title="Notify", openapi_url="/v1/openapi.json", docs_url=None, redoc_url=None)
    app.state.services = services
    app.include_router(receipts.router)
    return app
