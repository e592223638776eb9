"""A digest's rule, and ``items`` and ``count`` in its template."""

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from notify.templates import Templates, check_templates
from notify.templates.workflow import DigestContent, DigestRule
from notify.workflows.digests import due_time
from tests.support.deployment import ROOT
from tests.support.workflows.digests import FILES
from tests.support.workflows.people_site import write_workflow

STEPS = 'steps = [{ send = ["email"] }]'
COUNT = '\nvariables.count = { type = "integer", sample = 1 }'


@pytest.mark.parametrize(
    ("rule", "now", "due"),
    [
        ({"wait": "15m"}, "2027-03-01T08:00Z", "2027-03-01T08:15Z"),
        ({"wait": "2h"}, "2027-03-28T00:30Z", "2027-03-28T02:30Z"),
        ({"cron": "0 9 * * *"}, "2027-03-01T07:59Z", "2027-03-01T08:00Z"),
        ({"cron": "0 9 * * *"}, "2027-03-01T08:00Z", "2027-03-02T08:00Z"),
        ({"cron": "0 9 * * *"}, "2027-03-27T08:00Z", "2027-03-28T07:00Z"),
        ({"cron": "30 2 * * *"}, "2027-03-27T12:00Z", "2027-03-28T01:00Z"),
        ({"cron": "30 2 * * *"}, "2027-10-31T00:31Z", "2027-11-01T01:30Z"),
    ],
)
def test_a_digest_is_due_by_the_persons_clock(rule, now, due):
    now, due = datetime.fromisoformat(now), datetime.fromisoformat(due)
    assert due_time(DigestRule.model_validate(rule), now, ZoneInfo("Europe/Berlin")) == due


@pytest.mark.parametrize(
    ("rule", "files", "problem"),
    [
        ('wait = "1m"', {}, None),
        ('wait = "1m", by = "topic"', {"subject.txt": "News"}, None),
        ('wait = "1m"', {"subject.txt": "{{ items[0].topic }}"}, None),
        ('wait = "1m"', {"subject.txt": "News"}, "variables.topic: is not used"),
        ('wait = "1m"', {"text.txt": "{{ items[0].numbr }}"}, "text.txt:1: "),
        ('wait = "1m"', {"text.txt": "{{ items[1].number }}"}, "with the required samples"),
        ('wait = "1m"', {"template.toml": FILES["template.toml"] + COUNT}, "count: is set by"),
        ('wait = "1m", by = "order"', {}, "digest.by: must name a variable"),
        ('wait = "1m", cron = "@daily"', {}, "needs exactly one of wait and cron"),
        ('cron = "0 25 * * *"', {}, "digest.cron: '25' is no hour"),
        ('wait = "1m", max_items = 0', {}, "digest.max_items: "),
        (None, {}, "variable 'count' is not declared"),
    ],
)
def test_a_digest_that_cannot_work_is_reported(rule, files, problem, tmp_path):
    digest = f"digest = {{ {rule} }}" if rule else ""
    write_workflow(tmp_path, "news", f"{STEPS}\n{digest}", files=FILES | files)
    problems = check_templates(tmp_path / "templates")
    assert problem in problems[0] if problem else problems == []


def test_items_are_escaped_like_other_values(tmp_path):
    html = "<ul>{% for item in items %}<li>{{ item.topic }}</li>{% endfor %}</ul>"
    workflow = f'{STEPS}\ndigest.wait = "1m"'
    write_workflow(tmp_path, "news", workflow, files=FILES | {"html.html": html})
    items = [{"number": 1, "topic": "<b>"}, {"number": 2}]
    template = Templates(tmp_path / "templates").get("news")
    email = template.render("email", items[-1], digest=DigestContent(items=items, count=2))
    assert "<li>&lt;b&gt;</li><li>a</li>" in email.html


@pytest.mark.parametrize(
    ("count", "subject", "cut"),
    [(1, "1 new comment on Hi", False), (9, "9 new comments on Hi", True)],
)
def test_the_shipped_example_says_when_it_does_not_list_all(count, subject, cut):
    item = {"post": "Hi", "author": "Bo", "comment": "Nice"}
    template = Templates(ROOT / "config/templates").get("comments")
    email = template.render("email", item, digest=DigestContent(items=[item], count=count))
    assert (email.subject, "Only the newest 1 of 9" in email.body) == (subject, cut)
    assert email.body.startswith("Bo wrote: Nice")
