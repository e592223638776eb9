"""Writes ops/openapi.json, the document that ``notify api`` serves. Run it with ops/generate."""

import json
from pathlib import Path
from typing import Final, cast

from notify.web.api.app import build_api
from notify.web.services import Services

FILE: Final = Path(__file__).parents[2] / "openapi.json"


def document() -> str:
    app = build_api(cast(Services, None))  # Only requests use the services.
    return json.dumps(app.openapi(), indent=2) + "\n"


if __name__ == "__main__":
    FILE.write_text(document(), encoding="utf-8")
