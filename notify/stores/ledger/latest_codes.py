"""Remembers when each phone number's newest login code was created, so that no older one follows.

If a provider reports a message as undelivered, Notify may send it again through another provider,
which is called a second try. Applications usually accept only their newest code, so a second try
with an older code would only mislead the recipient. Before a second try, the worker therefore
checks whether a provider has accepted a newer code.

The key ``latest-code:HASH`` has the creation time of the newest accepted code, and not the code
itself. Codes replace each other if they have the same phone number, template, application and
tenant, on whichever channel.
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

# Stores a code's creation time, unless a later time is stored.
# ARGV: that time, and seconds to keep it
_RECORD: Final = Script("""
if tonumber(ARGV[1]) >= (tonumber(redis.call('GET', KEYS[1])) or 0) then
  redis.call('SET', KEYS[1], ARGV[1], 'EX', ARGV[2])
end
""")


class LatestCodes:
    """Builds the Redis commands, which a worker adds to its round trips before and after a send."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix

    def record_command(self, code: Notification) -> Command[None]:
        """Returns the command which records that a provider has accepted this code.

        The key is kept for the longest lifetime of a code, so it outlasts every older code.
        """
        kept = int(LONGEST_CODE.total_seconds())
        return _RECORD.command([self._key(code)], [micros(code.created_at), kept])

    def is_replaced_command(self, code: Notification) -> Command[bool]:
        """Returns the command that reads whether a provider has accepted a newer code."""
        created = micros(code.created_at)
        return Command(
            "GET", self._key(code), parse=lambda latest: int(latest or 0) > created, read_only=True
        )

    def _key(self, code: Notification) -> str:
        application, colon, _ = code.id.partition(":")
        # The application is the part of the id before the first colon. But a workflow's messages
        # always have a colon in their ids, so for these use the id of the request that started the
        # workflow.
        if (run := InternalLabels(code.labels).run) is not None:
            application, colon, _ = run.partition(":")
        number = hash_recipient("sms", code.recipient)
        same = number, code.template, colon and application, code.tenant
        hashed = hashlib.sha256(json.dumps(same).encode()).hexdigest()[:32]
        return f"{self._prefix}:latest-code:{hashed}"
