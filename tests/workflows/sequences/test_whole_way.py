"""Sequences on a site whose API, beat, workers and archiver all run."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.waiting import eventually
from tests.support.web.api_client import problem
from tests.support.workflows.sequences_site import sequences_site, write_sequence

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with sequences_site(tmp_path_factory.mktemp("sequences"), servers) as site:
        site.deployment.api()
        site.deployment.archiver()
        site.deployment.start("beat")
        site.start_worker()
        yield site


def texts(site, who):
    return [each.body for each in site.accepted(who.sms)]


def until_state(site, id, state):
    eventually(lambda: site.shop.sequence(id).json()["state"] == state, f"{id} is {state}", 60)


@pytest.mark.promise
def test_each_step_reaches_its_person_or_topic_once(site):
    ada, bo, cy = site.someone(), site.someone(), site.someone()
    assert site.shop.call("POST", "topics/desk/subscribers", {"add": [cy.id]}).ok
    name = write_sequence(
        site.config,
        "one",
        'named after = "1s"; role = "backup"',
        'two after = "2s"; topic = "desk"',
        'three after = "2s"',
    )
    fields = {"roles": {"backup": bo.id}, "variables": {"name": "Ada"}}
    first = site.shop.start("all", name, ada.id, **fields)
    assert first.status_code == 202, first.text
    assert [each["state"] for each in first.json()["steps"]] == ["queued", *["scheduled"] * 3]
    until_state(site, "all", "finished")
    repeat = site.shop.start("all", name, ada.id, **fields)
    assert (repeat.status_code, repeat.json()["duplicate"]) == (200, True)
    assert [e["at"] for e in repeat.json()["steps"]] == [e["at"] for e in first.json()["steps"]]

    def results():
        return [each["result"] for each in site.shop.sequence("all").json()["steps"]]

    eventually(lambda: results() == ["reached", "reached", None, "reached"], "the results", 60)
    eventually(lambda: texts(site, cy), "the topic's step")
    assert [texts(site, each) for each in (ada, bo, cy)] == [
        ["one", "three"],
        ["named Ada"],
        ["two"],
    ]


@pytest.mark.promise
def test_an_acknowledgement_spares_only_the_steps_that_say_so(site):
    ada = site.someone()
    name = write_sequence(
        site.config, "one", 'two after = "1h"', 'three after = "3s"; even_if_acknowledged = true'
    )
    site.shop.start("ack", name, ada.id)
    eventually(lambda: texts(site, ada), "the first step")
    done = site.shop.acknowledge("ack").json()
    assert done["state"] == "acknowledged"
    assert (done["acknowledged"]["how"], done["acknowledged"]["by"]) == ("api", "API key shop")
    eventually(lambda: texts(site, ada) == ["one", "three"], "the spared step")
    assert site.shop.steps("ack")["two"] == ("cancelled", "acknowledged")
    site.until_archived("shop:ack:two", "cancelled")
    assert site.shop.cancel_sequence("ack").status_code == 204
    assert site.shop.sequence("ack").json()["state"] == "cancelled"
    assert problem(site.shop.acknowledge("ack")) == (409, "sequence-cancelled")


@pytest.mark.promise
def test_a_killed_redis_takes_no_step_of_a_start_that_was_accepted(site, restartable_redis):
    ada, accepted = site.someone(), []
    name = write_sequence(
        site.config, *(f'n{n} workflow = "one"; after = "{n}d"' for n in (1, 2, 3))
    )

    def start(number):
        if (response := site.shop.start(f"kill-{number}", name, ada.id)).ok:
            accepted.append(f"kill-{number}")
        return response.status_code

    with ThreadPoolExecutor(8) as pool:
        codes = pool.map(start, range(40))
        eventually(lambda: accepted, "the first starts")
        restartable_redis.restart_redis(kill=True)
        assert {*codes} <= {202, 503}
    eventually(lambda: site.shop.sequence(accepted[0]).ok, "the API has Redis again")
    for id in accepted:
        assert [*site.shop.steps(id).values()] == [("scheduled", None)] * 3
