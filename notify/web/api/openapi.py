"""Adds to the OpenAPI document what FastAPI cannot derive from the models.

Lengths and patterns are enforced where a notification is built, with the same messages for every
way of sending. Here they are only described; a test checks that both agree.
"""

import re
from typing import Any, Final

from fastapi import FastAPI

from notify.core.fields.attachments import MAX_ATTACHMENTS
from notify.core.fields.email_fields import MAX_COPIES, MAX_HEADERS, MAX_NAME
from notify.core.fields.provider_templates import MAX_PROVIDER_VARIABLES, TEMPLATE_NAME
from notify.core.fields.push import COLLAPSE_KEY, MAX_LINK
from notify.core.notification import CALLBACK_NAME, MAX_LABELS

_ONE_LINE: Final = r"^[^\x00-\x1f\x7f-\x9f\u2028\u2029]*$"
_RECIPIENT: Final = {"minLength": 1, "maxLength": 2048}
_WITH_CONTENT: Final = ("NewNotification", "NewSchedule")
# Java's generator cannot express "a map or another type", so only the description says that.
_MAP_OR_OTHER: Final = (
    *((model, "provider_variables") for model in _WITH_CONTENT),
    ("PreviewRequest", "tenant"),
    ("TemplateText", "default"),
)
_MAIN_ENUMS: Final = ("Channel", "Priority", "State")
_CONSTRAINTS: Final[dict[str, dict[str, dict[str, Any]]]] = {
    "NewNotification": {
        "id": {"minLength": 1, "maxLength": 128, "pattern": "^[A-Za-z0-9_:-]+$"},
        "recipient": _RECIPIENT,
        "link": {"minLength": 1, "maxLength": MAX_LINK},
        "collapse_key": {"pattern": f"^{COLLAPSE_KEY.pattern}$"},
        "template": {"maxLength": 64, "pattern": "^[a-z][a-z0-9_-]*$"},
        "provider_template": {"maxLength": 128, "pattern": f"^{TEMPLATE_NAME.pattern}$"},
        "provider_variables": {"maxProperties": MAX_PROVIDER_VARIABLES},
        "unsubscribe": {"maxLength": 900, "pattern": "^https://"},
        "recipient_name": {"maxLength": MAX_NAME, "pattern": _ONE_LINE},
        "cc": {"maxItems": MAX_COPIES},
        "bcc": {"maxItems": MAX_COPIES},
        "headers": {
            "maxProperties": MAX_HEADERS,
            "propertyNames": {"maxLength": 64, "pattern": "^[A-Za-z][A-Za-z0-9_-]*$"},
        },
        "attachments": {"maxItems": MAX_ATTACHMENTS},
        "callback": {"maxLength": 23, "pattern": f"^{CALLBACK_NAME.pattern}$"},
        "labels": {
            "maxProperties": MAX_LABELS,
            "propertyNames": {"maxLength": 64, "pattern": "^[A-Za-z0-9][A-Za-z0-9_.-]*$"},
            "additionalProperties": {"type": "string", "maxLength": 256, "pattern": _ONE_LINE},
        },
    },
    "RecipientSearch": {"recipient": _RECIPIENT},
    "SuppressionSearch": {"recipient": _RECIPIENT},
    "NewSuppression": {"recipient": _RECIPIENT, "reason": {"minLength": 1, "maxLength": 32}},
}


def complete_openapi(app: FastAPI) -> None:
    """Makes ``app.openapi`` return the completed document, which is still built on first use."""
    generate = app.openapi

    def completed() -> dict[str, Any]:
        if app.openapi_schema is None:
            _complete(generate())
        return generate()

    app.openapi = completed  # type: ignore[method-assign]


def _complete(document: dict[str, Any]) -> None:
    schemas = document["components"]["schemas"]
    for model, name in _MAP_OR_OTHER:
        del schemas[model]["properties"][name]["anyOf"]
    for model, fields in _CONSTRAINTS.items():
        for name, constraints in fields.items():
            field = schemas[model]["properties"][name]
            field.get("anyOf", [field])[0].update(constraints)

    # A batch's items are validated one by one, so pydantic describes them with a copy.
    for batch, item in (("NewBatch", "NewNotification"), ("NewSequenceBatch", "NewSequence")):
        (rows,) = schemas[batch]["properties"].values()
        rows["items"] = {"$ref": f"#/components/schemas/{item}"}
    _name_constants(schemas)

    # OpenAPI Generator confuses a bare string with the nullable ones, and makes pointers of these.
    for model in _WITH_CONTENT:
        schemas[model]["properties"]["headers"]["additionalProperties"]["title"] = "Header"
    for operation in document["paths"]["/v1/notifications"].values():
        for parameter in operation["parameters"]:
            if parameter["name"] == "label":
                parameter["schema"]["items"]["title"] = "Label"
            elif parameter["name"] == "state":
                _allow_one(parameter["schema"])

    # One of a route's scopes is enough. In one requirement, OpenAPI would ask for all of them.
    for methods in document["paths"].values():
        for operation in methods.values():
            if "security" in operation:
                scopes = [scope for each in operation["security"] for scope in each["ApiKey"]]
                operation["security"] = [{"ApiKey": [scope]} for scope in scopes]

    # FastAPI adds its own 422 to the callback, although it is the application that responds.
    for webhook in document["webhooks"].values():
        del webhook["post"]["responses"]["422"]
    del schemas["HTTPValidationError"], schemas["ValidationError"]


def _allow_one(schema: dict[str, Any]) -> None:
    """Lets a list in a query also be a single value.

    From a plain union, OpenAPI Generator makes a Go client that cannot send the parameter, and a
    Java client that does not compile. It ignores a member of ``allOf`` that has a constraint but
    no ``type``, so with the redundant ``minLength`` both clients take a list.
    """
    listed = {key: schema.pop(key) for key in ("type", "items")}
    schema["anyOf"] = [listed, {"allOf": [listed["items"] | {"minLength": 1}]}]


def _name_constants(schemas: dict[str, Any]) -> None:
    """Prefixes the constants of the lesser enums: in Go, all constants share one namespace."""
    for name, schema in schemas.items():
        if "enum" in schema and name not in _MAIN_ENUMS:
            prefix = re.sub("(?<=.)(?=[A-Z])", "_", name)
            schema["x-enum-varnames"] = [f"{prefix}_{each}".upper() for each in schema["enum"]]
