"""Stores tenants' own accounts at providers in Redis, and tracks whether each account works.

A tenant is a customer on whose behalf an application sends. With an account, its messages go
through a provider (a sending service) with its own credentials. Each account has a circuit breaker:
after repeated failures, sends through the account pause until a trial send succeeds.

    PREFIX:tenant:ID           the field "account:PROVIDER" has a ``StoredAccount`` as JSON
    PREFIX:account-numbers     a hash from "CHANNEL:NUMBER" to "TENANT PROVIDER", to find the
                               tenant that a reply was sent to; an entry counts only while that
                               account has the number
    PREFIX:account-health:ID   a hash from a provider to the health of the tenant's account, as
                               JSON, for the accounts that are failing or slowed down

Accounts are written through the change log (the module ``changes``), from which they can be
restored, and the index of numbers is rebuilt from them. If Redis loses the accounts' health, the
only effect is that their breakers close.
"""

import json
from collections.abc import Collection, Sequence
from dataclasses import asdict
from typing import Any, Final

from notify.config.limits import BreakerSettings
from notify.core.directory.accounts import FAILURES_IN_A_ROW, AccountHealth, StoredAccount
from notify.core.directory.changes import TENANTS
from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.errors import LedgerUnavailable
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key, state_key
from notify.stores.directory.tenants import (
    ACCOUNT_FIELD,
    TENANT_INDEX_FUNCTIONS,
    health_key,
    read_account,
)
from notify.stores.redis.commands import Command, GroupScript, Script
from notify.stores.redis.connection import Replication, SharedRedis

# Seconds for which an account counts as slowed after its provider has asked for a lower rate. This
# covers the longest pause and the recovery after it.
_SLOWED_FOR: Final = 600

# A Lua function that returns the tenant and the provider of the account that has a number, if any.
_OWNER: Final = f"""
local function owner_of(prefix, channel, number)
  local entry = redis.call('HGET', prefix .. 'account-numbers', channel .. ':' .. number)
  local tenant, provider = string.match(entry or '', '^(%S+) (%S+)$')
  if not tenant then return end
  local stored = redis.call('HGET', prefix .. '{TENANTS}' .. tenant, '{ACCOUNT_FIELD}' .. provider)
  local account = cjson.decode(stored or '{{}}')
  for _, own in ipairs(account.channel == channel and account.numbers or {{}}) do
    if own == number then return tenant, provider end
  end
end
"""

# Stores or deletes an account, unless it has changed since the caller read it. Returns a result of
# ``AccountStore.write``, or "restoring" while Redis waits for lost data to be restored. ``change``
# and ``forget`` both write the tenant and log that; ``forget`` also erases its earlier history. The
# tenant's numbers are taken out of the index before the write, and indexed again after it.
# KEYS: the change log, the restore state, the tenant, and the health of its accounts.
# ARGV: the prefix, the tenant's id, the provider, the change's author, the encrypted values that
# the caller has read, and the new account as JSON.
_WRITE: Final = Script(
    CHANGE_FUNCTIONS
    + TENANT_INDEX_FUNCTIONS
    + _OWNER
    + f"""
local log, state, key, health = unpack(KEYS)
local prefix, id, provider, by, seen, text = unpack(ARGV)
if redis.call('HEXISTS', state, 'lost') == 1 then return 'restoring' end
if redis.call('HEXISTS', key, 'settings') == 0 then return 'no tenant' end
local field, new = '{ACCOUNT_FIELD}' .. provider, cjson.decode(text)
local old = cjson.decode(redis.call('HGET', key, field) or '{{}}')
if (old.sealed or '') ~= seen then return 'changed' end
for _, number in ipairs(new.numbers or {{}}) do
  local its_tenant, its_provider = owner_of(prefix, new.channel, number)
  if its_tenant and (its_tenant ~= id or its_provider ~= provider) then return 'taken' end
end
unindex_numbers(prefix, id)
if new.deleted_at then
  local fields = read_hash(key)
  fields[field] = text
  forget(log, key, by, fields)
else
  change(log, key, 'account set', by, {{[field] = text}})
end
index_tenant(prefix, id)
if old.changed_at ~= new.changed_at then redis.call('HDEL', health, provider) end
return 'ok'
"""
)

# Reads tenants' accounts and their health, for several calls at once. Each call's keys are the
# tenant and the health of its accounts.
_READ: Final = GroupScript(f"""
return for_each_member(function(k)
  local flat, own = redis.call('HGETALL', KEYS[k + 1]), {{}}
  for n = 1, #flat, 2 do
    if string.find(flat[n], '{ACCOUNT_FIELD}', 1, true) == 1 then
      table.insert(own, flat[n])
      table.insert(own, flat[n + 1])
    end
  end
  return {{own, redis.call('HGETALL', KEYS[k + 2])}}
end)
""")

