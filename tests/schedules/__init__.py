"""Schedules, and the beat that fires them."""

import pytest

pytestmark = pytest.mark.unit
