"""A site with people, an API, and helpers to write sequences and to start them."""

from contextlib import contextmanager
from uuid import uuid4

from tests.support.web.api_client import Application
from tests.support.workflows.people_site import people_site, write_workflow

SCOPES = ("send", "read", "people", "broadcast", "topics")


def write_sms_workflow(config, name, variables=(), text=None, workflow="", declaration=""):
    """Writes a workflow with one SMS, whose text is its name and its ``variables``.

    ``variables`` maps each name to the rest of its table in template.toml.
    """
    tables = "".join(f"[variables.{each}]\n{rest}\n" for each, rest in dict(variables).items())
    text = text or " ".join([name, *(f"{{{{ {each} }}}}" for each in dict(variables))])
    files = {"template.toml": f'description = "Test"\n{declaration}\n{tables}'}
    files |= dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt"), text)
    write_workflow(config, name, f'{workflow}\nsteps = [{{ send = ["sms"] }}]', files=files)


def write_sequence(config, *steps, name=None, head=""):
    """Writes a sequence, and returns its name. Each step is its name and its keys, such as
    ``'eve after = "1d"'``, with ";" between keys. Its default workflow has the step's name."""
    name, tables = name or f"s{uuid4().hex[:8]}", []
    for step in steps:
        own, _, keys = step.partition(" ")
        workflow = "" if "workflow =" in keys else f'workflow = "{own}"\n'
        tables.append(f'[[steps]]\nname = "{own}"\n{workflow}{keys.replace("; ", chr(10))}\n')
    (config / "sequences").mkdir(exist_ok=True)
    (config / "sequences" / f"{name}.toml").write_text(head + "\n" + "\n".join(tables))
    return name


class SequenceApplication(Application):
    def start(self, id, sequence, person, **fields):
        body = {"id": id, "sequence": sequence, "person": person, **fields}
        return self.call("POST", "sequences", body)

    def sequence(self, id):
        return self.call("GET", f"sequences/{id}")

    def acknowledge(self, id):
        return self.call("POST", f"sequences/{id}/acknowledge")

    def cancel_sequence(self, id):
        return self.call("DELETE", f"sequences/{id}")

    def steps(self, id):
        """The state and the reason of each step, by its name."""
        return {e["name"]: (e["state"], e["reason"]) for e in self.sequence(id).json()["steps"]}


def application(site, name, *options, scopes=SCOPES, priorities=("normal", "urgent")):
    """Creates a key. A running API takes it within seconds."""
    scoped = [part for each in scopes for part in ("--scope", each)]
    scoped += [part for each in priorities for part in ("--priority", each)]
    key = site.deployment.api_key(name, *scoped, *options)
    return SequenceApplication(site.deployment.api_url, key)


@contextmanager
def sequences_site(directory, servers, **options):
    """Has the workflows ``one`` to ``three`` without variables, and ``named`` with ``name``.

    ``site.shop`` is an application with every scope. It starts no process.
    """
    with people_site(directory, servers, **options) as site:
        for name in ("one", "two", "three"):
            write_sms_workflow(site.config, name)
        write_sms_workflow(site.config, "named", {"name": 'type = "name"\nsample = "Ada"'})
        site.stores.dead_letters.create()
        site.shop = application(site, "shop")
        yield site
