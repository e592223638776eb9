"""What the shipped timer sends again after an outage: the command of its unit, as it is."""

import json
import re
from collections.abc import Callable
from contextlib import closing

import pytest

from notify.config import BreakerSettings
from notify.core.outcomes import Reason
from notify.stores.limits import ProviderRef, Sample
from tests.batches.replay_unit import UNIT, command
from tests.support import provision
from tests.support.archive.replayable import dead_letter, text
from tests.support.cli.running import Ran, shell
from tests.support.deployment import Deployment

__all__ = ["shell"]

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def succeeds(code: int) -> bool:
    (codes,) = re.findall(r"^SuccessExitStatus=(.*)$", UNIT, re.MULTILINE)
    return code in {0, *map(int, codes.split())}


def test_what_died_of_an_outage_once_the_provider_works(
    deployment: Deployment, shell: Callable[..., Ran]
) -> None:
    assert succeeds(shell(*command()).code), "nothing has died"
    dead_letter(deployment, text(1), text(2))
    dead_letter(deployment, text(3), reason=Reason.UNKNOWN_OUTCOME)
    dead_letter(deployment, text(4), generation=4)
    rules = BreakerSettings(minimum=1, open_for=3600.0, longest=3600.0)
    with closing(provision.limits(deployment.settings)) as limits:
        assert limits.report("sms", {"texts": Sample(failed=9)}, {"texts": rules})
        down = shell(*command(), "--json")
        assert succeeds(down.code)
        facts = json.loads(down.out)
        assert (facts["sent"], facts["left_out"]) == (0, {"provider down": 2, "too often": 1})
        # Who is not in use is not waited for.
        limits.set_mode(ProviderRef(channel="sms", provider="texts"), "disabled", by="ann")
        assert json.loads(shell(*command(), "--json").out)["sent"] == 0
        limits.set_mode(ProviderRef(channel="sms", provider="texts"), "enabled", by="ann")
        limits.report("sms", {}, {"texts": rules.model_copy(update={"enabled": False})})
    done = json.loads(shell(*command(), "--json").out)
    assert (done["sent"], done["left_out"]) == (2, {"too often": 1})
    assert deployment.ready() == 2
