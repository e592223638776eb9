"""A deployment that can send every kind of notification."""

from contextlib import contextmanager

from notify.operations.api_keys import create_key
from tests.support.deployment import PROVIDERS
from tests.support.web.api_client import Application
from tests.support.workflows.endpoints_site import CALLBACK_SECRET, KEY
from tests.support.workflows.people_site import people_site

SCOPES = ["send", "read", "people", "tenants", "topics", "broadcast", "endpoints"]


@contextmanager
def families_site(directory, servers, callbacks=(), **options):
    """Starts no process. ``shop`` calls the API. Each callback reports ``sent`` to /hook/NAME."""
    providers = {name: f"{text}breaker.enabled = false\n" for name, text in PROVIDERS.items()}
    with people_site(directory, servers, {"inbox": "\n"}, providers=providers, **options) as site:
        (directory / "callback-secret").write_text(CALLBACK_SECRET)
        (site.config / "callbacks.toml").write_text(
            "".join(
                f'[{name}]\nurl = "{site.sandbox.http_url}/hook/{name}"\nevents = ["sent"]\n'
                f'secret_file = "{directory}/callback-secret"\n'
                for name in callbacks
            )
        )
        site.deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
        del site.deployment.environ["NOTIFY_RECEIPTS_URL"]  # so that "sent" is final
        site.reload()
        _, key = create_key(site.config, name="shop", scopes=SCOPES)
        site.shop = Application(site.deployment.api_url, key)
        yield site
