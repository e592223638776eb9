"""The demo's part about people: a fallback, a digest, a push, a broadcast and a sequence."""

import shutil
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from notify.client import Client
from notify.config.categories import CATEGORIES_FILE
from notify.config.shipped import shipped_config
from notify.core.directory.person import person_key
from notify.core.lifecycle.record import State
from notify.local.demo_sequence import TRIAL, TrialStory, write_sequence_config
from notify.operations.people.people import People
from notify.operations.people.topics import Topics
from notify.stores import Stores
from notify.testing.sandbox import Received, Sandbox
from notify.testing.sandbox.push import example_device

_LOGIN: Final = "people:login"
_PARCEL: Final = "people:parcel"
_EDIT: Final = "people:edit"
_WATCHERS: Final = ("dora", "emil", "fatima")
_AUTHOR: Final = "boris"
_COMMENTERS: Final = ("Boris", "Chen", "Dora", "Emil", "Fatima")
_COMMENTS: Final = [f"people:comment-{number}" for number, _ in enumerate(_COMMENTERS, 1)]
# The sandbox reports every SMS to this number as undelivered.
_SWITCHED_OFF: Final = "+491709990001"
_READER: Final = "ada@people.example.com"
_LIVE_DEVICE: Final = example_device("android")
_DEAD_DEVICE: Final = example_device("ios", dead=True)

_CATEGORY: Final = '\n[demo]\ntitle = "Demo"\n'
# Each workflow begins as a copy of a shipped one. Its waits are seconds, and it has no quiet hours.
_WORKFLOWS: Final[Mapping[str, Mapping[str, str]]] = {
    "login": {
        "workflow.toml": """category = "demo"
steps = [{ send = ["sms"], until = "delivered", wait = "30s" }, { send = ["email"] }]
"""
    },
    "comments": {
        "workflow.toml": """category = "demo"
digest = { wait = "10s", by = "post" }
steps = [{ send = ["email"] }]
"""
    },
    "shipped": {
        "workflow.toml": """category = "demo"
always = ["inbox"]
steps = [{ send = ["push"], until = "read", wait = "20s" }, { send = ["email"] }]
""",
        "title.txt": "Order {{ order }}",
        "push.txt": "Your parcel is on its way.",
        "inbox.txt": "Your parcel is on its way.",
    },
}
_EDITED: Final[Mapping[str, str]] = {
    "template.toml": 'description = "A document was edited."\n',
    "workflow.toml": 'category = "demo"\nsteps = [{ send = ["email"] }]\n',
    "subject.txt": "The plan was edited",
    "text.txt": "Hello {{ person.name }}, Boris has edited a document that you watch.",
}


def write_people_config(source: Path, config: Path) -> None:
    """Gives ``config`` the optional channels, and the demo's workflows beside those of ``source``.

    The channels are the shipped ones, so that no push can reach a real service.
    """
    shipped, templates = shipped_config(), config / "templates"
    shutil.copytree(shipped / "channels" / "optional", config / "channels", dirs_exist_ok=True)
    own = source / CATEGORIES_FILE
    categories = own.read_text(encoding="utf-8") if own.exists() else ""
    (config / CATEGORIES_FILE).write_text(categories + _CATEGORY, encoding="utf-8")
    for name, files in _WORKFLOWS.items():
        folder = shutil.copytree(shipped / "templates" / name, templates / f"demo-{name}")
        for file, text in files.items():
            (folder / file).write_text(text, encoding="utf-8")
    (templates / "demo-edited").mkdir()
    for file, text in _EDITED.items():
        (templates / "demo-edited" / file).write_text(text, encoding="utf-8")
    write_sequence_config(source, config)
    for path in source.absolute().glob("templates/*"):
        if not (templates / path.name).exists():
            (templates / path.name).symlink_to(path)


def is_for_a_person(id: str | None) -> bool:
    """Whether an id belongs to this part of the demo."""
    return (id or "").startswith(("people:", "digest-"))


