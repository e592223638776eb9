"""``ops/test --quick`` has a test of every guarantee, scope and signature."""

import re
import shlex
from importlib import import_module
from pathlib import Path

import pytest

from tests.support.forking import run_python
from tests.support.manual import guarantees

ROOT = Path(__file__).parents[2]
GUARANTEES = {
    "When a send call returns": ("stores/rabbitmq/test_publish", "a_silent_connection_ends"),
    "No confirmed notification": ("delivery/end_to_end/test_bad_days", "a_worker_killed_in_mid"),
    "Once the faults have ended": ("simulation/test_simulation", "what_has_no_excuse"),
    "A notification that is known": ("delivery/end_to_end/test_delivery", "the_same_id"),
    "If Notify cannot know": ("delivery/end_to_end/test_bad_days", "an_interrupted_send"),
    "A person who has opted out": ("workflows/runs/test_runs", "a_person_who_opted_out"),
    "On [three hosts]": ("delivery/end_to_end/test_sentinels", "workers_go_on"),
    "An SMS whose claim": ("stores/redis/test_restarts", "no_lost_claim_is_granted"),
    "A failover of a Redis": ("stores/managed/test_redis", "every_process_works"),
    "On [a cluster]": ("stores/redis_cluster/test_partitions", "an_id_is_known_during"),
    "A provider outage": ("delivery/end_to_end/test_failover", "an_outage_of_the_first"),
    "Refusals of other": ("delivery/isolation/test_refusals", "an_urgent_message_passes"),
    "A failing or [slow]": ("delivery/end_to_end/test_receivers", "who_asks_for_patience"),
    "A single notification": ("worker/test_bulk", "a_single_one_does_not_wait"),
    "A [schedule]": ("schedules/test_firing", "it_is_fired_once"),
    "Each occurrence": ("schedules/test_giving_up", "missed_occurrences_get_a_record"),
    "A [broadcast]": ("workflows/topics/test_broadcasts", "each_person_gets_one_run"),
    "An [event]": ("workflows/endpoints/test_events", "each_endpoint_that_wants"),
    "A replay": ("batches/test_replay_kills", "it_is_killed_again"),
    "A notification has one": ("delivery/end_to_end/test_record", "what_was_sent_refused"),
    "A receipt": ("providers/receipts/test_storing", "early_late_and_doubled"),
    "Each status change": ("providers/receipts/test_whole_way", "callbacks_wait_for_rabbitmq"),
    "A [run]": ("workflows/runs/test_races", "a_worker_that_dies"),
    "A run's message": ("workflows/runs/test_runs", "an_sms_that_is_still_retried"),
    "A [sequence]": ("workflows/sequences/test_repeats", "a_repeat_on_any_day"),
    "Each item": ("workflows/runs/test_digests", "items_that_arrive_while"),
    "A message that crashes": ("delivery/end_to_end/test_poison", "poison_reaches_the_limit"),
    "A worker that cannot send": ("delivery/end_to_end/test_liveness", "a_worker_whose_probes"),
}
"""The first words of each guarantee, with a test's file and the first words of its name."""
OTHERS = {
    "the ledger's state machine": ("stores/ledger/test_sequences", "any_sequence"),
    "changes during a wait": ("workflows/changes/test_matrix", "a_change_has_one_result"),
    "a lost store": ("maintenance/recovery/test_endings", "only_a_notification"),
    "scopes": ("interfaces/web/test_scopes", "a_route_needs_its_scope"),
    "wrong keys": ("interfaces/web/test_scopes", "no_route_accepts"),
    "receipts' signatures": ("providers/receipts/test_signatures", "only_the_right_signature"),
    "receipts' URLs": ("providers/receipts/test_signatures", "only_the_right_token"),
    "SNS": ("providers/vendors/test_sns_messages", "a_wrong_signature"),
    "AWS": ("providers/vendors/test_amazon", "the_signature_equals"),
    "DKIM": ("providers/email/test_dkim", "what_arrives_verifies"),
    "webhooks": ("providers/webhooks/test_standard_webhooks", "signatures_of_other"),
    "links": ("config/test_link_tokens", "a_changed_token"),
    "callbacks": ("interfaces/light_client/test_without_notify", "a_forged_old"),
    "the reference": ("ops/manual/test_reference", "the_pages_are_up_to_date"),
}
SAMPLES = {
    "test_single.py": """
def test_cheap(): ...
@pytest.mark.slow
def test_slow(): ...
def test_server(postgres): ...
@pytest.mark.hypothesis
def test_generated(): ...
@pytest.mark.quick
@pytest.mark.parametrize("kind", ["sqlite", "postgresql", "django-postgresql"])
def test_archive(kind): ...
""",
    "test_whole_file.py": """
pytestmark = [pytest.mark.redis, pytest.mark.broker]
def test_worker(): ...
@pytest.mark.quick
def test_guarantee(): ...
""",
    "test_not_imported.py": "pytestmark = pytest.mark.costly\nraise ImportError",
    "tool/__init__.py": "pytestmark = pytest.mark.peripheral",
    "tool/test_not_imported.py": "raise ImportError",
    "tool/test_tool.py": "def test_tool(): ...\n@pytest.mark.quick\ndef test_tool_guarantee(): ...",
}


def test_every_guarantee_names_a_test():
    starts = [next(filter(each.startswith, GUARANTEES), each) for each in guarantees()]
    assert starts == [*GUARANTEES]


@pytest.mark.heavy
@pytest.mark.parametrize("subject", GUARANTEES | OTHERS)
def test_the_test_is_marked_quick(subject):
    path, start = (GUARANTEES | OTHERS)[subject]
    module = import_module(f"tests.{path.replace('/', '.')}")
    (test,) = (value for name, value in vars(module).items() if name.startswith(f"test_{start}"))
    marks = [getattr(each, "pytestmark", []) for each in (module, test)]
    assert "quick" in {m.name for own in marks for m in (own if isinstance(own, list) else [own])}
    assert "mark.quick" in Path(module.__file__).read_text(), "--leave-out may skip its file"


@pytest.mark.heavy
def test_the_quick_run_selects_by_markers(tmp_path):
    for name, text in SAMPLES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"import pytest\n{text}\n")
    quick = re.search(r"(?m)^quick=\((.*)\)$", (ROOT / "ops/test").read_text())[1]
    plugins = "--disable-plugin-autoload", "-p", "tests.support.plugins.selecting"
    options = "--collect-only", "-q", f"--rootdir={tmp_path}", *shlex.split(quick)
    done = run_python("-m", "pytest", *plugins, *options, str(tmp_path))
    assert done.returncode == 0, done.stdout + done.stderr
    selected = re.findall(r"(?m)::test_(.*)$", done.stdout)
    assert sorted(selected) == ["archive[sqlite]", "cheap", "guarantee", "tool_guarantee"]
