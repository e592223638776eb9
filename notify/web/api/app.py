"""Puts the HTTP API together."""

from fastapi import FastAPI

from notify.web.api import alertmanager, receipts, sending
from notify.web.api.grouping import GroupCommit
from notify.web.api.problems import answer_with_problems
from notify.web.services import Services


def build_api(services: Services) -> FastAPI:
    app = FastAPI(title="Notify", openapi_url="/v1/openapi.json", docs_url=None, redoc_url=None)
    app.state.services = services
    app.state.group_commit = GroupCommit(services)
    app.include_router(sending.router)
    app.include_router(alertmanager.router)
    app.include_router(receipts.router)
    answer_with_problems(app)
    return app
