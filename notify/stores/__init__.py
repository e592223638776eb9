"""All stored state: the queues in RabbitMQ, the data in Redis, and the archive (the SQL database).

Each package imports only from those listed above it:

``broker``, ``redis``
    the connections to RabbitMQ and Redis
``directory``, ``ledger``, ``limits``
    the three large stores in Redis: people and their choices, the delivery state of each
    notification, and rate limits
``archive``
    the tables in SQL
``losses``
    the checks that detect that a store has lost data

The modules beside these packages put them together for a process. ``Stores`` opens each connection
once, on first use. ``provision`` declares and checks what the configuration requires of the
servers. The small stores in Redis are here too, such as ``sessions`` and ``template_versions``.
"""

from typing import TYPE_CHECKING

from notify.core.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from notify.stores.stores import Stores

__all__ = ["Stores"]

# Imported when first used, so that a program which only publishes does not load every store.
if not TYPE_CHECKING:
    __getattr__ = lazy_exports(__name__, {"Stores": "notify.stores.stores"})
