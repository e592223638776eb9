"""Plain ``ops/test`` has a test of every guarantee, entrance, channel, scope and signature."""

import ast
import re
from pathlib import Path

import pytest

from notify.core.channels import CHANNELS
from tests.support.forking import run_python
from tests.support.manual import guarantees
from tests.support.plugins.selecting import markers_around
from tests.support.source_code import ROOT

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
ENTRANCES = {
    "HTTP": ("interfaces/web/test_api", "a_text_is_found_by_its_recipient"),
    "SMTP": ("interfaces/finished_email/test_smtp", "a_repeat_adds_no_copy"),
    "a finished email over HTTP": ("interfaces/finished_email/test_route", "each_recipient_gets"),
    "Client": ("delivery/end_to_end/test_delivery", "every_channel_delivers"),
    "the light client": ("interfaces/light_client/test_client", "a_real_callback"),
    "the command": ("interfaces/cli/test_sending", "one_notification_from_the_shell"),
    "a file": ("interfaces/cli/test_sending", "a_file_is_checked_first"),
    "a schedule": ("schedules/test_beats", "each_planned_instant"),
    "AMQP": ("worker/test_publishers", "what_only_notify_may_say"),
    "all of them alike": ("intake/test_ways_in", "each_way_in_publishes"),
}
BY_CHANNEL = {
    "sms": ("delivery/end_to_end/test_delivery", "every_channel_delivers"),
    "email": ("delivery/end_to_end/test_delivery", "every_channel_delivers"),
    "webhook": ("delivery/end_to_end/test_delivery", "every_channel_delivers"),
    "whatsapp": ("workflows/runs/test_whatsapp_first", "a_failed_receipt_is_followed"),
    "push": ("providers/push/test_site", "a_notification_reaches_the_device"),
    "inbox": ("workflows/inbox/test_workflows", "a_read_item_ends_the_run"),
    "person": ("workflows/runs/test_runs", "an_sms_that_is_still_retried"),
}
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
}
NAMED = GUARANTEES | ENTRANCES | BY_CHANNEL | OTHERS
SAMPLES = {
    "test_single.py": """
def test_unmarked(): ...
@pytest.mark.essential
@pytest.mark.parametrize("kind", ["sqlite", "postgresql", "django-postgresql"])
def test_archive(kind): ...
""",
    "test_whole_file.py": """
pytestmark = [pytest.mark.redis, pytest.mark.broker]
def test_worker(): ...
@pytest.mark.essential
@pytest.mark.slow
def test_guarantee(): ...
""",
    "pure/__init__.py": "pytestmark = pytest.mark.unit",
    "pure/test_mixed.py": """
def test_fast(): ...
@pytest.mark.heavy
def test_heavy(): ...
""",
    "ledger/__init__.py": "pytestmark = pytest.mark.essential",
    "ledger/test_ledger.py": "def test_in_folder(): ...\ndef test_server(postgres): ...",
}


def test_every_guarantee_and_channel_names_a_test():
    starts = [next(filter(each.startswith, GUARANTEES), each) for each in guarantees()]
    assert starts == [*GUARANTEES]
    assert BY_CHANNEL.keys() == {*CHANNELS}


@pytest.mark.parametrize("subject", NAMED)
def test_the_test_is_marked_essential(subject):
    name, start = NAMED[subject]
    file = ROOT / "tests" / f"{name}.py"
    (test,) = (
        node
        for node in ast.parse(file.read_bytes()).body
        if isinstance(node, ast.FunctionDef) and node.name.startswith(f"test_{start}")
    )
    is_marked = "pytest.mark.essential" in map(ast.unparse, test.decorator_list)
    assert is_marked or "essential" in markers_around(file, ROOT)


def selected(folder: Path, files: dict[str, str], *options: str) -> list[str]:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(f"import pytest\n{text}\n")
    plugins = "--disable-plugin-autoload", "-p", "tests.support.plugins.selecting"
    arguments = *plugins, "--collect-only", "-q", f"--rootdir={folder}", *options, str(folder)
    done = run_python("-m", "pytest", *arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return sorted(re.findall(r"(?m)::test_(.*)$", done.stdout))


@pytest.mark.heavy
def test_it_selects_by_markers_and_imports_no_other_file(tmp_path):
    files = SAMPLES | {"test_not_imported.py": "raise ImportError"}
    wanted = ["archive[sqlite]", "fast", "guarantee", "in_folder"]
    assert selected(tmp_path, files, "--essential") == wanted


@pytest.mark.heavy
def test_ci_runs_each_of_the_other_tests_once(tmp_path):
    rest = re.search(r'(?m)^rest="(.*)"$', (ROOT / ".ci/run").read_text())[1]
    both = selected(tmp_path, SAMPLES, "--essential") + selected(tmp_path, SAMPLES, "-m", rest)
    assert sorted(both) == selected(tmp_path, SAMPLES)