# Returns the tenant whose account at the provider has one of the numbers.
# ARGV: the prefix, the channel, the provider, and the numbers.
_FIND: Final = Script(
    _OWNER
    + """
for n = 4, #ARGV do
  local tenant, provider = owner_of(ARGV[1], ARGV[2], ARGV[n])
  if provider == ARGV[3] then return tenant end
end
return false
"""
)

# The start of each script that updates an account's health. It ends the script if the account has
# been stored again since the send that is being reported, because that send may have used old
# credentials. Times are stored as strings, which cjson does not round.
# KEYS: the tenant, and the health of its accounts.
# ARGV: the provider, the ``changed_at`` of the account with which the caller has sent, and the
# time.
#
# The health has these fields:
#
#     failures      the number of failures in a row
#     since         when that number reached ``FAILURES_IN_A_ROW``, so that the account is failing
#     trial_at      when the next trial send is due; the breaker is open while this is set
#     open_for      the seconds between trials, which double when a trial meets an outage
#     refusing      whether the last failure was a refusal, as opposed to an outage
#     reported      whether the application has been told that the account is failing
#     slowed_until  until when the account counts as slowed down
_HEALTH: Final = f"""
local provider, now = ARGV[1], tonumber(ARGV[3])
local stored = redis.call('HGET', KEYS[1], '{ACCOUNT_FIELD}' .. provider)
if cjson.decode(stored or '{{}}').changed_at ~= tonumber(ARGV[2]) then return false end
local health = cjson.decode(redis.call('HGET', KEYS[2], provider) or '{{}}')
local function after(seconds) return string.format('%.0f', now + seconds * 1000000) end
local function save() redis.call('HSET', KEYS[2], provider, cjson.encode(health)) end
"""

# Counts a failed send, and opens the breaker if necessary; see ``AccountStore.remember_failure``.
# Further ARGV: ``failures``, ``result``, 1 for a trial send, and the shortest and the longest time
# for which the breaker stays open.
_FAIL: Final = Script(
    _HEALTH
    + f"""
local failures, result, is_trial, shortest, longest = unpack(ARGV, 4)
health.failures = (health.failures or 0) + failures
if health.failures >= {FAILURES_IN_A_ROW} then
  health.since = health.since or after(0)
end
if result == '' then
  if is_trial == '1' then health.trial_at, health.open_for = nil, nil end
elseif health.since and (is_trial == '1' or not health.trial_at) then
  local is_doubled = health.open_for and result == 'failed'
  health.open_for = math.min(is_doubled and 2 * health.open_for or shortest, longest)
  health.trial_at = after(health.open_for)
end
if result ~= '' then health.refusing = result ~= 'failed' end
save()
return {{health.since or 0, health.reported and 1 or 0}}
"""
)

# Forgets an account's failures after a successful send, but keeps a slow-down that has not ended.
_SUCCEED: Final = Script(
    _HEALTH
    + """
if (tonumber(health.slowed_until) or 0) <= now then return redis.call('HDEL', KEYS[2], provider) end
health = {slowed_until = health.slowed_until}
save()
"""
)

# Returns 1 if the breaker is closed, or if a trial send is due, which it reserves for the caller.
# Further ARGV: the seconds for which nobody else gets a trial; 0 releases the reservation.
_TAKE_TRIAL: Final = Script(
    _HEALTH
    + """
if not health.trial_at then return 1 end
if ARGV[4] ~= '0' and tonumber(health.trial_at) > now then return false end
health.trial_at = after(ARGV[4])
save()
return 1
"""
)

_SLOW_DOWN: Final = Script(_HEALTH + f"health.slowed_until = after({_SLOWED_FOR}) save()")
_MARK_REPORTED: Final = Script(
    _HEALTH + "if health.since == ARGV[4] then health.reported = true save() end"
)


