"""``latest-code:HASH``: when the newest login code was created that a provider has accepted.

Applications usually take only their newest code, so no second try may follow with an older one.
Codes compete if they have the same number, template, application and tenant, on whichever channel.
"""

import hashlib
import json
from typing import Final

from notify.core.labels import InternalLabels
from notify.core.lifecycle.login_codes import LONGEST_CODE
from notify.core.notification import Notification
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient
from notify.stores.redis.connection import Command, Script

_RECORD: Final = Script("""
if tonumber(ARGV[1]) >= (tonumber(redis.call('GET', KEYS[1])) or 0) then
  redis.call('SET', KEYS[1], ARGV[1], 'EX', ARGV[2])
end
""")


class LatestCodes:
    """Makes the commands for a claim's or an outcome's round trip."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix

    def record_command(self, code: Notification) -> Command[None]:
        """Notes that a provider has accepted this code. Every older one expires before the note."""
        kept = int(LONGEST_CODE.total_seconds())
        return _RECORD.command([self._key(code)], [micros(code.created_at), kept])

    def is_replaced_command(self, code: Notification) -> Command[bool]:
        """Reads whether a provider has accepted a code that was created after this one."""
        created = micros(code.created_at)
        return Command(
            "GET", self._key(code), parse=lambda latest: int(latest or 0) > created, read_only=True
        )

    def _key(self, code: Notification) -> str:
        application, colon, _ = code.id.partition(":")
        # The id of a run's message has a colon even without an application.
        if (run := InternalLabels(code.labels).run) is not None:
            application, colon, _ = run.partition(":")
        number = hash_recipient("sms", code.recipient)
        same = number, code.template, colon and application, code.tenant
        hashed = hashlib.sha256(json.dumps(same).encode()).hexdigest()[:32]
        return f"{self._prefix}:latest-code:{hashed}"