class PeopleStory:
    """Sends the runs, says what becomes of them, and counts it."""

    def __init__(self, stores: Stores, sandbox: Sandbox, announce: Callable[[str], None]) -> None:
        self._stores = stores
        self._sandbox = sandbox
        self._announce = announce
        self._people = People.on(stores, by="demo")
        self._trial = TrialStory(stores, announce)

    def send(self) -> None:
        self._people.put("ada", email=_READER)
        self._people.put("bo", email="bo@people.example.com", sms=_SWITCHED_OFF)
        self._people.put("chen", email="chen@people.example.com")
        for device in (_LIVE_DEVICE, _DEAD_DEVICE):
            self._people.add_device("chen", device)
        for id in (_AUTHOR, *_WATCHERS):
            self._people.put(id, name=id.title(), email=f"{id}@people.example.com")
        Topics.on(self._stores, by="demo").change("doc:7", add=[_AUTHOR, *_WATCHERS])
        with Client(self._stores.settings) as client:
            client.broadcast("demo-edited", id=_EDIT, topics=["doc:7"], exclude=[_AUTHOR])
            client.send_to("chen", "demo-shipped", {"order": 7}, id=_PARCEL, priority="urgent")
            client.send_to("bo", "demo-login", {"code": "552 104"}, id=_LOGIN, priority="urgent")
            for id, author in zip(_COMMENTS, _COMMENTERS, strict=True):
                comment = {"post": "Our new office", "author": author, "comment": "What a view!"}
                client.send_to("ada", "demo-comments", comment, id=id)
        self._announce(
            f"people: a login code for Bo, {len(_COMMENTS)} comments for Ada, a parcel for Chen"
        )
        self._trial.start()

    def narrate(self, item: Received) -> None:
        """Announces a request to the sandbox."""
        if item.recipient == _LIVE_DEVICE:
            self._announce("push: sent to Chen's phone")
        elif item.recipient == _DEAD_DEVICE:
            self._announce(f"push: APNs returned {item.answered} for Chen's old tablet")
        elif item.id == f"{_LOGIN}:email":
            self._announce("fallback: Bo's SMS was not delivered, so the code went by email")
        elif str(item.id).startswith(_EDIT):
            watcher = item.recipient.partition("@")[0].title()
            self._announce(f"broadcast: emailed {watcher}, who watches doc:7, about Boris's edit")
        elif str(item.id).startswith(TRIAL):
            self._announce(f'sequence: Gao got the first email, "{item.subject}"')
            self._trial.purchase()
        elif item.recipient == _READER:
            self._announce(f'digest: Ada got one email, "{item.subject}"')
        elif item.id == f"{_PARCEL}:email":
            self._announce(f"push: dead token removed; Chen has {self._devices()} device left")
            self._announce(f"inbox: Chen has {self._unread()} unread item, so an email was sent")

    def is_settled(self) -> bool:
        """Whether each person has their last message, and the archive knows the end of each run."""
        emailed = {each.id for each in self._accepted()} >= {f"{_LOGIN}:email", f"{_PARCEL}:email"}
        emailed &= len(self._watchers()) >= len(_WATCHERS) and self._trial.stopped > 0
        return emailed and all(self._listings().values()) and self._routed() == len(_COMMENTS) + 2

    def tally(self) -> tuple[dict[str, int], bool]:
        """Returns rows for the demo's tally, and whether they are right."""
        sends, listings = Counter(each.id for each in self._accepted()), self._listings()
        rows = {
            "runs for people, finished": self._routed(),
            "their messages, at the sandbox": len(sends),
            "comments in a digest, each once": sum(times == 1 for times in listings.values()),
            "watchers reached by one broadcast": len(self._watchers()),
            "steps that a purchase has stopped": self._trial.stopped,
        }
        once = {*sends.values(), *listings.values()} == {1}
        return rows, once and self._watchers() == {*_WATCHERS}

    def _watchers(self) -> set[str]:
        emails = (each for each in self._accepted() if str(each.id).startswith(_EDIT))
        return {each.recipient.partition("@")[0] for each in emails}

    def _accepted(self) -> list[Received]:
        return [r for r in self._sandbox.received() if r.accepted and is_for_a_person(r.id)]

    def _listings(self) -> dict[str, int]:
        """How often Ada's emails name each commenter."""
        text = "".join(each.body for each in self._sandbox.received(_READER) if each.accepted)
        return {author: text.count(f"{author} wrote") for author in _COMMENTERS}

    def _routed(self) -> int:
        found = (self._stores.records.get(id) for id in (_LOGIN, _PARCEL, *_COMMENTS))
        return sum(any(each.state is State.ROUTED for each in records) for records in found)

    def _devices(self) -> int:
        return len(self._people.get("chen").devices)

    def _unread(self) -> int:
        items = self._stores.inbox.all_items(person_key("chen"))
        return sum(each.read_at is None for each in items)