class AccountStore:
    """Stores tenants' accounts and their health in Redis.

    Thread-safe. Methods raise ``LedgerUnavailable`` if Redis fails. The result of a send is ignored
    if its account has been stored again since the send.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def write(self, tenant: str, seen: StoredAccount | None, new: StoredAccount, *, by: str) -> str:
        """Stores the ``new`` account, unless the stored one differs from ``seen``.

        ``seen`` is what the caller has read, and ``by`` is the change's author. Storing an account
        that is marked as deleted also erases the tenant's earlier changes from the history. Returns
        "ok", "changed", "no tenant", or "taken" if another account has one of its numbers.
        """
        prefix = self._prefix
        text = json.dumps({k: v for k, v in asdict(new).items() if v and k != "provider"})
        keys = log_key(prefix), state_key(prefix), *self._keys(tenant)
        arguments = f"{prefix}:", tenant, new.provider, by, seen.sealed if seen else "", text
        written: Command[str] = _WRITE.command(keys, arguments)
        self._replication.confirm(prefix, written)
        if written.reply == "restoring":
            raise LedgerUnavailable("Redis has lost tenants, and is not restored yet")
        return written.reply

    def tenant_with_number(self, channel: str, provider: str, keys: Collection[str]) -> str | None:
        """Returns the tenant whose account at the provider has one of these numbers, or None.

        ``keys`` are the numbers in the form that ``number_key`` returns.
        """
        arguments = f"{self._prefix}:", channel, provider, *keys
        found: Command[str | None] = _FIND.command((), arguments, read_only=True)
        self._redis.execute(found)
        return found.reply or None

    def health(self, tenant: str) -> dict[str, AccountHealth]:
        """Returns the health of a tenant's accounts by provider. Healthy ones may be missing."""
        return self.read(tenant)[1]

    def read(self, tenant: str) -> tuple[dict[str, StoredAccount], dict[str, AccountHealth]]:
        """Returns a tenant's accounts and their health, both by provider.

        Concurrent calls are combined into one call of the script.
        """
        command: Command[list[list[str]]] = _READ.command(self._keys(tenant), read_only=True)
        self._redis.execute(command)
        fields, health = command.reply
        accounts = map(read_account, fields[::2], fields[1::2])
        return {each.provider: each for each in accounts}, _read_health(health) if health else {}

    def remember_failure(
        self,
        tenant: str,
        account: StoredAccount,
        breaker: BreakerSettings,
        *,
        failures: int,
        result: str,
        is_trial: bool,
    ) -> tuple[int, bool]:
        """Records a failed send, which adds ``failures`` to the account's consecutive failures.

        ``failures`` is usually 1. It is 0 for a harmless failure, and higher for a denial of
        access, which makes the account count as failing at once.

        ``result`` is "failed" for an outage, "" if the breaker ignores the failure, and anything
        else for a refusal. Returns the time since which the account has been failing (epoch
        microseconds, or 0 if it is not failing), and whether ``mark_reported`` was called for this
        period of failure.
        """
        result = result if breaker.enabled else ""
        arguments = failures, result, int(is_trial), breaker.open_for, breaker.longest
        since, is_reported = self._run(_FAIL, tenant, account, *arguments) or (0, 0)
        return int(since), bool(is_reported)

    def success_command(self, tenant: str, account: StoredAccount) -> Command[Any]:
        """Returns the command that resets an account's failures after a successful send."""
        return _SUCCEED.command(self._keys(tenant), _arguments(account), optional=True)

    def take_trial(self, tenant: str, account: StoredAccount, seconds: float) -> bool:
        """Reserves the trial send of an open breaker, and returns whether the caller may send.

        Nobody else gets a trial for ``seconds``.
        """
        return bool(self._run(_TAKE_TRIAL, tenant, account, seconds))

    def return_trial(self, tenant: str, account: StoredAccount) -> None:
        """Releases a trial that the caller has not used, so that another send can take it."""
        self._run(_TAKE_TRIAL, tenant, account, 0)

    def record_slow_down(self, tenant: str, account: StoredAccount) -> None:
        """Records that the provider has asked this account to send at a lower rate."""
        self._run(_SLOW_DOWN, tenant, account)

    def mark_reported(self, tenant: str, account: StoredAccount, since: int) -> None:
        """Records that the failure which began at ``since`` was reported to the application."""
        self._run(_MARK_REPORTED, tenant, account, since)

    def _run(self, script: Script, tenant: str, account: StoredAccount, *arguments: Any) -> Any:
        return self._redis.run(script, self._keys(tenant), (*_arguments(account), *arguments))

    def _keys(self, tenant: str) -> tuple[str, str]:
        return f"{self._prefix}:{TENANTS}{tenant}", health_key(self._prefix, tenant)


def _arguments(account: StoredAccount) -> Sequence[Any]:
    return account.provider, account.changed_at, micros(site_now())


def _read_health(flat: Sequence[str]) -> dict[str, AccountHealth]:
    found = {}
    for provider, text in zip(flat[::2], flat[1::2], strict=True):
        health, now = json.loads(text), micros(site_now())
        trial_at = health.get("trial_at")
        found[provider] = AccountHealth(
            is_failing="since" in health,
            trial_in=max(0.0, (int(trial_at) - now) / 1e6) if trial_at else None,
            is_refusing=bool(trial_at and health.get("refusing")),
            is_slowed=int(health.get("slowed_until", 0)) > now,
        )
    return found
