"""Stores people as the releases without an index of addresses did."""

import json

from notify.core.directory.changes import person_subject
from notify.core.directory.person import person_key
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key
from notify.stores.redis.commands import Script

_SET = Script(
    CHANGE_FUNCTIONS + "change(KEYS[1], KEYS[2], 'set', 'old', cjson.decode(ARGV[1]), {})"
)


def write_as_earlier_release(stores, id, **fields):
    """Changes a person through the change log, but without the index."""
    prefix = stores.settings.redis.prefix
    keys = log_key(prefix), f"{prefix}:{person_subject(person_key(id))}"
    stores.redis.execute(_SET.command(keys, [json.dumps({"id": id} | fields)]))
