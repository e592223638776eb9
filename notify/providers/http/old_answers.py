"""Applies the ``[[providers.answers]]`` rules of release 0.1 to a provider's response."""

from typing import Any

from notify.config.old_providers import OldAnswerRule, OldAnswers
from notify.config.profiles import CodeRule, ResponseSpec
from notify.core.outcomes import Reason
from notify.core.text.untrusted_json import read_json
from notify.providers.http.answers import find, same_code
from notify.providers.http.client import Response


def has_old_rules(answers: ResponseSpec) -> bool:
    """Returns whether old rules are configured, which may read any field of a response."""
    return isinstance(answers, OldAnswers) and bool(answers.rules)


def with_old_rules(answers: ResponseSpec, response: Response) -> ResponseSpec:
    """Returns ``answers``; or, if an old rule decides, a table with that decision alone."""
    if not isinstance(answers, OldAnswers) or not answers.rules:
        return answers
    status = response.status
    try:
        readable, body = response.whole, read_json(response.body)
    except ValueError:
        readable, body = False, None

    def decided(means: str, **meaning: Any) -> ResponseSpec:
        code = CodeRule.model_construct(status=status, means=f"HTTP {status}{means}", **meaning)
        return answers.model_copy(update={"codes": (code,)})

    for number, rule in enumerate(answers.rules, 1):
        if rule.status is not None and status not in rule.status:
            continue
        if rule.field is not None and not readable and 200 <= status <= 299:
            return decided(" with an answer that cannot be read", outcome="unknown")
        if rule.field is None or (readable and _holds(rule, find(body, rule.field))):
            gone = answers.suppress_gone and rule.reason is Reason.ENDPOINT_GONE
            action = "slow_down" if rule.slow_down else "suppress" if gone else None
            means = f", rule {number}"
            return decided(means, outcome=rule.outcome, reason=rule.reason, action=action)
    return answers


def _holds(rule: OldAnswerRule, value: Any) -> bool:
    if value is None:
        return False
    if rule.values is not None:
        return any(same_code(value, each) for each in rule.values)
    return not any(same_code(value, each) for each in rule.not_values)
