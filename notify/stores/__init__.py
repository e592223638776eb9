"""The connections of a process to Redis, RabbitMQ and the archive's database.

``Stores`` opens each of them once, on first use. ``provision`` declares and checks what the
configuration requires of the servers. The small stores in Redis that belong to neither the ledger
nor the directory are here too, such as ``sessions`` and ``template_versions``.
"""

from notify.stores.stores import Stores

__all__ = ["Stores"]
