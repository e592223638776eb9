"""The former name of ``notify.delivery.app``, for ``celery -A notify.app``."""

from notify.compat import deprecated
from notify.delivery.app import app

__all__ = ["app"]

deprecated("notify.app", "notify.delivery.app")
