"""A site with the shipped files for SMS and WhatsApp, which keeps their content."""

import json
from contextlib import contextmanager

import httpx

from notify.core.time.clock import site_now
from tests.delivery.second_tries.site import second_try_site
from tests.support.waiting import eventually
from tests.support.workflows.people_site import CONTENT, Someone, write_workflow

KEEP = '\n[content]\nkeep = "1d"\nuntemplated = true\n'
AUTHENTICATION = 'templates.otp = { id = "otp", authentication = true }\n'
CODE = "552104"
REFUSED = {"sms": (400, 21617), "whatsapp": (400, 63049)}
WHATSAPP = '{"provider_template": "login", "provider_variables": {"code": {{ code }}}}'


class KeepingSite:
    def __init__(self, site):
        self.tries, self.people, self.vendors = site, site.people, site.vendors
        self.stores, self.cli, self.client = site.stores, site.cli, site.people.client

    def template(self, workflow='steps = [{ send = ["sms"] }]', secret=None, category="news"):
        """Writes a new template, and returns its name."""
        name = Someone().id
        write_workflow(self.people.config, name, workflow, category, {"whatsapp.json": WHATSAPP})
        (self.people.config / "templates" / name / "de/sms.txt").unlink()
        (self.people.config / "templates" / name / "de").rmdir()
        self.mark(name, secret)
        return name

    def mark(self, name, secret):
        line = "" if secret is None else f"secret = {json.dumps(secret)}\n"
        path = self.people.config / "templates" / name / "template.toml"
        path.write_text(line + CONTENT["template.toml"])

    def someone(self):
        who = Someone()
        self.people.people.put(who.id, sms=who.sms, whatsapp=who.sms)
        return who

    def run(self, who, template, **fields):
        return self.client.send_to(who.id, template, {"code": CODE}, **{"id": who.run} | fields)

    def command(self, *arguments):
        done = self.cli(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def said(self, *arguments):
        done = self.cli(*arguments)
        return done.stdout + done.stderr

    def arrivals(self, number):
        return sum(each.accepted for each in self.vendors.to(number))

    def refuse(self, number, channel="sms"):
        self.vendors.refusals[number].append(REFUSED[channel])

    def dead(self, id):
        return eventually(lambda: self.stores.dead_letters.get(id), f"the letter of {id}")[-1]

    def ended(self, id, generation=1):
        def record():
            latest = self.stores.records.get(id)[-1:]
            found = (e for e in latest if e.generation == generation and e.state != "waiting")
            return next(found, None)

        return eventually(record, f"the end of {id}")

    def is_stored(self, id):
        """Whether the table has its content, even if nothing reveals that."""
        return self.stores.content.get(self.stores.records.get(id)[-1], site_now()) is not None

    def kept(self, id):
        self.ended(id)
        eventually(lambda: self.is_stored(id), f"the content of {id}")
        return id

    def wait_for_copies(self):
        """Waits until the normal worker's earlier copies are stored."""
        who = Someone()
        self.command("send", "sms", who.sms, "--body", "Hi", "--id", who.run)
        self.kept(who.run)

    def page(self, path, form=None):
        """Gets a page of the console, or posts a form."""
        url = self.people.deployment.console_url
        response = httpx.request(
            "GET" if form is None else "POST",
            url + path,
            data=form,
            headers={"Origin": url},
            follow_redirects=True,
            timeout=30,
        )
        assert response.status_code < 500, response.text
        return " ".join(response.text.split())


@contextmanager
def keeping_site(directory, servers):
    with second_try_site(directory, servers, KEEP, AUTHENTICATION, console=True) as site:
        site.people.start_worker("urgent")
        site.people.start_worker("normal")
        site.deployment.archiver()
        yield KeepingSite(site)
