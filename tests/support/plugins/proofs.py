"""Makes the proofs of erasures cheap, in pytest's processes and in their forks.

A proof is a hash that is slow on purpose, and an erasure computes one for each id and address.
Only its cost changes here. The real one remains where a proof can come from a stored sample or from
a new interpreter, and where budgets are enforced. Elsewhere, such a proof would not be found.
"""

import pytest

from notify.stores.archive.erasing import _SCRYPT_COST
from tests.support.plugins.budgets import ENFORCED

_REAL, _CHEAP = _SCRYPT_COST["n"], 16
_WITH_REAL_COST = (
    "tests/compat/",
    "tests/ops/containers/",
    "tests/ops/systemd/",
    "tests/tools/",
)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """All tests of a file have the same cost, because they may share processes and an archive."""
    is_real = ENFORCED or item.nodeid.startswith(_WITH_REAL_COST)
    _SCRYPT_COST["n"] = _REAL if is_real else _CHEAP
