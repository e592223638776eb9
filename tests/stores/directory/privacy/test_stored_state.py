"""What ``notify/stores/README.md`` says about personal data is true of a real site.

The site has the data that release 0.7.0 stored, which is something of every kind.
"""

import pytest

from notify.formats.recipients import hash_recipient, mask
from notify.operations.privacy.personal_data import PersonalData
from notify.operations.privacy.subject import parse_person
from notify.stores import Stores
from tests.support.directory.store_contents import contents
from tests.support.release_data import given, load
from tests.support.stored_state import FORMS, name_for, row_for

pytestmark = [pytest.mark.broker, pytest.mark.redis]

RELEASE = "bf9d42e9"


def traces(people):
    """The texts that stand for these people, by the form of personal data that they are."""
    recipients = [
        *(("person", each.id) for each in people),
        *(pair for each in people for pair in each.addresses.items() if pair[0] != "webhook"),
        *(("push", device.address) for each in people for device in each.devices),
    ]
    return {
        # An id such as 007 is part of many numbers.
        "Clear": {text for _, text in recipients if not text.isdecimal()},
        "Masked": {mask(text) for channel, text in recipients if channel != "person"},
        "Hash": {hash_recipient(*each) for each in recipients},
    }


def places(stores, texts):
    """The store and the name on the page of each key and table that has one of the texts."""
    return {
        (store, name_for(store, name)): row_for(store, name)
        for store, name, content in contents(stores)
        if any(each in f"{name} {content}" for each in texts)
    }


def test_people_are_stored_and_erased_as_the_page_says(request):
    with (
        load(request, RELEASE, "sqlite", now=given(RELEASE)["made"]) as site,
        Stores(site.deployment.settings) as stores,
    ):
        people = [each for each in stores.people.scan(whole=True) if each.id]
        texts = traces(people)
        for form in texts:
            found = places(stores, texts[form])
            assert len(found) > 2
            milder = FORMS[: FORMS.index(form)]
            assert (form, [name for name, row in found.items() if row.form in milder]) == (form, [])

        with PersonalData(stores.settings) as data:
            for each in people:
                data.erase(data.find(parse_person(f"person:{each.id}")), actor="a", mentions=True)

        assert [*places(stores, texts["Clear"])] == []
        left = places(stores, texts["Hash"])
        assert ("Redis", "erased:HASH") in left
        assert [name for name, row in left.items() if not row.outlasts_erasure] == []
