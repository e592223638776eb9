"""A workflow with a digest, whose email lists the numbers of its items."""

import re

from tests.support.waiting import eventually

FILES = {
    "template.toml": """description = "Test"
        variables.number = { type = "integer", sample = 1 }
        variables.topic = { type = "line", default = "a", sample = "b" }""",
    "sms.txt": "{{ number }} of {{ count }}",
    "de/sms.txt": "{{ number }} von {{ count }}",
    "subject.txt": "{{ count }} up to {{ number }} in {{ topic }}",
    "text.txt": "{% for item in items %}#{{ item.number }}\n{% endfor %}",
}


def write_digest(site, rule, more=""):
    limit = "" if "max_items" in rule else ", max_items = 100"
    text = f'digest = {{ {rule}{limit} }}\nsteps = [{{ send = ["email"] }}]\n{more}'
    return site.workflow(text, files=FILES)


def send_item(site, who, workflow, number, topic=None, **fields):
    variables = {"number": number} | ({"topic": topic} if topic else {})
    return site.client.send_to(who.id, workflow, variables, **fields)


def listed(site, who):
    """The numbers in each email. A repeated email counts once, if its content is the same."""
    emails = dict.fromkeys((each.id, each.body) for each in site.accepted(who.email))
    return [[int(each) for each in re.findall(r"#(\d+)", body)] for _, body in emails]


def until_all_listed(site, who, numbers):
    """Waits until the emails list all these items, and checks that they list each only once."""

    def seen():
        return sorted(number for email in listed(site, who) for number in email)

    eventually(lambda: set(numbers) <= set(seen()), "all items in emails", 90)
    assert seen() == sorted(numbers)
