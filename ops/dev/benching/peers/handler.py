"""A bare FastAPI handler with the API's validation, and no key, no Redis and no RabbitMQ."""

from datetime import UTC, datetime

from fastapi import FastAPI
from fastapi.responses import JSONResponse

from notify import Notification, load_settings
from notify.formats.recipients import read_recipient
from notify.intake import prepare
from notify.web.api.models import NewNotification

app = FastAPI()
settings = load_settings()


@app.post("/validate")
async def validate(request: NewNotification) -> JSONResponse:
    notification = Notification(
        id=f"shop:{request.id}",
        channel=request.channel,
        recipient=read_recipient(request.channel, request.recipient, settings.texts.default_region),
        body=request.body,
    )
    prepare(notification, settings, datetime.now(UTC))
    return JSONResponse({"id": notification.id, "state": "queued", "duplicate": False}, 202)
