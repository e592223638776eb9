"""A template with a variable of each type, and files that use it."""

from tests.support.configs import SMS, write
from tests.support.intake import folders

PHONE = "+491701234567"
TEMPLATE = {
    "template.toml": """description = "A bill."
[variables]
line = { type = "line", required = false, sample = "a" }
number = { type = "number", required = false, sample = 1.5 }
integer = { type = "integer", required = false, sample = 1 }
boolean = { type = "boolean", required = false, sample = true }
date = { type = "date", required = false, sample = 2027-01-01 }
datetime = { type = "datetime", required = false, sample = 2027-01-01T09:00:00Z }
""",
    "sms.txt": "Got"
    + "".join(
        f"{{% if {name} is defined %}} {{{{ {name} }}}}{{% endif %}}"
        for name in ("line", "number", "integer", "date", "datetime")
    )
    + "{% if boolean is defined %} {{ 'yes' if boolean else 'no' }}{% endif %}",
}


def configure(root):
    """Adds the template ``bill``, and the default region DE."""
    write(root, {"channels/sms.toml": f'[texts]\ndefault_region = "DE"\n{SMS}'})
    folders.write(root / "templates", TEMPLATE, "bill")
