"""Bare FastAPI handlers with the API's validation, and no key, no Redis and no RabbitMQ."""

from datetime import UTC, datetime

from fastapi import FastAPI
from fastapi.responses import JSONResponse

from notify import Notification, load_settings
from notify.intake import prepare
from notify.recipients import read_recipient
from notify.web.api.models import NewNotification

app = FastAPI()
settings = load_settings()


@app.post("/def")
def validate(request: NewNotification) -> JSONResponse:
    """An ordinary function, which FastAPI runs in a thread."""
    notification = Notification(
        id=f"shop:{request.id}",
        channel=request.channel,
        recipient=read_recipient(request.channel, request.recipient, settings.texts.default_region),
        body=request.body,
    )
    prepare(notification, settings, datetime.now(UTC))
    return JSONResponse({"id": notification.id, "state": "queued", "duplicate": False}, 202)


@app.post("/async")
async def validate_without_thread(request: NewNotification) -> JSONResponse:
    return validate(request)
