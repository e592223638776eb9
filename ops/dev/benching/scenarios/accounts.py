"""What an SMS through its tenant's own account costs, beside one through a shared provider."""

import secrets
import tomllib
from collections import defaultdict
from typing import Final

from benching.ours import Ours
from benching.rounds import shown
from benching.saying import say
from benching.scenarios.delivering import deliver_in_turns
from benching.stage import Stage
from benching.values import Aim, Findings, Run
from benching.work import ids, publish_all, text
from notify import load_settings
from notify.operations.tenants.accounts import Accounts
from notify.operations.tenants.tenants import Tenants
from notify_drills.site import to_toml

_MANY, _FEW = 3000, 30
_LISTS: Final = {"tenant_values": ["sender"], "tenant_secrets": ["token"]}


def run(stage: Stage) -> Findings:
    runs: dict[str, tuple[Run, ...]] = defaultdict(tuple)
    # The short form has fewer, because storing them would take most of its time.
    counts = min(_MANY, stage.sizes.shared // 8), _FEW
    for number in range(1, stage.sizes.rounds + 1):
        for tenants in counts:
            stage.reset()
            for name, result in zip(_names(tenants), _measure(stage, tenants), strict=True):
                runs[name] += (result,)
                say(f"  {number}  {name:<34} {shown(result)}")
    aims = [
        Aim(of=f"{own}: CPU", to=f"{shared}: CPU", most=1.25) for shared, own in map(_names, counts)
    ]
    many, few = (f"{_names(each)[1]}: Peak memory" for each in counts)
    aims.append(Aim(of=many, to=few, most=1.25))
    return Findings(runs=runs, aims=tuple(aims))


def _names(tenants: int) -> tuple[str, str]:
    return f"Shared provider, {tenants:,} tenants", f"{tenants:,} accounts"


def _measure(stage: Stage, tenants: int) -> list[Run]:
    """Two workers take turns on one queue. Only the second one's tenants have accounts."""
    count = stage.sizes.shared
    sites = {name: _site(stage, name, tenants) for name in ("shared", "accounts")}
    with sites["shared"].client() as client:
        messages = (text(id).evolve(tenant=f"c{n % tenants}") for n, id in enumerate(ids(count)))
        publish_all(client, messages)
    return deliver_in_turns(stage, sites, count)


def _site(stage: Stage, name: str, tenants: int) -> Ours:
    site, has_accounts = stage.ours(concurrency=stage.sizes.concurrencies[0]), name == "accounts"
    site.environ |= {"NOTIFY_REDIS_PREFIX": name, "NOTIFY_ENCRYPTION_KEY": secrets.token_hex(32)}
    if has_accounts:
        path = site.config / "channels/sms.toml"
        channel = tomllib.loads(path.read_text(encoding="utf-8"))
        channel["providers"].append(channel["providers"][0] | {"name": "clinics"} | _LISTS)
        path.write_text(to_toml(channel), encoding="utf-8")
    settings = load_settings(environ=site.environ)
    with Tenants(settings) as stored, Accounts(settings) as accounts:
        for number in range(tenants):
            stored.put(f"c{number}", name=f"Clinic {number}")
            if has_accounts:
                values, token = {"sender": f"+49305550{number:04}"}, secrets.token_hex(16)
                accounts.set(f"c{number}", "clinics", values=values, secrets={"token": token})
    return site
